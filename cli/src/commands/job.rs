//! `headroom job`: submits jobs, attaches to them, and shows or changes them. Most commands are for Compose projects too.

mod advice;
pub(crate) mod attach;
mod build;
pub(crate) mod change;
mod changes;
mod data;
pub(crate) mod fetch;
pub(crate) mod fetched;
mod history;
mod images;
mod inventory;
mod list;
pub(crate) mod listing;
pub(crate) mod logs;
mod lookup;
mod node_docker;
mod overwriting;
mod past_runs;
mod plan;
pub(crate) mod print;
mod progress;
mod proposal;
pub(crate) mod results;
mod retry;
pub(crate) mod revoked;
pub(crate) mod row;
pub(crate) mod service;
pub(crate) mod source;
mod start;
mod status;
pub(crate) mod stop;
pub(crate) mod submit;
pub(crate) mod summary;
pub(crate) mod time_use;
mod update;

use clap::{Args, Subcommand};
use headroom_client::Allocators;
use headroom_compose::file::Project;

use self::change::PauseKind;
use self::source::{SourceArgs, read};
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::render::output::{self, Output};

/// Manage jobs, and run Docker Compose projects
#[derive(Debug, Args)]
pub(crate) struct JobArgs {
    #[command(subcommand)]
    command: JobCommand,
}

#[derive(Debug, Subcommand)]
enum JobCommand {
    #[command(visible_alias = "up")]
    Run(start::StartArgs),
    Plan(PlanArgs),
    List(list::ListArgs),
    Status(status::StatusArgs),
    Logs(logs::LogsArgs),
    Fetch(fetch::FetchArgs),
    History(history::HistoryArgs),
    Advise(advice::AdviseArgs),
    #[command(visible_alias = "retry")]
    Restart(retry::RestartArgs),
    /// Pause a job: it starts no further tasks, and running tasks continue
    Pause(change::PauseArgs),
    /// Pause a job so that only an operator can resume it
    Hold(change::PauseArgs),
    /// Resume a paused or held job
    #[command(visible_alias = "release")]
    Resume(change::PauseArgs),
    Update(update::UpdateArgs),
    #[command(visible_alias = "down")]
    Stop(stop::StopArgs),
    Cancel(change::CancelArgs),
    #[command(visible_alias = "rm")]
    Delete(change::DeleteArgs),
}

/// Show what a Docker Compose file would start or change, and which keys are ignored
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job plan                                   the compose.yaml of this directory
  headroom job plan compose.yaml production.yaml
  headroom job plan --profile debug --strict")]
struct PlanArgs {
    #[command(flatten)]
    source: SourceArgs,
}

pub(crate) async fn job(
    args: &JobArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    if let JobCommand::Plan(args) = &args.command {
        return show_plan(&args.source, address, output).await.map(|()| exit::OK);
    }
    // Before a wrong file is blamed on a missing allocator.
    let project = match &args.command {
        JobCommand::Run(args) => Some(read(&args.source).inspect(plan::warn)?),
        _ => None,
    };
    let client = crate::retry::connect_to_leader(address, output).await?;
    match (&args.command, project) {
        (JobCommand::Run(args), Some(project)) => {
            return start::run(args, &project, &client, output).await;
        }
        (JobCommand::List(args), _) => list::list(args, &client, output).await?,
        (JobCommand::Fetch(args), _) => fetch::fetch(args, &client, output).await?,
        (JobCommand::Pause(args), _) => {
            change::pause(args, PauseKind::Pause, &client, output).await?
        }
        (JobCommand::Hold(args), _) => {
            change::pause(args, PauseKind::Hold, &client, output).await?
        }
        (JobCommand::Update(args), _) => update::update(args, &client, output).await?,
        (JobCommand::Resume(args), _) => {
            change::pause(args, PauseKind::Resume, &client, output).await?
        }
        (JobCommand::Status(args), _) => status::status(args, &client, output).await?,
        (JobCommand::Logs(args), _) => logs::logs(args, &client, output).await?,
        (JobCommand::History(args), _) => history::history(args, &client, output).await?,
        (JobCommand::Advise(args), _) => advice::advise(args, &client, output).await?,
        (JobCommand::Restart(args), _) => retry::restart(args, &client, output).await?,
        (JobCommand::Stop(args), _) => stop::stop(args, &client, output).await?,
        (JobCommand::Cancel(args), _) => change::cancel(args, &client, output).await?,
        (JobCommand::Delete(args), _) => change::delete(args, &client, output).await?,
        (JobCommand::Plan(_) | JobCommand::Run(_), _) => {}
    }
    Ok(exit::OK)
}

/// A file can be read without a cluster, so what a cluster says about it is only added.
async fn show_plan(args: &SourceArgs, address: &Allocators, output: Output) -> Result<(), Failure> {
    #[derive(serde::Serialize)]
    struct Plan<'a> {
        #[serde(flatten)]
        project: &'a Project,
        changes: Option<&'a changes::Changes>,
    }
    let project = &read(args)?;
    let changes = match Client::connect(address).await {
        Ok(client) => changes::of(project, args.spread, &client)
            .await
            .inspect_err(|failure| output::note(failure))
            .ok(),
        Err(_) => None,
    };
    output.either(&Plan { project, changes: changes.as_ref() }, || {
        let parts = [plan::print(project, output)]
            .into_iter()
            .chain(changes.iter().map(changes::Changes::print));
        parts.collect::<Vec<_>>().join("\n\n")
    })
}

#[cfg(test)]
mod tests {
    use headroom_compose::file::{self, Project};

    pub(super) fn project(text: &str) -> Project {
        file::read_text("/shop".as_ref(), text).expect("a project")
    }
}
