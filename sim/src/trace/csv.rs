//! Reads CSV files in a simple format for your own traces (`docs/guides/evaluating-forecasts.md`).
//!
//! The header names the columns, in any order: `time_s` (seconds by any clock), `task` (a name),
//! and the limit and usage of the resource. These are `cpu_limit` and `cpu_used`, or `memory_limit`
//! and `memory_used`, in any unit. Other columns are ignored. Rows may have any order, and empty ones are
//! skipped. An empty usage or limit is a missing sample.
//!
//! Semicolons or tabs may separate the columns, as spreadsheets write them. Unix times may also count
//! milliseconds, microseconds or nanoseconds.

use super::{
    Place, Reading, Resource, Trace, TraceError,
    gather::{Gatherer, Sample, Samples},
    source,
};
use ::csv as table;
use std::{
    collections::{BTreeMap, HashMap},
    io::{BufRead as _, BufReader, Read},
    path::Path,
    time::Duration,
};

/// Length of a step if no task has two samples.
const STEP: Duration = Duration::from_secs(300);
/// Nobody measures more rarely than this. Such intervals are milliseconds, taken for seconds.
const LONGEST_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// A Unix time above this counts milliseconds: in seconds, it is in the year 5138.
const UNIX_MS: f64 = 1e11;

type Table = table::Reader<BufReader<Box<dyn Read>>>;

/// Opens the file. The first line says what separates the columns.
fn open(path: &Path) -> Result<Table, TraceError> {
    let mut content = source::open(path)?;
    let file = || path.display().to_string();
    let start = content.fill_buf();
    let start = start.map_err(|source| TraceError::Read { file: file(), lines: 0, source })?;
    let header = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let count = |separator: &u8| header.iter().filter(|byte| *byte == separator).count();
    // The last one of those that are equally frequent counts.
    let separator = [b'\t', b';', b','].into_iter().max_by_key(count).unwrap_or(b',');
    let mut reader = table::ReaderBuilder::new();
    Ok(reader.trim(table::Trim::All).flexible(true).delimiter(separator).from_reader(content))
}

pub(crate) fn read(path: &Path, reading: &Reading) -> Result<Trace, TraceError> {
    let file = path.display().to_string();
    let mut rows = open(path)?;
    let header = rows.headers().map_err(|error| fault(&file, 0, error))?.clone();
    let columns = Columns::find(&header, reading.resource, &file)?;
    let mut gatherer = Gatherer::new(reading.step.unwrap_or(STEP));
    let mut tasks: Vec<(String, Samples)> = Vec::new();
    let mut numbers: HashMap<String, usize> = HashMap::new();
    let mut row = table::StringRecord::new();
    let (mut line, mut per_s) = (1, None);
    while next_row(&mut rows, &mut row, header.len(), (&file, &mut line))? {
        let place = Place { file: &file, line };
        let task = &row[columns.task];
        if task.is_empty() {
            return Err(place.fault("the task has no name"));
        }
        let number = numbers.get(task).copied().unwrap_or_else(|| {
            tasks.push((task.to_owned(), Samples::default()));
            numbers.insert(task.to_owned(), tasks.len() - 1);
            tasks.len() - 1
        });
        let sample = Sample {
            time_s: columns.time(&row, &mut per_s, place)?,
            limit: amount(&row[columns.limit], "limit", place)?,
            used: amount(&row[columns.used], "used", place)?,
        };
        gatherer.note(&mut tasks[number].1, sample, place)?;
    }
    sort(&mut tasks);
    if reading.step.is_none() {
        gatherer.set_step(usual_interval(&tasks, &file)?);
    }
    for (name, samples) in &tasks {
        gatherer.close(name, samples);
    }
    gatherer.finish(&file, reading.resource)
}

/// Reads the next row that is not empty, and sets `line` to its number. False: there is none.
fn next_row(
    rows: &mut Table,
    row: &mut table::StringRecord,
    fields: usize,
    (file, line): (&str, &mut u64),
) -> Result<bool, TraceError> {
    while rows.read_record(row).map_err(|error| fault(file, *line, error))? {
        *line = row.position().map_or(*line, table::Position::line);
        if row.iter().all(str::is_empty) {
            continue;
        }
        let wrong = || {
            Place { file, line: *line }
                .fault(format_args!("{} fields instead of {fields}", row.len()))
        };
        return if row.len() == fields { Ok(true) } else { Err(wrong()) };
    }
    Ok(false)
}

