//! Metrics of jobs, events and webhooks.

use super::{
    registry::Registry,
    series::{Metric, counters, gauge, gauges},
    store::StoreActivity,
};
use crate::events::{WebhookStatus, Webhooks};
use headroom_allocator_service::jobs::usage::{JobUsage, JobsUsage};
use headroom_proto::v1::{JobCounts, JobState};
use headroom_types::resources::MIB;
use prometheus_client::encoding::EncodeLabelSet;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// Jobs with series of their own.
pub const MAX_MEASURED_JOBS: usize = 500;

/// What the core's state does not have.
#[derive(Debug, Default)]
pub struct Activity {
    pub jobs: JobsUsage,
    /// `None`: the allocator has not answered.
    pub waiting_tasks: Option<usize>,
    /// By kind.
    pub events: BTreeMap<&'static str, u64>,
    pub webhooks: Webhooks,
    pub store: StoreActivity,
}

/// Prometheus has a label `job` of its own. Without the number, a job that is submitted again keeps its series.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct JobLabel {
    owner: String,
    name: String,
    kind: String,
}

type Label = Vec<(&'static str, String)>;

fn count(job: &JobUsage, read: fn(JobCounts) -> u32) -> Option<f64> {
    job.job.counts.map(|counts| read(counts).into())
}

const JOB: [Metric<JobUsage>; 9] = [
    (
        "job_failing",
        "1 while a task of the job keeps crashing, has failed, or has missed a scheduled run",
        |it| Some(u8::from(it.is_failing).into()),
    ),
    ("job_waiting_tasks", "Its tasks that wait", |it| count(it, |counts| counts.waiting)),
    ("job_running_tasks", "Its tasks that run", |it| count(it, |counts| counts.running)),
    ("job_succeeded_tasks", "Its tasks that have succeeded", |it| count(it, |all| all.succeeded)),
    ("job_failed_tasks", "Its tasks that have failed for good", |it| count(it, |all| all.failed)),
    ("job_requested_cpus", "CPUs that its running tasks request", |it| Some(it.requested.cpus())),
    ("job_used_cpus", "CPUs that they use", |it| it.used_cpus),
    ("job_requested_memory_bytes", "Memory that its running tasks request", |it| {
        Some(it.requested.memory_mib() * MIB)
    }),
    ("job_used_memory_bytes", "Memory that they use", |it| Some(it.used_memory_mib? * MIB)),
];

const WEBHOOK: [Metric<Arc<WebhookStatus>>; 2] = [
    ("webhook_failing", "1 if the webhook's last request has failed", |it| {
        Some(u8::from(it.is_failing.load(Relaxed)).into())
    }),
    ("webhook_dropped_events", "Events that the webhook never got", |it| {
        Some(it.dropped_events.load(Relaxed) as f64)
    }),
];

pub(super) fn register(
    registry: &mut Registry,
    Activity { jobs, waiting_tasks, events, webhooks, .. }: Activity,
) {
    use JobState::{Cancelling, Failing, Paused, Running, Scheduled, Waiting};
    if let Some(tasks) = waiting_tasks {
        let help =
            "Tasks that wait: all of each job, and those that other frameworks have declared";
        gauge("tasks_waiting", help, tasks as f64).register(registry);
    }
    let sum = |a, b| a + b;
    let own: fn(&f64) -> _ = |value| Some(*value);
    let by_state = [Waiting, Scheduled, Paused, Running, Failing, Cancelling].map(|state| {
        (vec![("state", state.word())], jobs.by_state.get(&state).map_or(0.0, |it| *it as f64))
    });
    gauges::<Label, _>(registry, &[("jobs", "Live jobs, by state", own)], &by_state, sum);
    let help = "Live jobs with a task that keeps crashing, or has failed";
    gauge("jobs_failing", help, jobs.failing as f64).register(registry);
    let help = "Jobs without metrics of their own, because there are too many";
    gauge("jobs_omitted", help, jobs.omitted as f64).register(registry);
    let labelled = jobs.jobs.into_iter().map(|usage| {
        let (owner, name) = (usage.job.owner.clone(), usage.job.name.clone());
        let kind = usage.job.kind().as_str_name().trim_start_matches("JOB_KIND_").to_lowercase();
        (JobLabel { owner, name, kind }, usage)
    });
    gauges(registry, &JOB, &labelled.collect::<Vec<_>>(), sum);
    let events =
        events.into_iter().map(|(kind, count)| (vec![("kind", kind.into())], count as f64));
    counters::<Label, _>(registry, &[("events", "Events, by kind", own)], &Vec::from_iter(events));
    let webhooks: Vec<_> =
        webhooks.0.into_iter().map(|(it, of)| (vec![("webhook", it)], of)).collect();
    gauges(registry, &WEBHOOK[..1], &webhooks, sum);
    counters(registry, &WEBHOOK[1..], &webhooks);
}
