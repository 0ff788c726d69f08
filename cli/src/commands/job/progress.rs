//! Follows a submitted project until its services are healthy, or one has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use headroom_compose::file::Project;
use headroom_proto::v1::{
    GetJobRequest, Health, JobRecord, JobState, JobTaskEnd, Reason, TaskState,
};
use serde_json::json;
use tokio::time::sleep;

use super::listing::{self, Known, State, Task};
use super::logs;
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::job_client;
use crate::render::output::{self, Output};

/// A job's record does not change with the health of its tasks.
const HEALTH_POLL: Duration = Duration::from_millis(200);
/// After this time it says what a task waits for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// How long it waits for the earlier version after a change was undone.
const UNDO_TIMEOUT: Duration = Duration::from_secs(60);
/// So many crashes count as a failure, unless the service may only lack another one that still starts.
const MAX_CRASHES: u32 = 3;
const LAST_LINES: u32 = 10;

#[derive(Debug, PartialEq, Eq)]
enum Outcome<'a> {
    Open,
    Up,
    Failed { task: &'a str, how: String },
}

pub(super) async fn follow(
    project: &Project,
    submitted: &JobRecord,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let (name, id, mut reporter) = (&project.name, &submitted.framework_id, Reporter::default());
    let request =
        GetJobRequest { job: Some(job_client::numbered(submitted.number)), ..Default::default() };
    let changes = client.jobs().watch_job(request).await;
    let mut changes = changes
        .map_err(|status| job_client::failure(client, "cannot follow the job", &status, name))?
        .into_inner();
    let (mut explain_at, mut undone_at) = (Some(Instant::now() + EXPLAIN_AFTER), None);
    loop {
        let tasks = Known::read(client, submitted).await?.tasks;
        // Afterwards, so that tasks which were rolled back do not pass for the new ones.
        let record = job_client::get(client, job_client::numbered(submitted.number)).await?.job;
        if record.state().is_final() {
            return Ok(finished(client, &record).await);
        }
        let mut job = Known { tasks, ..Known::of_record(&record) };
        job.tasks
            .retain(|task| project.selected.is_empty() || project.selected.contains(&task.service));
        reporter.report(&job, output)?;
        let waits = job.tasks.iter().any(|task| task.state == State::Waits);
        if explain_at.take_if(|at| waits && *at <= Instant::now()).is_some() {
            listing::explain(&job, client).await;
        }
        let is_undone = !job.undone.is_empty();
        match outcome(&job) {
            Outcome::Open
                if !is_undone
                    || undone_at.get_or_insert_with(Instant::now).elapsed() < UNDO_TIMEOUT => {}
            outcome if is_undone => return Ok(undone(client, &job, outcome == Outcome::Up).await),
            Outcome::Failed { task, how } => {
                output::note(format!("{task} {how}"));
                print_last_failure(client, id, task).await;
                output::note(format!(
                    "`headroom job logs {name}` has all output; `headroom job stop {name}` stops it"
                ));
                return Ok(exit::FAILURE);
            }
            Outcome::Open | Outcome::Up => return Ok(exit::OK),
        }
        tokio::select! {
            Ok(Some(_)) = changes.message() => {}
            () = sleep(HEALTH_POLL) => {}
        }
    }
}

/// No task of the job starts again.
async fn finished(client: &Client, job: &JobRecord) -> u8 {
    output::note(format!("{} has finished; `headroom ps -a` lists its tasks", job.name));
    if job.state() == JobState::Succeeded {
        return exit::OK;
    }
    print_last_failure(client, &job.framework_id, "").await;
    exit::FAILURE
}

async fn undone(client: &Client, job: &Known, is_up: bool) -> u8 {
    let Known { name, undone, .. } = job;
    output::note(match is_up {
        true => format!("{undone}, so {name} runs as before the change"),
        false => format!(
            "{undone}, so the change was undone; `headroom job status {name}` shows what is not back"
        ),
    });
    let task = undone.split(' ').next().unwrap_or_default();
    print_last_failure(client, &job.framework_id, task).await;
    exit::FAILURE
}

async fn print_last_failure(client: &Client, framework_id: &str, task: &str) {
    let text = logs::last_failure(client, framework_id, task, LAST_LINES).await;
    text.iter().flat_map(|text| text.lines()).for_each(|line| output::note(format!("  {line}")));
}

