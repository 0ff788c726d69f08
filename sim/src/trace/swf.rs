//! The Standard Workload Format of the Parallel Workloads Archive: a line of 18 columns for each job of a batch system.

use super::{Place, TraceError, source};
use std::{collections::BTreeMap, fmt, io::Read, path::Path, time::Duration};

const COLUMNS: usize = 18;
const MAX_LOG_BYTES: u64 = 1 << 30;
/// Enough for Unix times in seconds. Those in milliseconds exceed it.
const MAX_SUBMIT_S: f64 = 5e9;
/// Ten years.
const MAX_RUN_S: f64 = 3.2e8;
/// Some logs write "no limit" as the largest integer.
const UNLIMITED_S: f64 = i32::MAX as f64;
pub(crate) const MAX_CPUS: u64 = 100_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedJob {
    /// Its line in the file.
    pub(crate) line: u64,
    /// Users are numbered from 0.
    pub(crate) user: usize,
    pub(crate) submitted: Duration,
    /// At most its time limit.
    pub(crate) run_time: Duration,
    pub(crate) time_limit: Option<Duration>,
    pub(crate) cpus: u64,
}

/// The numbers of jobs that are not replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct LeftOut {
    pub no_submit_time: usize,
    /// Also those with a run time of 0, as jobs have that were cancelled in the queue.
    pub no_run_time: usize,
    pub no_cpus: usize,
    /// Lines with the status 2, 3 or 4 repeat a part of a job that has its own line.
    pub partial_runs: usize,
    /// The file ends within a line.
    pub truncated: usize,
    pub larger_than_cluster: usize,
}

/// The numbers of jobs that are not replayed exactly as they were logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Adjusted {
    pub cut_at_time_limit: usize,
    pub no_time_limit: usize,
    /// They all count as one user's.
    pub no_user: usize,
    pub out_of_order: usize,
}

fn write_counts(f: &mut fmt::Formatter<'_>, counts: &[(usize, &str)]) -> fmt::Result {
    let present = counts.iter().filter(|(count, _)| *count > 0);
    let parts: Vec<_> = present.map(|(count, what)| format!("{count} {what}")).collect();
    if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join(", ")) }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_counts(
            f,
            &[
                (self.no_submit_time, "without a submit time"),
                (self.no_run_time, "without a run time"),
                (self.no_cpus, "without processors"),
                (self.partial_runs, "with the status of a partial run"),
                (self.truncated, "in a truncated last line"),
                (self.larger_than_cluster, "larger than the cluster"),
            ],
        )
    }
}

impl fmt::Display for Adjusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_counts(
            f,
            &[
                (self.cut_at_time_limit, "cut at the time limit"),
                (self.no_time_limit, "without a time limit (EASY knows the run time)"),
                (self.no_user, "without a user (counted as one)"),
                (self.out_of_order, "out of order"),
            ],
        )
    }
}

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// In the order of submission. The first is submitted at time 0.
    pub(crate) jobs: Vec<LoggedJob>,
    /// The header's `MaxProcs`.
    pub(crate) max_cpus: Option<u64>,
    pub(crate) left_out: LeftOut,
    pub(crate) adjusted: Adjusted,
}

pub(crate) fn read(path: &Path) -> Result<Log, TraceError> {
    let file = path.display().to_string();
    let mut bytes = Vec::new();
    if let Err(source) = source::open(path)?.take(MAX_LOG_BYTES + 1).read_to_end(&mut bytes) {
        return Err(TraceError::Read { file, lines: 0, source });
    }
    if bytes.len() as u64 > MAX_LOG_BYTES {
        let what = format!("the log has more than {MAX_LOG_BYTES} bytes; replay a part of it");
        return Err(TraceError::File { file, what });
    }
    parse(&file, &decode(&bytes))
}

/// Only comments have other characters than ASCII, so an unknown encoding loses nothing. UTF-16 without a byte order
/// mark is then ASCII with NUL bytes.
fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.replace('\0', "").replace("\r\n", "\n").replace('\r', "\n")
}

