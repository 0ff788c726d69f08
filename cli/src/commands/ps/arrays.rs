//! Folds the live tasks of an array into one row.

use std::collections::BTreeMap;

use headroom_proto::v1::{JobCounts, JobKind, JobRecord, ListJobsRequest, TaskInstance, TaskState};

use crate::client::Client;
use crate::commands::job::summary;
use crate::render::state;

/// An array with fewer live tasks keeps its rows.
const LEAST_FOLDED: u32 = 5;

/// The arrays that are folded, by framework.
pub(super) async fn read(client: &Client) -> BTreeMap<String, JobRecord> {
    let (jobs, _) = crate::job_client::list(client, ListJobsRequest::default(), usize::MAX)
        .await
        .unwrap_or_default();
    let is_large = |job: &JobRecord| {
        job.kind() == JobKind::Array
            && job.counts.is_some_and(|it| it.running + it.waiting >= LEAST_FOLDED)
    };
    jobs.into_iter().filter(is_large).map(|job| (job.framework_id.clone(), job)).collect()
}

/// A folded row has the sums of the running tasks, and its counts as the message.
pub(super) fn fold(
    tasks: Vec<TaskInstance>,
    arrays: &BTreeMap<String, JobRecord>,
) -> Vec<TaskInstance> {
    let (mut rows, mut folded) = (Vec::<TaskInstance>::new(), BTreeMap::new());
    for task in tasks {
        let Some(job) = arrays.get(&task.framework_id).filter(|_| !state::is_terminal(task.state))
        else {
            rows.push(task);
            continue;
        };
        let at = *folded.entry(job.number).or_insert(rows.len());
        let waits = |task: &TaskInstance| task.state() == TaskState::Unspecified;
        match rows.get_mut(at) {
            None => rows.push(first_row(job, task)),
            Some(_) if waits(&task) => {}
            Some(row) if waits(row) => *row = first_row(job, task),
            Some(row) => add(row, &task),
        }
    }
    rows
}

fn first_row(job: &JobRecord, task: TaskInstance) -> TaskInstance {
    let counts = summary::counts(JobCounts { succeeded: 0, ..job.counts.unwrap_or_default() });
    let message =
        if task.message.is_empty() { counts } else { format!("{counts}: {}", task.message) };
    TaskInstance {
        task_id: job.name.clone(),
        name: String::new(),
        hostname: job.nodes.join(", "),
        message,
        ..task
    }
}

fn add(row: &mut TaskInstance, task: &TaskInstance) {
    let sum =
        |one: Option<f64>, other: Option<f64>| one.into_iter().chain(other).reduce(|a, b| a + b);
    let (usage, more) = (row.usage.get_or_insert_default(), task.usage.unwrap_or_default());
    (usage.cpus, usage.memory_mib) =
        (sum(usage.cpus, more.cpus), sum(usage.memory_mib, more.memory_mib));
    if let (Some(resources), Some(more)) = (&mut row.resources, &task.resources) {
        resources.cpus += more.cpus;
        resources.memory_mib += more.memory_mib;
    }
    row.age_ms = row.age_ms.max(task.age_ms);
}
