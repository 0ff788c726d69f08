//! Where the time of attempts went, as the wire has it.

use super::{active_attempt, attempt_out};
use headroom_allocator_core::machine::State;
use headroom_jobs::{diagnosis::Times, job::Job};
use headroom_proto::v1;
use headroom_server::wire::time_use_out;

pub fn times_out(times: &Times) -> Box<v1::TimeUse> {
    let diagnosis = times.diagnose().map(|found| v1::Diagnosis {
        cause: found.cause.word().to_owned(),
        summary: found.summary,
        advice: found.advice,
    });
    Box::new(v1::TimeUse {
        queued_ms: times.queued_ms,
        fetching_ms: times.fetching_ms,
        absence: times.absence().unwrap_or_default().to_owned(),
        diagnosis,
        ..time_use_out(&times.time_use)
    })
}

pub fn statistics_out(state: &State, job: &Job) -> Option<v1::TaskStatistics> {
    let statistics = job.statistics(state)?;
    let last_attempt = |id: &String| match job.task(id)?.launch {
        Some(launch) => active_attempt(state, job, launch),
        None => Some(attempt_out(job, job.attempts.last_of(id)?, false)),
    };
    Some(v1::TaskStatistics {
        count: statistics.count as u32,
        median_run_ms: statistics.median_run_ms,
        max_run_ms: statistics.max_run_ms,
        median_peak_memory_mib: statistics.median_peak_memory_mib,
        max_peak_memory_mib: statistics.max_peak_memory_mib,
        time_use: Some(*times_out(&statistics.sum)),
        slowest: statistics.slowest.iter().filter_map(last_attempt).collect(),
    })
}
