//! `headroom job run`: has the allocator start a project, and tells what becomes of it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use headroom_framework::Framework;
use headroom_jobs::compose::Project;
use headroom_proto::v1::{FrameworkInfo, Job, JobTaskEnd, TaskState};
use serde_json::json;
use tokio::time::sleep;

use super::listing::{self, Known, State};
use super::proposal::{self, Proposal};
use super::{SourceArgs, build, ends};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{self, Output};
use crate::run::constraint::group;
use crate::run::plan::{AWAY_DETACHED, current_user};
use crate::{exit, span};

/// The pause between two looks doubles from the first to the last.
const FIRST_LOOK: Duration = Duration::from_millis(10);
const LAST_LOOK: Duration = Duration::from_millis(200);
/// After this time it says what a task waits for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

/// Run a Docker Compose file, or bring what runs of it up to date
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job run                    the compose.yaml of this directory
  headroom job run compose.yaml production.yaml
  headroom job status shop            what runs, and where
  headroom job stop shop

It returns when all services run. They go on, and start again as the file says, until `headroom job stop`.
Run it again after a change of the file: only services that changed start again. If a new version
does not get well, the earlier one returns, and the exit code is 1.")]
pub(crate) struct StartArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Return at once
    #[arg(short, long)]
    detach: bool,
    /// Build images again that the file builds
    #[arg(long)]
    build: bool,
    /// The role that its resources count for
    #[arg(short, long, value_name = "ROLE", default_value = "*")]
    role: String,
}

pub(super) async fn run(
    args: &StartArgs,
    project: &Project,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let Proposal { job, known, constraints, misfits, .. } =
        proposal::of(project, args.source.spread, client).await?;
    misfits.into_iter().for_each(output::note);
    build::images(project, args.build)?;
    let has_images = project.services.iter().any(|service| service.process.is_none());
    let info = FrameworkInfo {
        framework_id: known.map(|known| known.framework_id).unwrap_or_default(),
        name: listing::framework_name(&project.name),
        role: args.role.clone(),
        constraints: group(&constraints, has_images),
        ..info(job)
    };
    let framework_id = submit(client, info).await?;
    let record = json!({ "job": project.name, "framework_id": framework_id });
    if !args.detach {
        return follow((&project.name, &framework_id), client, output).await;
    }
    output.either(&record, || project.name.clone())?;
    Ok(exit::OK)
}

/// The framework of a job whose tasks the allocator starts.
fn info(job: Job) -> FrameworkInfo {
    FrameworkInfo {
        user: current_user(),
        failover_timeout_ms: span::millis(AWAY_DETACHED),
        says_wants: true,
        gpu_resources: true,
        detached: true,
        job: Some(job),
        ..FrameworkInfo::default()
    }
}

/// Starts tasks of a job again that has the same description.
pub(super) async fn again(
    client: &Client,
    known: &Known,
    again: Vec<String>,
) -> Result<(), Failure> {
    let info = FrameworkInfo {
        framework_id: known.framework_id.clone(),
        name: known.name.clone(),
        role: known.role.clone(),
        ..info(Job { again, starts_at_once: true, ..Job::default() })
    };
    submit(client, info).await.map(drop)
}

/// Hands the job over. The allocator begins when this subscription ends.
pub(crate) async fn submit(client: &Client, info: FrameworkInfo) -> Result<String, Failure> {
    let mut framework = Framework::new(client, info);
    let events = framework.subscribe().await?;
    drop(events);
    Ok(framework.id().to_owned())
}

/// Tells each change, until all tasks run or one has failed for good.
async fn follow((name, id): (&str, &str), client: &Client, output: Output) -> Result<u8, Failure> {
    let (mut told, mut pause) = (BTreeMap::new(), FIRST_LOOK);
    let mut explain_at = Some(Instant::now() + EXPLAIN_AFTER);
    loop {
        let Some(job) = listing::project_in(&client.cluster_and_jobs().await?, name) else {
            // All its tasks had an end.
            output::note(format!("{name} has ended; `headroom ps -a` lists its tasks"));
            let has_failed =
                ends::failed(client, &listing::framework_name(name), id).await?.is_some();
            return Ok(if has_failed { exit::FAILURE } else { exit::OK });
        };
        tell(&job, &mut told, output)?;
        let waits = job.tasks.iter().any(|task| task.state == State::Waits);
        if explain_at.take_if(|at| waits && *at <= Instant::now()).is_some() {
            listing::explain(&job, client).await;
        }
        if let Some(code) = outcome(&job) {
            return Ok(code);
        }
        sleep(pause).await;
        pause = LAST_LOOK.min(pause * 2);
    }
}

/// The exit code, once it is known.
fn outcome(job: &Known) -> Option<u8> {
    if job.tasks.iter().any(|task| task.on_trial) {
        return None;
    }
    if let Some(failed) =
        job.tasks.iter().find(|task| task.state == State::Over(JobTaskEnd::Failed))
    {
        output::note(format!("{} has failed; `headroom logs {0}` has its output", failed.id));
        return Some(exit::FAILURE);
    }
    if job.is_up() && !job.undone.is_empty() {
        output::note(format!("{}, so {} runs as before the change", job.undone, job.name));
        output::note("`headroom ps --all --json` has the whole message of each end");
        return Some(exit::FAILURE);
    }
    job.is_up().then_some(exit::OK)
}

fn tell(job: &Known, told: &mut BTreeMap<String, State>, output: Output) -> Result<(), Failure> {
    for task in &job.tasks {
        let is_news = matches!(task.state, State::Has(TaskState::Running) | State::Over(_));
        if task.outdated || !is_news || told.insert(task.id.clone(), task.state) == Some(task.state)
        {
            continue;
        }
        let record = json!({
            "task_id": task.id, "state": task.state.word(), "hostname": task.hostname,
        });
        let place = match task.hostname.as_str() {
            "" => String::new(),
            hostname => format!(" on {hostname}"),
        };
        output.either(&record, || format!("{} {}{place}", task.id, task.state.word()))?;
    }
    Ok(())
}
