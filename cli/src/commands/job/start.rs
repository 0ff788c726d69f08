//! `headroom job run`: has the allocator start a project.

use clap::Args;
use headroom_compose::file::Project;
use headroom_proto::v1::{FrameworkInfo, SubmitJobRequest};
use serde_json::json;

use super::images::{self, Pull};
use super::listing::{self, Known};
use super::proposal::{self, Options, Proposal};
use super::submit::submit;
use super::{SourceArgs, build, changes, progress, stop};
use crate::client::Client;
use crate::constraint::group;
use crate::failure::Failure;
use crate::render::output::{self, Output};
use crate::user::{current_user, default_user};
use crate::{exit, job_client};

/// Start or update a Docker Compose project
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
    /// Rebuild the images that the file builds
    #[arg(long)]
    build: bool,
    /// When to pull images [default: each service's pull_policy]
    #[arg(long, value_name = "POLICY")]
    pull: Option<Pull>,
    /// Run on this node and use its volumes, even if another node may have them too
    #[arg(long, value_name = "HOSTNAME")]
    node: Option<String>,
    /// Update the project even if another user runs it, and become its owner
    #[arg(long)]
    take_over: bool,
    /// Role that the resources are allocated to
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
    if let Some(known) = &known {
        check_owner(client, known, args.take_over).await?;
    }
    misfits.into_iter().for_each(output::note);
    build::images(project, args.build)?;
    images::prepare(client, (project, args.pull), (&mut job, known.as_ref()), &agents).await?;
    match &known {
        Some(known) if has_followers(project) => {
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
        user: default_user(client).await?,
        job: Some(job),
        login: current_user(),
        ..FrameworkInfo::default()
    };
    let request = SubmitJobRequest { specification: Some(info), ..SubmitJobRequest::default() };
    let job = submit(client, request, output).await?;
    let record =
        json!({ "job": project.name, "number": job.number, "framework_id": job.framework_id });
    if !args.detach {
        return progress::follow(project, &job, client, output).await;
    }
    output.either(&record, || project.name.clone())?;
    Ok(exit::OK)
}

/// Whether a service is replaced when another one is.
fn has_followers(project: &Project) -> bool {
    project.services.iter().any(|service| {
        service.depends_on.iter().any(|it| it.restart) || service.joined_services().next().is_some()
    })
}

/// Another user's project is updated only on request.
async fn check_owner(client: &Client, known: &Known, takes_over: bool) -> Result<(), Failure> {
    let own = job_client::find(client, &known.name, None).await?;
    if takes_over || own.is_some_and(|own| own.job.framework_id == known.framework_id) {
        return Ok(());
    }
    let owner =
        job_client::get(client, job_client::of_framework(&known.framework_id)).await?.job.owner;
    let message = format!(
        "{owner} runs a project named {}; choose another name with -p, or update theirs with --take-over",
        known.name
    );
    Err(Failure::Call { action: "cannot run it", message })
}
