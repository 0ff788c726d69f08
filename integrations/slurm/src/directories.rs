//! The directories that a job needs on its node: its working directory, its submitter's home, and those of its files.

use crate::{
    spec::{Bytes, JobSpec},
    syntax::options::Options,
};
use headroom_client::directories::{self, Marker};
use headroom_server::isolation_hint::{follow_links, names_this_machine};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// What a job needs of its node, besides resources.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    pub(crate) directory: String,
    pub(crate) home: Option<String>,
    pub(crate) in_home: Option<InHome>,
    /// The directories of output files that are in neither.
    pub(crate) output_dirs: Vec<String>,
    /// The active environment of Python or Conda, if it is in neither, as in `/opt`.
    pub(crate) environment_dir: Option<String>,
    /// All directories of output files and active environments outside of the working directory.
    pub(crate) other_dirs: Vec<String>,
    /// This machine's name, if the script has its address, as the workers of Dask and Parsl do.
    pub(crate) calls_back_to: Option<String>,
}

/// What a job has in the home. The first two are outside of its working directory.
#[derive(Debug)]
pub(crate) enum InHome {
    /// The directory of an output file.
    Output(String),
    /// The active environment of Python or Conda.
    Environment(String),
    WorkingDirectory,
}

impl Needs {
    pub(crate) fn of(spec: &JobSpec, options: &Options) -> Self {
        let home = directories::home();
        let real_home = home.as_ref().and_then(|home| fs::canonicalize(home).ok());
        let is_in_home =
            |path: &Path| real_home.as_ref().is_some_and(|home| path.starts_with(home));
        let dir_of = |pattern: &str| {
            let file = Path::new(&spec.directory).join(pattern.replace("%u", &spec.summary.login));
            let file = follow_links(&file);
            let dir = file.ancestors().skip(1).find(|dir| dir.is_dir())?;
            let is_device = dir.starts_with("/dev") && !dir.starts_with("/dev/shm");
            let is_stream = pattern.starts_with("/dev/std") || pattern.starts_with("/dev/fd/");
            (!is_device && !is_stream).then(|| dir.to_owned())
        };
        let is_elsewhere = |dir: &PathBuf| !dir.starts_with(&spec.directory);
        let files = ["output", "error"].into_iter().filter_map(|name| options.get(name));
        let files = files.filter(|pattern| !pattern.is_empty());
        let mut dirs: Vec<_> = files.filter_map(dir_of).filter(is_elsewhere).collect();
        dirs.dedup();
        let environments = ["VIRTUAL_ENV", "CONDA_PREFIX"]
            .into_iter()
            // An image brings its own.
            .filter(|_| spec.image.is_empty())
            .filter_map(|name| fs::canonicalize(spec.environment.get(&Bytes::of(name))?.get()).ok())
            // The Python of a virtual environment is a link to another installation.
            .flat_map(|dir| {
                let python = fs::canonicalize(dir.join("bin/python")).ok();
                let base = python.and_then(|python| Some(python.parent()?.parent()?.to_owned()));
                [dir].into_iter().chain(base)
            })
            .filter(is_elsewhere);
        let (environment, site_environment): (Vec<_>, Vec<_>) =
            environments.partition(|dir| is_in_home(dir));
        let in_home = match (dirs.iter().find(|dir| is_in_home(dir)), environment.first()) {
            (Some(dir), _) => Some(InHome::Output(dir.display().to_string())),
            (None, Some(dir)) => Some(InHome::Environment(dir.display().to_string())),
            (None, None) => {
                is_in_home(Path::new(&spec.directory)).then_some(InHome::WorkingDirectory)
            }
        };
        let other_dirs = [&dirs[..], &environment, &site_environment].concat();
        dirs.retain(|dir| !is_in_home(dir));
        let calls_back = spec
            .script
            .iter()
            .chain(&spec.arguments)
            .map(Bytes::get)
            .any(|it| names_this_machine(&it.to_string_lossy()));
        let text = |path: PathBuf| path.into_os_string().into_string().ok();
        Self {
            directory: spec.directory.clone(),
            home,
            in_home,
            output_dirs: dirs.into_iter().filter_map(text).collect(),
            environment_dir: site_environment
                .into_iter()
                .find(|dir| !dir.starts_with("/usr"))
                .and_then(text),
            other_dirs: other_dirs.into_iter().filter_map(text).collect(),
            calls_back_to: nix::unistd::gethostname()
                .ok()
                .filter(|_| calls_back)
                .and_then(|it| it.into_string().ok()),
        }
    }

    /// In the working directory, the home if there is one, and the other directories, in this order.
    pub(crate) fn place_markers(&self) -> Vec<Marker> {
        let home = self.home.iter().map(|home| Marker::new(home, true));
        let others = self.output_dirs.iter().map(|dir| Marker::new(dir, false));
        let environment = self.environment_dir.iter().map(|dir| Marker::for_reading(dir));
        let first = [Marker::new(&self.directory, false)];
        first.into_iter().chain(home).chain(others).chain(environment).collect()
    }
}