fn parse(file: &str, text: &str) -> Result<Log, TraceError> {
    let mut log = Log::default();
    let mut users = BTreeMap::new();
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        let place = Place { file, line: number };
        if let Some(comment) = line.trim_start().strip_prefix([';', '#']) {
            log.max_cpus = log.max_cpus.or_else(|| max_procs(comment));
            continue;
        }
        let columns: Vec<_> = line.split_whitespace().take(COLUMNS).collect();
        match columns.len() {
            0 => {}
            _ if number == 1
                && line.contains(|it: char| it.is_control() && !it.is_whitespace()) =>
            {
                return Err(place.fault("not text; compressed, but not named .xz or .gz?"));
            }
            COLUMNS => log.add(place, &columns, &mut users)?,
            _ if !line.ends_with('\n') && !log.jobs.is_empty() => log.left_out.truncated += 1,
            count => {
                return Err(place.fault(format_args!(
                    "has {count} of the {COLUMNS} columns of the Standard Workload Format; separate \
                     them with spaces, write -1 for a missing value, and start a comment with `;`"
                )));
            }
        }
    }
    log.jobs.sort_by_key(|job| job.submitted);
    let start = log.jobs.first().map_or(Duration::ZERO, |job| job.submitted);
    for job in &mut log.jobs {
        job.submitted -= start;
    }
    Ok(log)
}

fn max_procs(comment: &str) -> Option<u64> {
    let value = comment.trim_start().strip_prefix("MaxProcs:")?.split_whitespace().next()?;
    value.parse().ok().filter(|cpus| (1..=MAX_CPUS).contains(cpus))
}

impl Log {
    fn add<'a>(
        &mut self,
        place: Place<'_>,
        columns: &[&'a str],
        users: &mut BTreeMap<&'a str, usize>,
    ) -> Result<(), TraceError> {
        // Columns count from 1, as in the format's definition. A negative value is a missing one.
        let value = |column: usize, name: &str, max: f64| {
            let text = columns[column - 1];
            let problem = match text.parse::<f64>() {
                Ok(value) if value > max => format!("is more than {max}"),
                Ok(value) if value.is_finite() => return Ok((value >= 0.0).then_some(value)),
                _ => "is not a number; write -1 for a missing value".to_owned(),
            };
            Err(place.fault(format_args!("column {column} ({name}): `{text:.40}` {problem}")))
        };
        let positive = |value: Option<f64>| value.filter(|value| *value > 0.0);
        let submit_s = value(2, "submit time in seconds", MAX_SUBMIT_S)?;
        let run_s = positive(value(4, "run time in seconds", MAX_RUN_S)?);
        let allocated = positive(value(5, "allocated processors", MAX_CPUS as f64)?);
        let requested = positive(value(8, "requested processors", MAX_CPUS as f64)?);
        let limit_s = positive(value(9, "requested time in seconds", f64::MAX)?);
        let limit_s = limit_s.filter(|seconds| *seconds < UNLIMITED_S);
        let status = value(11, "status", f64::MAX)?;
        let (submit_s, run_s, cpus) = match (submit_s, run_s, allocated.or(requested)) {
            _ if matches!(status, Some(2.0..=4.0)) => {
                return count(&mut self.left_out.partial_runs);
            }
            (None, _, _) => return count(&mut self.left_out.no_submit_time),
            (_, None, _) => return count(&mut self.left_out.no_run_time),
            (_, _, None) => return count(&mut self.left_out.no_cpus),
            (Some(submit_s), Some(run_s), Some(cpus)) => (submit_s, run_s, cpus),
        };
        let user = columns[11];
        let next_user = users.len();
        let job = LoggedJob {
            line: place.line,
            user: *users.entry(user).or_insert(next_user),
            submitted: Duration::from_secs_f64(submit_s),
            run_time: Duration::from_secs_f64(run_s.min(limit_s.unwrap_or(run_s))),
            time_limit: limit_s.map(Duration::from_secs_f64),
            cpus: cpus.ceil() as u64,
        };
        let is_early = self.jobs.last().is_some_and(|last| job.submitted < last.submitted);
        self.adjusted.out_of_order += usize::from(is_early);
        self.adjusted.cut_at_time_limit += usize::from(limit_s.is_some_and(|limit| run_s > limit));
        self.adjusted.no_time_limit += usize::from(limit_s.is_none());
        self.adjusted.no_user += usize::from(user == "-1");
        self.jobs.push(job);
        Ok(())
    }
}

fn count(counter: &mut usize) -> Result<(), TraceError> {
    *counter += 1;
    Ok(())
}
