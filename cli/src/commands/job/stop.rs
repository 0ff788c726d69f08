//! `headroom job stop`: stops dependents before what they need, and waits until all have exited.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{
    CancelJobRequest, Cluster, Job, OperatorKillRequest, TaskInstance, TaskState,
};
use serde_json::json;
use tokio::time::sleep;
use tonic::Code;

use super::listing::{Known, Task};
use super::lookup;
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::job_client;
use crate::render::output::{self, Output};
use headroom_compose::tasks;

const FIRST_POLL: Duration = Duration::from_millis(10);
const LAST_POLL: Duration = Duration::from_millis(200);

/// Stop a job and wait until its tasks have exited; volumes stay
#[derive(Debug, Args)]
pub(super) struct StopArgs {
    /// The jobs' names or numbers [default: the project of this directory]
    #[arg(value_name = "JOB")]
    jobs: Vec<String>,
    /// Stop all tasks at the same time, and return immediately
    #[arg(short, long)]
    detach: bool,
}

pub(super) async fn stop(args: &StopArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let names = args.jobs.iter().map(|name| Some(name.as_str()));
    for name in names.chain(args.jobs.is_empty().then_some(None)) {
        let job = lookup::live(client, name).await?;
        if args.detach {
            remove(client, &job).await?;
        } else {
            stop_in_order(client, &job).await?;
        }
        let (name, word) = (&job.name, if args.detach { "stopping" } else { "stopped" });
        output.either(&json!({ "job": name, "stopped": true }), || match job.tasks.len() {
            1 => format!("{word} {name}"),
            count => format!("{word} {name}, with {count} tasks"),
        })?;
    }
    Ok(())
}

/// Kills all tasks of the job at once.
async fn remove(client: &Client, job: &Known) -> Result<(), Failure> {
    let selector = job_client::of_framework(&job.framework_id);
    let request = CancelJobRequest { job: Some(selector.clone()), ..CancelJobRequest::default() };
    let Err(status) = client.jobs().cancel_job(request).await else { return Ok(()) };
    // Its last task may just have exited.
    match job_client::get(client, selector).await {
        Ok(target) if target.state().is_final() && status.code() == Code::InvalidArgument => Ok(()),
        _ => Err(job_client::failure(client, "cannot stop the job", &status, &job.name)),
    }
}

async fn stop_in_order(client: &Client, job: &Known) -> Result<(), Failure> {
    let is_own = |task: &TaskInstance| task.framework_id == job.framework_id;
    for stage in dependents_first(&job.tasks) {
        let mut killed = Vec::new();
        for id in stage {
            killed.extend(kill(client, job, id).await?.then_some(id));
        }
        wait_for_exit(client, |_, task| {
            is_own(task)
                && killed.contains(&task.task_id.as_str())
                && task.state() == TaskState::Killing
        })
        .await?;
    }
    remove(client, job).await?;
    for task in wait_for_exit(client, |_, task| is_own(task)).await? {
        output::note(format!(
            "{} does not answer; {} stops when it is back",
            task.hostname, task.task_id
        ));
    }
    Ok(())
}

/// The tasks that have dependencies, in groups that stop together.
fn dependents_first(tasks: &[Task]) -> Vec<Vec<&str>> {
    let (mut depths, mut stages) = (BTreeMap::new(), BTreeMap::<usize, Vec<&str>>::new());
    let mut open: Vec<_> = tasks.iter().collect();
    let ids: BTreeSet<_> = tasks.iter().map(|task| &task.id).collect();
    // A partial update leaves the tasks in another order than they start in.
    while !open.is_empty() {
        let before = open.len();
        open.retain(|task| {
            let needed = task
                .needs
                .iter()
                .filter(|id| ids.contains(id))
                .map(|id| depths.get(id.as_str()).map(|it: &usize| it + 1));
            let Some(needed) = needed.collect::<Option<Vec<usize>>>() else { return true };
            let depth = needed.into_iter().max().unwrap_or(0);
            depths.insert(task.id.as_str(), depth);
            stages.entry(depth).or_default().push(&task.id);
            false
        });
        if open.len() == before {
            break;
        }
    }
    stages.remove(&0);
    stages.into_values().rev().collect()
}

/// Returns whether the task had a place.
async fn kill(client: &Client, job: &Known, task: &str) -> Result<bool, Failure> {
    let (task_id, framework_id) = (task.to_owned(), job.framework_id.clone());
    match client
        .operator()
        .kill_task(OperatorKillRequest { task_id, framework_id, grace_ms: None })
        .await
    {
        Ok(_) => Ok(true),
        Err(status) if matches!(status.code(), Code::NotFound | Code::FailedPrecondition) => {
            Ok(false)
        }
        Err(status) => Err(client.failure("cannot stop the job", &status, Subject::Nothing)),
    }
}

/// Waits for the tasks of a stopped job that have the IDs of this one: they may still write the same data.
pub(super) async fn wait_for_earlier_run(client: &Client, job: &Job) -> Result<(), Failure> {
    let is_earlier = |cluster: &Cluster, task: &TaskInstance| {
        job.tasks.iter().any(|one| tasks::id_of(one) == task.task_id)
            && cluster
                .frameworks
                .iter()
                .all(|framework| framework.framework_id != task.framework_id)
    };
    wait_for_exit(client, is_earlier).await.map(drop)
}

/// Agents kill a task after its grace period, so this has an end. Returns the tasks on nodes that do not answer.
async fn wait_for_exit(
    client: &Client,
    is_meant: impl Fn(&Cluster, &TaskInstance) -> bool,
) -> Result<Vec<TaskInstance>, Failure> {
    let mut pause = FIRST_POLL;
    loop {
        let cluster = client.cluster(false).await?;
        let left: Vec<_> =
            cluster.tasks.iter().filter(|task| is_meant(&cluster, task)).cloned().collect();
        if left.iter().all(|task| task.state() == TaskState::Unreachable) {
            return Ok(left);
        }
        sleep(pause).await;
        pause = LAST_POLL.min(pause * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependents_stop_before_what_they_need() {
        let task = |id: &str, needs: &[&str]| Task {
            id: id.into(),
            needs: needs.iter().map(|id| (*id).to_owned()).collect(),
            ..Task::default()
        };
        let tasks = [
            task("web", &["db", "api"]),
            task("db", &["other job"]),
            task("api", &["db"]),
            task("cron", &["db"]),
        ];
        assert_eq!(dependents_first(&tasks), [vec!["web"], vec!["api", "cron"]]);
    }
}
