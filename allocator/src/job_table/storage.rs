//! The table's records in the registry.
//!
//! | key | value |
//! |---|---|
//! | `job_counter/last` | the last number |
//! | `job/NUMBER` | [`Stored`] as protobuf, in a base64 string |
//! | `job_attempts/NUMBER-SEGMENT` | 32 `TaskAttempt`s, each after its length, likewise |
//! | `job_lines/NUMBER-PART` | a list of strings |

use super::{
    JobTable,
    entry::{Entry, Stored},
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_allocator_core::{
    machine::State,
    record::{NotRestored, Record},
};
use prost::Message as _;
use std::{collections::BTreeMap, error::Error, fmt, sync::Arc};

/// Bytes of lines in one record. JSON can make six of one, and a line can add its own length.
const LINES_PART_BYTES: usize = 24 << 10;

/// Records are restored in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Counter,
    Job(u64),
    Attempts(u64, usize),
    /// From this line on.
    Lines(u64, usize),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Counter => f.write_str("job_counter/last"),
            Self::Job(number) => write!(f, "job/{number}"),
            Self::Attempts(number, segment) => write!(f, "job_attempts/{number}-{segment}"),
            Self::Lines(number, first) => write!(f, "job_lines/{number}-{first}"),
        }
    }
}

impl Key {
    /// `None`: a later release wrote it.
    fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once('/')?;
        let pair =
            || name.split_once('-').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
        match kind {
            "job_counter" => Some(Self::Counter),
            "job" => name.parse().ok().map(Self::Job),
            "job_attempts" => pair().map(|(number, segment)| Self::Attempts(number, segment)),
            "job_lines" => pair().map(|(number, first)| Self::Lines(number, first)),
            _ => None,
        }
    }
}

/// The lines of the record that begins with this one.
fn lines_part(lines: &[String], first: usize) -> &[String] {
    let (rest, mut sum) = (lines.get(first..).unwrap_or_default(), 0);
    let count = rest.iter().take_while(|line| {
        let had_space = sum < LINES_PART_BYTES;
        sum += line.len() + 1;
        had_space
    });
    &rest[..count.count()]
}

/// The first line of each record.
fn lines_parts(lines: &[String]) -> impl Iterator<Item = usize> {
    let next = |first: &usize| Some(first + lines_part(lines, *first).len());
    std::iter::successors(Some(0), next).take_while(|first| *first < lines.len())
}

fn to_json(bytes: &[u8]) -> Option<String> {
    (!bytes.is_empty()).then(|| format!("\"{}\"", BASE64.encode(bytes)))
}

fn from_json(json: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    Ok(BASE64.decode(serde_json::from_str::<&str>(json)?)?)
}

impl JobTable {
    /// The table of a term that begins with these records, which `state` has restored. `operator`: the user that the
    /// allocator runs as.
    ///
    /// # Errors
    /// A record is damaged.
    pub fn restore(
        state: &State,
        records: &[Record],
        operator: &str,
        now_ms: u64,
    ) -> Result<Self, NotRestored> {
        let mut table = Self { operator: operator.to_owned(), ..Self::default() };
        let own = records.iter().filter_map(|record| match record {
            Record::Job(key, Some(json)) => Some((Key::parse(key)?, json)),
            _ => None,
        });
        let mut lines = BTreeMap::new();
        for (key, json) in own.collect::<BTreeMap<_, _>>() {
            let not_restored = |error: Box<dyn Error>| NotRestored {
                key: key.to_string(),
                problem: error.to_string(),
            };
            table.restore_one(key, json, &mut lines).map_err(not_restored)?;
        }
        for (number, lines) in lines {
            table.jobs.entry(number).and_modify(|entry| entry.lines = lines.into());
        }
        table.index();
        table.join_frameworks(state, now_ms);
        Ok(table)
    }

    /// The table of the term that follows this one in the same process.
    ///
    /// # Errors
    /// A record is damaged.
    pub fn next_term(
        &self,
        state: &State,
        records: &[Record],
        now_ms: u64,
    ) -> Result<Self, NotRestored> {
        Self::restore(state, records, &self.operator, now_ms)
    }

    fn restore_one(
        &mut self,
        key: Key,
        json: &str,
        lines: &mut BTreeMap<u64, Vec<String>>,
    ) -> Result<(), Box<dyn Error>> {
        match key {
            Key::Counter => self.last_number = serde_json::from_str(json)?,
            Key::Job(number) => {
                let mut entry = Entry::default();
                entry.stored = Stored::decode(&*from_json(json)?)?;
                self.jobs.insert(number, entry);
            }
            Key::Attempts(number, segment) => {
                let entry = self.jobs.get_mut(&number).ok_or("its job has no record")?;
                entry.attempts.restore(segment, &from_json(json)?)?;
            }
            Key::Lines(number, _) => {
                lines.entry(number).or_default().extend(serde_json::from_str::<Vec<String>>(json)?);
            }
        }
        Ok(())
    }

    fn index(&mut self) {
        let mut order: Vec<_> =
            self.jobs.iter().map(|(at, it)| (it.stored.sequence, *at)).collect();
        order.sort_unstable();
        for (sequence, number) in order {
            let entry = &self.jobs[&number];
            (self.last_sequence, self.last_number) = (sequence, self.last_number.max(number));
            self.by_name.entry(entry.record().name.clone()).or_default().push(number);
            self.by_framework.extend(entry.frameworks().map(|id| (id, number)));
            match entry.is_finished() {
                true => self.list_finished(number),
                false => _ = self.live.insert(number),
            }
        }
    }

    fn join_frameworks(&mut self, state: &State, now_ms: u64) {
        let mut frameworks: Vec<_> = state.frameworks.values().collect();
        frameworks.sort_by_key(|framework| framework.id);
        for framework in frameworks {
            self.framework_stored(framework.id, &framework.info, now_ms);
        }
        for number in self.live.clone() {
            let entry = &self.jobs[&number];
            if entry.framework.is_some() && !entry.holds_name() {
                self.cancelling.insert(number);
            }
            self.finish_if_done(number, now_ms);
        }
    }

    pub(super) fn set_lines(&mut self, number: u64, lines: Arc<[String]>) {
        let Some(entry) = self.jobs.get_mut(&number) else { return };
        let former = std::mem::replace(&mut entry.lines, lines);
        let parts = lines_parts(&former).chain(lines_parts(&entry.lines));
        self.unsaved.extend(parts.map(|first| Key::Lines(number, first)));
    }

    pub(super) fn save(&self, key: Key) -> Record {
        let entry = |number| self.jobs.get(&number);
        let json = match key {
            Key::Counter => Some(self.last_number.to_string()),
            Key::Job(number) => entry(number).and_then(|entry| {
                let mut stored = entry.stored.clone();
                if entry.framework.is_some() {
                    stored.description.clear();
                }
                to_json(&stored.encode_to_vec())
            }),
            Key::Attempts(number, segment) => {
                entry(number).and_then(|entry| to_json(&entry.attempts.segment(segment)))
            }
            Key::Lines(number, first) => entry(number)
                .map(|entry| lines_part(&entry.lines, first))
                .filter(|part| !part.is_empty())
                .and_then(|part| serde_json::to_string(part).ok()),
        };
        Record::Job(key.to_string(), json.map(Into::into))
    }
}
