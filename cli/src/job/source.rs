//! Which Compose files a command reads, and with which variables.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use clap::Args;
use headroom_jobs::compose::{self, Project, Request};

use crate::failure::Failure;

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

/// Which files, and what of them.
#[derive(Debug, Default, Args)]
pub(super) struct SourceArgs {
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
    pub(super) spread: bool,
}

/// The name of the project in the current directory.
#[allow(dead_code)]
pub(crate) fn project_name() -> Result<String, Failure> {
    read(&SourceArgs::default()).map(|project| project.name)
}

pub(super) fn read(args: &SourceArgs) -> Result<Project, Failure> {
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
