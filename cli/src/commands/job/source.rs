//! Which Compose files a command reads, and with which variables.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

use clap::Args;
use headroom_compose::file::{self, Problem, Project, Request};

use crate::failure::Failure;

/// Which files, and what of them.
#[derive(Debug, Default, Args)]
pub(super) struct SourceArgs {
    /// Compose files (`-` is standard input; later ones override earlier ones), and services to select with their
    /// dependencies [default: all services of COMPOSE_FILE, or of compose.yaml]
    #[arg(value_name = "FILE|SERVICE")]
    files: Vec<PathBuf>,
    /// Compose file, as with `docker compose -f`
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    named: Vec<PathBuf>,
    /// The project's name [default: COMPOSE_PROJECT_NAME, the file's `name`, or its directory]
    #[arg(short = 'p', long, value_name = "NAME")]
    project_name: Option<String>,
    /// Read variables from this file instead of .env
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    /// Include the services of this profile; `*` includes all [default: COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Fail on keys that Headroom would ignore
    #[arg(long)]
    strict: bool,
    /// Let the services run on several nodes [default: one node, if one is large enough]
    #[arg(long)]
    pub(super) spread: bool,
}

/// The name of the project in the current directory.
pub(crate) fn project_name() -> Result<String, Failure> {
    with_request(&SourceArgs::default(), file::name)
}

pub(super) fn read(args: &SourceArgs) -> Result<Project, Failure> {
    let mut project = with_request(args, file::read)?;
    if project.written_name.is_none() {
        // Earlier releases followed a symbolic link to the project's directory.
        let resolved = env::current_dir().ok().filter(|resolved| *resolved != project.directory);
        let name = |directory: PathBuf| {
            let name =
                |request: &Request<'_>| file::name(&Request { directory: &directory, ..*request });
            with_request(args, name).ok()
        };
        let is_pipe =
            args.files.iter().chain(&args.named).any(|file| is_file(file) && !file.is_file());
        project.written_name =
            resolved.filter(|_| !is_pipe).and_then(name).filter(|name| *name != project.name);
    }
    Ok(project)
}

fn with_request<T>(
    args: &SourceArgs,
    read: impl Fn(&Request<'_>) -> Result<T, file::Error>,
) -> Result<T, Failure> {
    let (files, services) = files_and_services(args)?;
    // Variables that are no text cannot stand in a file either.
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let request = Request {
        files: &files,
        directory: &directory()?,
        name: args.project_name.as_deref(),
        env_files: &args.env_files,
        profiles: &args.profiles,
        services: &services,
        environment: &variables.collect::<BTreeMap<_, _>>(),
        strict: args.strict,
        read: &|path| match path.to_str() {
            Some("-") => io::read_to_string(io::stdin()),
            _ => fs::read_to_string(path),
        },
    };
    read(&request).map_err(|error| match error.fault {
        Problem::NoFile => Failure::NotFound {
            kind: "file",
            name: error.file,
            next: "go to the directory of your Compose file, or name the file with -f".into(),
        },
        _ => Failure::Call { action: "cannot use the Compose file", message: error.to_string() },
    })
}

/// With `-f`, all other arguments are services.
fn files_and_services(args: &SourceArgs) -> Result<(Vec<PathBuf>, Vec<String>), Failure> {
    let is_named = !args.named.is_empty();
    let (files, services): (Vec<_>, Vec<_>) = args
        .files
        .iter()
        .cloned()
        .partition(|word| if is_named { has_file_syntax(word) } else { is_file(word) });
    if let Some(file) = files.first().filter(|_| is_named) {
        let file = file.display();
        return Err(Failure::Usage(format!("name all files with -f, or none: write -f {file}")));
    }
    let services = services.iter().map(|name| name.display().to_string()).collect();
    Ok(([args.named.clone(), files].concat(), services))
}

/// A service often has a directory of its own name.
fn is_file(word: &Path) -> bool {
    has_file_syntax(word) || (word.exists() && !word.is_dir())
}

fn has_file_syntax(word: &Path) -> bool {
    let word = word.to_string_lossy();
    word == "-"
        || word.contains('/')
        || [".yaml", ".yml", ".json"].iter().any(|it| word.ends_with(it))
}

/// The current directory as the shell names it. Through a symbolic link `shop`, the project is `shop`.
fn directory() -> Result<PathBuf, Failure> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let is_current = |path: &PathBuf| {
        let is_plain = path.is_absolute() && path.components().all(|it| it != Component::ParentDir);
        is_plain && identity(path).is_some_and(|it| Some(it) == identity(Path::new(".")))
    };
    let shell = env::var_os("PWD").map(PathBuf::from).filter(is_current);
    shell
        .map_or_else(env::current_dir, Ok)
        .map_err(|source| Failure::Io { action: "cannot find this directory", source })
}
