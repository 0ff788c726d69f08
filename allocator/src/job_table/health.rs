//! Which jobs need somebody's attention, and what the live ones use.

use super::{JobTable, Viewer, entry::Entry};
use headroom_allocator_core::{machine::State, resources::Amounts};
use headroom_proto::v1::{JobKind, JobRecord, JobState, TaskAttempt, TaskState};
use std::{cmp::Reverse, collections::BTreeMap};

/// A crash loop runs for most of its time, so a task counts as failing for this long after it has crashed.
const FAILING_MS: u64 = 5 * 60_000;
/// How many of a job's latest attempts are searched for a failure.
const MAX_SEARCHED_ATTEMPTS: usize = 256;
/// Batch jobs get metrics of their own at this age. Short ones would fill Prometheus with series.
const MEASURED_FROM_MS: u64 = 60_000;

/// Kills, preemptions and lost nodes are not the task's failure.
pub(super) fn is_failure(attempt: &TaskAttempt) -> bool {
    use headroom_proto::v1::Reason::{HealthCheck, MemoryLimit};
    matches!(attempt.state(), TaskState::Failed | TaskState::Error)
        || matches!(attempt.reason(), HealthCheck | MemoryLimit)
}

impl Entry {
    fn last_failure(&self) -> Option<TaskAttempt> {
        let of_result =
            self.record().result.as_ref().and_then(|result| result.attempt.as_deref().cloned());
        let latest = || self.attempts.newest_first().take(MAX_SEARCHED_ATTEMPTS).find(is_failure);
        of_result.filter(is_failure).or_else(latest)
    }

    /// Whether it is live, and a task has failed for good, keeps crashing, or has failed in its last scheduled run.
    pub(super) fn is_failing(&self, state: &State, now_ms: u64) -> bool {
        let job = self.record();
        let is_recent = |it: TaskAttempt| it.finished_ms.is_some_and(|ms| now_ms < ms + FAILING_MS);
        self.holds_name()
            && match job.kind() {
                JobKind::Cron => self.attempts.last().as_ref().is_some_and(is_failure),
                _ => {
                    job.counts.is_some_and(|counts| counts.failed > 0)
                        || self.live_state(state) == JobState::Failing
                        || job.failures > 0 && self.last_failure().is_some_and(is_recent)
                }
            }
    }
}

/// A live job, for metrics.
#[derive(Debug)]
pub(crate) struct JobUsage {
    pub(crate) job: JobRecord,
    pub(crate) is_failing: bool,
    pub(crate) requested: Amounts,
    /// `None`: no task is measured. The same holds for the next one.
    pub(crate) used_cpus: Option<f64>,
    pub(crate) used_memory_mib: Option<f64>,
}

/// The live jobs that a caller sees.
#[derive(Debug, Default)]
pub(crate) struct JobsUsage {
    pub(crate) by_state: BTreeMap<JobState, usize>,
    pub(crate) failing: usize,
    /// Failing jobs first, then the oldest.
    pub(crate) jobs: Vec<JobUsage>,
    /// Left out of `jobs` for its bound.
    pub(crate) omitted: usize,
}

impl JobTable {
    fn live_for(&self, viewer: &Viewer) -> impl DoubleEndedIterator<Item = &Entry> {
        let live = self.live.iter().filter_map(|number| self.jobs.get(number));
        live.filter(|entry| viewer.sees(entry.record()))
    }

    /// The latest failed attempt of a job that the caller sees.
    pub(crate) fn last_failure(&self, viewer: &Viewer, number: u64) -> Option<TaskAttempt> {
        let (entry, failure) =
            self.jobs.get(&number).and_then(|it| Some((it, it.last_failure()?)))?;
        let message =
            if viewer.sees_all_of(entry.record()) { failure.message } else { String::new() };
        Some(TaskAttempt { message, ..failure })
    }

    /// The numbers of failing jobs, and of those that have failed since a time; the newest first.
    pub(crate) fn failures(
        &self,
        state: &State,
        viewer: &Viewer,
        (since_ms, now_ms): (u64, u64),
    ) -> [Vec<u64>; 2] {
        let failing = self.live_for(viewer).rev().filter(|entry| entry.is_failing(state, now_ms));
        let finished = self.finished.range((since_ms, 0)..).rev();
        let finished = finished.filter_map(|(_, number)| self.jobs.get(number)).map(Entry::record);
        let failed = finished.filter(|job| job.state() == JobState::Failed && viewer.sees(job));
        [failing.map(|it| it.record().number).collect(), failed.map(|it| it.number).collect()]
    }

    /// With at most `most` single jobs.
    pub(crate) fn usage(
        &self,
        state: &State,
        viewer: &Viewer,
        now_ms: u64,
        most: usize,
    ) -> JobsUsage {
        let (mut usage, mut measured) = (JobsUsage::default(), Vec::new());
        for entry in self.live_for(viewer) {
            let (job, is_failing) = (entry.record(), entry.is_failing(state, now_ms));
            *usage.by_state.entry(entry.live_state(state)).or_default() += 1;
            usage.failing += usize::from(is_failing);
            let lasts = matches!(job.kind(), JobKind::Service | JobKind::Compose | JobKind::Cron);
            let is_old = job.started_ms.is_some_and(|ms| now_ms >= ms + MEASURED_FROM_MS);
            measured.extend((lasts || is_old).then_some((Reverse((is_failing, lasts)), entry)));
        }
        measured.sort_by_key(|(rank, _)| *rank);
        usage.omitted = measured.len().saturating_sub(most);
        let of = |(Reverse((is_failing, _)), entry): (Reverse<(bool, bool)>, &Entry)| {
            let tasks = entry.active.keys().filter_map(|handle| state.tasks.by_handle.get(handle));
            let sum = |all: &mut dyn Iterator<Item = u64>| {
                all.reduce(|a, b| a + b).map(|it| it as f64 / 1e3)
            };
            JobUsage {
                job: entry.view(state),
                is_failing,
                requested: tasks
                    .clone()
                    .fold(Amounts::ZERO, |all, it| all.plus(it.request.amounts)),
                used_cpus: sum(&mut tasks.clone().filter_map(|it| it.usage.usage.cpus_milli)),
                used_memory_mib: sum(&mut tasks.filter_map(|it| it.usage.usage.memory_milli_mib)),
            }
        };
        usage.jobs = measured.into_iter().take(most).map(of).collect();
        usage
    }
}
