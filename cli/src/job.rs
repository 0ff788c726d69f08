//! `headroom job`: what somebody wants to run until they say otherwise, above all Docker Compose files.

mod advice;
mod build;
pub(crate) mod change;
mod changes;
mod container;
pub(crate) mod ends;
mod history;
pub(crate) mod listing;
pub(crate) mod past;
mod plan;
mod process;
mod proposal;
mod spreading;
pub(crate) mod start;
mod tasks;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use clap::{Args, Subcommand};
use headroom_framework::Allocators;
use headroom_jobs::compose::{self, Project, Request};

use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::output::{self, Output};

/// The names that Docker Compose looks for. The first one wins.
const FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
/// One of these changes what the found file says.
const OVERRIDES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yaml",
    "docker-compose.override.yml",
];

/// Run Docker Compose files, and see what runs until somebody ends it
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
    /// List jobs: Compose projects, and tasks of `headroom run --restart`
    #[command(alias = "ls")]
    List,
    Status(listing::StatusArgs),
    Logs(change::LogsArgs),
    History(history::HistoryArgs),
    Advise(advice::AdviseArgs),
    Restart(change::RestartArgs),
    #[command(visible_alias = "down")]
    Stop(change::StopArgs),
}

/// Show what a Docker Compose file would start or change, and what of it Headroom does not read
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

/// Which files, and what of them.
#[derive(Debug, Args)]
struct SourceArgs {
    /// The file, or `-` for standard input; later ones change what earlier ones say [default: compose.yaml
    /// or docker-compose.yml]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The file, spelt as for Docker Compose
    #[arg(short = 'f', long = "file", value_name = "FILE", conflicts_with = "files")]
    named: Vec<PathBuf>,
    /// Include the services of this profile; `*` includes all
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Refuse files with keys that Headroom does not read
    #[arg(long)]
    strict: bool,
    /// Let the services run on several nodes [default: one node, if one is large enough]
    #[arg(long)]
    spread: bool,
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
        JobCommand::Run(args) => Some(read(&args.source)?),
        _ => None,
    };
    let client = Client::connect(address).await?;
    match (&args.command, project) {
        (JobCommand::Run(args), Some(project)) => {
            return start::run(args, &project, &client, output).await;
        }
        (JobCommand::List, _) => listing::list(&client, output).await?,
        (JobCommand::Status(args), _) => listing::status(args, &client, output).await?,
        (JobCommand::Logs(args), _) => change::logs(args, &client, output).await?,
        (JobCommand::History(args), _) => history::history(args, &client, output).await?,
        (JobCommand::Advise(args), _) => advice::advise(args, &client, output).await?,
        (JobCommand::Restart(args), _) => change::restart(args, &client, output).await?,
        (JobCommand::Stop(args), _) => change::stop(args, &client, output).await?,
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

fn read(args: &SourceArgs) -> Result<Project, Failure> {
    let files = match (&args.files[..], &args.named[..]) {
        ([], []) => find()?,
        ([], named) => named.to_vec(),
        (files, _) => files.to_vec(),
    };
    let directory = env::current_dir()
        .map_err(|source| Failure::Io { action: "cannot find this directory", source })?;
    // Variables that are no text cannot stand in a file either.
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let request = Request {
        files: &files,
        directory: &directory,
        profiles: &args.profiles,
        environment: &variables.collect::<BTreeMap<_, _>>(),
        strict: args.strict,
        read: &|path| match path.to_str() {
            Some("-") => io::read_to_string(io::stdin()),
            _ => fs::read_to_string(path),
        },
    };
    compose::read(&request)
        .map_err(|error| Failure::Call { action: "cannot read that", message: error.to_string() })
}

/// The files of this directory.
fn find() -> Result<Vec<PathBuf>, Failure> {
    let first = |names: &[&str]| names.iter().map(PathBuf::from).find(|name| Path::exists(name));
    let file = first(&FILES).ok_or_else(|| Failure::NotFound {
        kind: "file",
        name: FILES[0].to_owned(),
        next: "go to the directory of your Compose file, or name the file with -f".into(),
    })?;
    Ok([file].into_iter().chain(first(&OVERRIDES)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a `compose.yaml` in the directory `/shop` says.
    pub(super) fn project(text: &str) -> Project {
        let read_file = |path: &Path| match path.to_str() {
            Some("compose.yaml") => Ok(text.to_owned()),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let request = Request {
            files: &["compose.yaml".into()],
            directory: Path::new("/shop"),
            profiles: &[],
            environment: &BTreeMap::new(),
            strict: false,
            read: &read_file,
        };
        compose::read(&request).expect("a project")
    }
}