fn outcome(job: &Known) -> Outcome<'_> {
    let is_starting = |task: &Task| {
        task.state == State::Has(TaskState::Staging) || task.health == Health::Starting
    };
    let mut is_up = true;
    for task in &job.tasks {
        let others_start = job.tasks.iter().any(|other| other.id != task.id && is_starting(other));
        // The allocator judges a change itself.
        match failure(task, others_start).filter(|_| !task.on_trial && !task.outdated) {
            Some(_) if task.is_optional => {}
            Some(how) => return Outcome::Failed { task: &task.id, how },
            None => {
                is_up &= task.is_up() && !(task.on_trial || task.is_changing || is_starting(task))
            }
        }
    }
    if is_up { Outcome::Up } else { Outcome::Open }
}

/// How a task has failed, if waiting for it is of no use.
fn failure(task: &Task, others_start: bool) -> Option<String> {
    let last = task.recent_failures.unwrap_or_default();
    let code = last.exit_code.map(|code| format!(" with exit code {code}")).unwrap_or_default();
    let is_down =
        matches!(task.state, State::Waits | State::Over(JobTaskEnd::Failed | JobTaskEnd::Stopped));
    if task.health == Health::Unhealthy {
        Some("is unhealthy".to_owned())
    } else if is_down && matches!(last.reason(), Reason::LaunchFailed | Reason::InvalidTask) {
        Some("could not start".to_owned())
    } else if task.state == State::Over(JobTaskEnd::Failed) {
        Some(format!("has failed{code}"))
    } else {
        let is_looping = is_down && last.count >= MAX_CRASHES && !others_start;
        is_looping.then(|| format!("has failed {} times, last{code}, and starts again", last.count))
    }
}

/// Prints each change once.
#[derive(Default)]
struct Reporter {
    states: BTreeMap<String, State>,
    warned: BTreeSet<String>,
}

impl Reporter {
    fn report(&mut self, job: &Known, output: Output) -> Result<(), Failure> {
        for task in job.tasks.iter().filter(|task| !task.outdated) {
            if let Some(how) = failure(task, false).filter(|_| task.is_optional)
                && self.warned.insert(task.id.clone())
            {
                output::note(format!("{} {how}; its dependents do not require it", task.id));
            }
            if !task.is_up() || self.states.insert(task.id.clone(), task.state) == Some(task.state)
            {
                continue;
            }
            let record = json!({ "task_id": task.id, "state": task.state.word(), "hostname": task.hostname });
            let place = if task.hostname.is_empty() {
                String::new()
            } else {
                format!(" on {}", task.hostname)
            };
            output.either(&record, || format!("{} {}{place}", task.id, task.state.word()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::RecentFailures;

    #[test]
    fn it_waits_for_health_and_gives_up_on_what_cannot_recover() {
        let task =
            |id: &str, state, health| Task { id: id.into(), state, health, ..Task::default() };
        let running = |health| task("db", State::Has(TaskState::Running), health);
        let failing = |count, reason: Reason| Task {
            recent_failures: Some(RecentFailures {
                count,
                reason: reason.into(),
                exit_code: Some(3),
                next_start_ms: None,
            }),
            ..task("app", State::Waits, Health::Unspecified)
        };
        let crashing = || failing(3, Reason::CommandFailed);
        for (tasks, expected) in [
            (vec![running(Health::Healthy)], "Up"),
            (vec![running(Health::Starting)], "Open"),
            (vec![running(Health::Unhealthy)], "is unhealthy"),
            (vec![Task { is_optional: true, ..running(Health::Unhealthy) }], "Up"),
            (vec![Task { on_trial: true, ..running(Health::Unhealthy) }], "Open"),
            (vec![failing(1, Reason::LaunchFailed)], "could not start"),
            (vec![running(Health::Starting), crashing()], "Open"),
            (vec![running(Health::Healthy), crashing()], "3 times, last with exit code 3"),
        ] {
            let found = format!("{:?}", outcome(&Known { tasks, ..Known::default() }));
            assert!(found.contains(expected), "{found}, not {expected}");
        }
    }
}