/// Sorts by time, then by name, so that the order of the rows has no effect.
fn sort(tasks: &mut [(String, Samples)]) {
    tasks.iter_mut().for_each(|(_, samples)| samples.sort());
    tasks.sort_by(|(one, first), (other, second)| {
        (first.first_s(), one).cmp(&(second.first_s(), other))
    });
}

/// Whether the header has columns for memory.
pub(super) fn has_memory(path: &Path) -> Result<bool, TraceError> {
    let file = path.display().to_string();
    let mut rows = open(path)?;
    let header = rows.headers().map_err(|error| fault(&file, 0, error))?;
    let has = |wanted: &str| header.iter().any(|name| name.eq_ignore_ascii_case(wanted));
    // If only one of the two exists, the reader reports the missing one.
    Ok(has("memory_limit") || has("memory_used"))
}

struct Columns {
    time: usize,
    task: usize,
    limit: usize,
    used: usize,
}

impl Columns {
    fn find(
        header: &table::StringRecord,
        resource: Resource,
        file: &str,
    ) -> Result<Self, TraceError> {
        let (limit, used) = match resource {
            Resource::Cpu => ("cpu_limit", "cpu_used"),
            Resource::Memory => ("memory_limit", "memory_used"),
        };
        if header.is_empty() {
            return Err(Place { file, line: 1 }.fault("the file is empty: no header"));
        }
        let find = |wanted: &str| {
            header.iter().position(|name| name.eq_ignore_ascii_case(wanted)).ok_or_else(|| {
                let header: Vec<&str> = header.iter().collect();
                let what = format!("no column `{wanted}` in the header `{}`", header.join(","));
                Place { file, line: 1 }.fault(what)
            })
        };
        Ok(Self {
            time: find("time_s")?,
            task: find("task")?,
            limit: find(limit)?,
            used: find(used)?,
        })
    }

    /// The time in seconds. The first one says how many of its units a second has (`per_s`).
    fn time(
        &self,
        row: &table::StringRecord,
        per_s: &mut Option<f64>,
        place: Place<'_>,
    ) -> Result<i64, TraceError> {
        let time = place.seconds("time_s", &row[self.time])?;
        let per_s = per_s.get_or_insert_with(|| {
            let units = [1.0, 1e3, 1e6, 1e9];
            units.into_iter().find(|per_s| time < UNIX_MS * per_s).unwrap_or(1e9)
        });
        Ok((time / *per_s).floor() as i64)
    }
}

/// Parses an amount. An empty field is a missing sample, which counts like NaN.
fn amount(text: &str, column: &str, place: Place<'_>) -> Result<f64, TraceError> {
    if text.is_empty() { Ok(f64::NAN) } else { place.number(column, text) }
}

/// The most common interval between the samples of a task.
fn usual_interval(tasks: &[(String, Samples)], file: &str) -> Result<Duration, TraceError> {
    let mut counts = BTreeMap::new();
    for distance in tasks.iter().flat_map(|(_, samples)| samples.distances_s()) {
        *counts.entry(distance).or_insert(0u64) += 1;
    }
    let usual =
        counts.into_iter().max_by_key(|(distance, count)| (*count, std::cmp::Reverse(*distance)));
    let interval = usual.map_or(STEP, |(distance, _)| Duration::from_secs(distance.unsigned_abs()));
    if interval <= LONGEST_INTERVAL {
        return Ok(interval);
    }
    let s = interval.as_secs();
    let what = format!(
        "the usual interval between samples is {s} s; if time_s counts milliseconds, divide it by 1000, \
         else choose the interval (forecast --step {s}s, schedule --sample {s}s)"
    );
    Err(TraceError::File { file: file.to_owned(), what })
}

/// `last`: the last line that was read, for errors without a line number.
pub(super) fn fault(file: &str, last: u64, error: table::Error) -> TraceError {
    let line = error.position().map_or(last, table::Position::line);
    match error.into_kind() {
        table::ErrorKind::Io(source) => {
            TraceError::Read { file: file.to_owned(), lines: line, source }
        }
        table::ErrorKind::UnequalLengths { expected_len, len, pos } => {
            Place { file, line: pos.map_or(line, |pos| pos.line()) }
                .fault(format_args!("{len} fields instead of {expected_len}"))
        }
        table::ErrorKind::Utf8 { .. } => Place { file, line }.fault("not text (UTF-8)"),
        other => Place { file, line }.fault(format_args!("{other:?}")),
    }
}
