//! `headroom job run`: has the allocator start a project.

use clap::Args;
use headroom_framework::Framework;
use headroom_jobs::compose::Project;
use headroom_proto::v1::{FrameworkInfo, Job};
use serde_json::json;

use super::images::{self, Pull};
use super::listing::{self, Known};
use super::proposal::{self, Options, Proposal};
use super::{SourceArgs, build, changes, progress, stop};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{self, Output};
use crate::run::constraint::group;
use crate::run::plan::AWAY_DETACHED;
use crate::run::user::default_user;
use crate::{exit, span};

/// Run a Docker Compose file, or bring what runs of it up to date
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job run                    the compose.yaml of this directory
  headroom job run compose.yaml production.yaml
  headroom job status shop            what runs, and where
  headroom job stop shop

It returns when all services run and are healthy. They go on, and start again as the file says, until \
`headroom job stop`. Run it again after a change of the file or of an image: only services that changed are \
replaced. If a new version does not become healthy, the earlier one returns, and the exit code is 1.")]
pub(crate) struct StartArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Return without waiting for the services
    #[arg(short, long)]
    detach: bool,
    /// Build images again that the file builds
    #[arg(long)]
    build: bool,
    /// When to pull images [default: each service's pull_policy]
    #[arg(long, value_name = "POLICY")]
    pull: Option<Pull>,
    /// Run on this node, and use its volumes also if another node has or may have them too
    #[arg(long, value_name = "HOSTNAME")]
    node: Option<String>,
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
    let options = Options { spread: args.source.spread, node: args.node.as_deref(), adopts: true };
    let Proposal { mut job, known, misfits, agents, .. } =
        proposal::of(project, options, client).await?;
    misfits.into_iter().for_each(output::note);
    build::images(project, args.build)?;
    images::prepare(client, (project, args.pull), (&mut job, known.as_ref()), &agents).await?;
    let has_followers = project.services.iter().any(|service| {
        service.depends_on.iter().any(|it| it.restart) || service.joined_services().next().is_some()
    });
    match &known {
        Some(known) if has_followers => {
            job.again = changes::compare(client, project, &job, &known.framework_id).await?.1;
        }
        Some(_) => {}
        None => stop::wait_for_earlier_run(client, &job).await?,
    }
    let has_images = project.services.iter().any(|service| service.process.is_none());
    let info = FrameworkInfo {
        framework_id: known.map(|known| known.framework_id).unwrap_or_default(),
        name: listing::framework_name(&project.name),
        role: args.role.clone(),
        constraints: group(&[], has_images),
        ..info(client, job).await?
    };
    let framework_id = submit(client, info).await?;
    let record = json!({ "job": project.name, "framework_id": framework_id });
    if !args.detach {
        return progress::follow(project, &framework_id, client, output).await;
    }
    output.either(&record, || project.name.clone())?;
    Ok(exit::OK)
}

/// The framework of a job whose tasks the allocator starts.
async fn info(client: &Client, job: Job) -> Result<FrameworkInfo, Failure> {
    Ok(FrameworkInfo {
        user: default_user(client).await?,
        failover_timeout_ms: span::millis(AWAY_DETACHED),
        says_wants: true,
        gpu_resources: true,
        detached: true,
        job: Some(job),
        ..FrameworkInfo::default()
    })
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
        ..info(client, Job { again, starts_at_once: true, ..Job::default() }).await?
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
