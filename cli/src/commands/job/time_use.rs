//! Where the time of an attempt or of a whole array went, in words and as JSON.

use headroom_proto::v1::{TaskAttempt, TaskStatistics, TimeUse};
use serde::Serialize;

use crate::{amount, duration};

/// Smaller parts and amounts are left out of a sentence.
const MIN_SHARE: f64 = 0.005;
const MIN_BYTES: u64 = 1 << 20;

/// Null: it was not measured.
#[derive(Debug, Serialize)]
pub(crate) struct Record {
    pub(super) queued_ms: Option<u64>,
    pub(super) fetching_ms: Option<u64>,
    pub(super) computing_ms: u64,
    pub(super) cpu_wait_ms: Option<u64>,
    pub(super) disk_wait_ms: Option<u64>,
    pub(super) throttled_ms: Option<u64>,
    pub(super) frozen_ms: Option<u64>,
    pub(super) asleep_ms: Option<u64>,
    pub(super) read_bytes: Option<u64>,
    pub(super) write_bytes: Option<u64>,
    /// Why some of those are null.
    absence: Option<String>,
    /// Null: nothing stands out.
    pub(super) cause: Option<String>,
    summary: Option<String>,
    advice: Option<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Statistics {
    count: u32,
    median_run_ms: u64,
    max_run_ms: u64,
    median_peak_memory_mib: Option<f64>,
    max_peak_memory_mib: Option<f64>,
    time: Option<Record>,
    /// The IDs of the slowest tasks.
    slowest: Vec<String>,
}

impl From<&TimeUse> for Record {
    fn from(it: &TimeUse) -> Self {
        let diagnosis = it.diagnosis.as_ref();
        Self {
            queued_ms: it.queued_ms,
            fetching_ms: it.fetching_ms,
            computing_ms: it.computing_ms,
            cpu_wait_ms: it.cpu_wait_ms,
            disk_wait_ms: it.disk_wait_ms,
            throttled_ms: it.throttled_ms,
            frozen_ms: it.frozen_ms,
            asleep_ms: it.asleep_ms,
            read_bytes: it.read_bytes,
            write_bytes: it.write_bytes,
            absence: Some(it.absence.clone()).filter(|it| !it.is_empty()),
            cause: diagnosis.map(|it| it.cause.clone()),
            summary: diagnosis.map(|it| it.summary.clone()),
            advice: diagnosis.map(|it| it.advice.clone()),
        }
    }
}

impl From<&TaskStatistics> for Statistics {
    fn from(it: &TaskStatistics) -> Self {
        Self {
            count: it.count,
            median_run_ms: it.median_run_ms,
            max_run_ms: it.max_run_ms,
            median_peak_memory_mib: it.median_peak_memory_mib,
            max_peak_memory_mib: it.max_peak_memory_mib,
            time: it.time_use.as_ref().map(Record::from),
            slowest: it.slowest.iter().map(|attempt| attempt.task_id.clone()).collect(),
        }
    }
}

/// Tenths of a second matter only below a minute.
fn span(ms: u64) -> String {
    match ms {
        ..1_000 => format!("{ms}ms"),
        1_000..60_000 => format!("{:.1}s", ms as f64 / 1e3),
        _ => duration::print_millis(ms / 1_000 * 1_000),
    }
}

/// `2.0s in the queue, 3.6s computing, 21.4s waiting for a CPU`.
fn parts(it: &TimeUse) -> String {
    let all = [
        (it.queued_ms, "in the queue"),
        (it.fetching_ms, "fetching"),
        (Some(it.computing_ms), "computing"),
        (it.cpu_wait_ms, "waiting for a CPU"),
        (it.disk_wait_ms, "waiting for the disk"),
        (it.throttled_ms, "throttled"),
        (it.frozen_ms, "frozen"),
        (it.asleep_ms, "asleep"),
    ];
    let known = all.iter().filter_map(|(ms, what)| Some(((*ms)?, what)));
    let min_ms = (known.clone().map(|(ms, _)| ms).sum::<u64>() as f64 * MIN_SHARE).max(1.0);
    let shown = known
        .filter(|(ms, _)| *ms as f64 >= min_ms)
        .map(|(ms, what)| format!("{} {what}", span(ms)));
    let text = shown.collect::<Vec<_>>().join(", ");
    if it.absence.is_empty() || text.is_empty() {
        text
    } else {
        format!("{text}; the rest is not known: {}", it.absence)
    }
}

fn bytes(it: &TimeUse) -> String {
    let amount = |bytes: Option<u64>, what: &str| {
        let bytes = bytes.filter(|bytes| *bytes >= MIN_BYTES)?;
        Some(format!("{} {what}", amount::memory((bytes >> 20) as f64)))
    };
    let both = [amount(it.read_bytes, "read"), amount(it.write_bytes, "written")];
    both.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn run_ms(attempt: &TaskAttempt) -> Option<u64> {
    let now_ms = || jiff::Timestamp::now().as_millisecond().unsigned_abs();
    Some(attempt.finished_ms.unwrap_or_else(now_ms).saturating_sub(attempt.started_ms?))
}

/// What a job or task shows of its time.
pub(crate) enum Shown<'a> {
    Attempt(&'a TaskAttempt),
    Tasks(&'a TaskStatistics),
}

impl<'a> Shown<'a> {
    pub(crate) fn of(target: &'a crate::job_client::Target) -> Option<Self> {
        let Some(task) = &target.task else { return target.statistics.as_deref().map(Self::Tasks) };
        task.attempts.last().map(Self::Attempt)
    }

    pub(crate) fn time_use(&self) -> Option<&'a TimeUse> {
        match self {
            Self::Attempt(attempt) => attempt.time_use.as_deref(),
            Self::Tasks(statistics) => statistics.time_use.as_ref(),
        }
    }

    /// Labels and texts, of which some may be empty.
    pub(crate) fn amounts(&self) -> Vec<(&'static str, String)> {
        let Some(time_use) = self.time_use() else { return Vec::new() };
        let Self::Tasks(tasks) = self else {
            return vec![("time", parts(time_use)), ("disk", bytes(time_use))];
        };
        let both = |median: String, max: String| format!("median {median}, maximum {max}");
        let peaks = tasks.median_peak_memory_mib.zip(tasks.max_peak_memory_mib);
        let slow = |attempt: &TaskAttempt| {
            let cause = attempt.time_use.as_ref().and_then(|it| it.diagnosis.as_ref());
            let cause = cause.map(|it| format!(", {}", it.cause)).unwrap_or_default();
            Some(format!(
                "{} ({} on {}{cause})",
                attempt.task_id,
                span(run_ms(attempt)?),
                attempt.hostname
            ))
        };
        vec![
            ("run time", both(span(tasks.median_run_ms), span(tasks.max_run_ms))),
            (
                "memory",
                peaks
                    .map(|(median, max)| both(amount::memory(median), amount::memory(max)))
                    .unwrap_or_default(),
            ),
            ("slowest", tasks.slowest.iter().filter_map(slow).collect::<Vec<_>>().join(", ")),
            ("time", parts(time_use)),
            ("disk", bytes(time_use)),
        ]
    }

    pub(crate) fn diagnosis(&self) -> Vec<(&'static str, String)> {
        let Some(found) = self.time_use().and_then(|it| it.diagnosis.as_ref()) else {
            return Vec::new();
        };
        let subject = match self {
            Self::Attempt(_) => "it",
            Self::Tasks(_) => "its average task",
        };
        vec![("cause", format!("{subject} {}", found.summary)), ("next", found.advice.clone())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_parts_are_left_out_and_missing_ones_are_explained() {
        let time_use = TimeUse {
            fetching_ms: Some(12),
            computing_ms: 3_600,
            cpu_wait_ms: Some(121_400),
            absence: "its agent is old".into(),
            ..TimeUse::default()
        };
        assert_eq!(
            parts(&time_use),
            "3.6s computing, 2m 1s waiting for a CPU; the rest is not known: its agent is old"
        );
    }
}
