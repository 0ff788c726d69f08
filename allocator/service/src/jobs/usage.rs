//! What the live jobs use, for metrics.

use super::records::{job_out, state_of};
use headroom_allocator_core::machine::State;
use headroom_jobs::{
    engine::{Engine, Viewer},
    job::Job,
    spec::Kind,
};
use headroom_proto::v1::{JobRecord, JobState};
use headroom_types::resources::Amounts;
use std::{cmp::Reverse, collections::BTreeMap};

/// Batch jobs get metrics of their own at this age. Short ones would fill Prometheus with series.
const MEASURED_FROM_MS: u64 = 60_000;

#[derive(Debug)]
pub struct JobUsage {
    pub job: JobRecord,
    pub is_failing: bool,
    pub requested: Amounts,
    /// `None`: no task is measured. The same holds for the next one.
    pub used_cpus: Option<f64>,
    pub used_memory_mib: Option<f64>,
}

/// The live jobs that a caller sees.
#[derive(Debug, Default)]
pub struct JobsUsage {
    pub by_state: BTreeMap<JobState, usize>,
    pub failing: usize,
    /// Failing jobs first, then the oldest. At the bound, that holds for each owner.
    pub jobs: Vec<JobUsage>,
    /// Left out of `jobs` for its bound.
    pub omitted: usize,
}

/// With at most `most` single jobs.
pub fn usage(
    state: &State,
    engine: &Engine,
    viewer: &Viewer,
    now_ms: u64,
    most: usize,
) -> JobsUsage {
    let (mut usage, mut measured) = (JobsUsage::default(), Vec::new());
    for job in engine.unfinished_below(u64::MAX).filter(|job| viewer.sees(job.summary())) {
        let is_failing = job.is_failing(now_ms);
        *usage.by_state.entry(state_of(job.state())).or_default() += 1;
        usage.failing += usize::from(is_failing);
        let lasts = matches!(job.summary().kind, Kind::Service | Kind::Compose | Kind::Cron);
        let is_old = job.header().started_ms.is_some_and(|ms| now_ms >= ms + MEASURED_FROM_MS);
        measured.extend((lasts || is_old).then_some((is_failing, lasts, job)));
    }
    measured.sort_by_key(|(is_failing, lasts, job)| (Reverse((*is_failing, *lasts)), job.number()));
    if measured.len() > most {
        // The owners take turns, so that the jobs of one do not hide those of all others.
        let mut counts = BTreeMap::<&str, usize>::new();
        let mut turns = BTreeMap::new();
        for (_, _, job) in &measured {
            let count = counts.entry(&job.summary().owner).or_default();
            turns.insert(job.number(), *count);
            *count += 1;
        }
        measured.sort_by_key(|(_, _, job)| turns[&job.number()]);
    }
    usage.omitted = measured.len().saturating_sub(most);
    let of = |(is_failing, _, job): (bool, bool, &Job)| {
        let tasks = job.launches.keys().filter_map(|handle| state.tasks.by_handle.get(handle));
        let sum =
            |all: &mut dyn Iterator<Item = u64>| all.reduce(|a, b| a + b).map(|it| it as f64 / 1e3);
        JobUsage {
            job: job_out(job, viewer),
            is_failing,
            requested: tasks.clone().fold(Amounts::ZERO, |all, it| all.plus(it.request.amounts)),
            used_cpus: sum(&mut tasks.clone().filter_map(|it| it.usage.usage.cpus_milli)),
            used_memory_mib: sum(&mut tasks.filter_map(|it| it.usage.usage.memory_milli_mib)),
        }
    };
    usage.jobs = measured.into_iter().take(most).map(of).collect();
    usage
}
