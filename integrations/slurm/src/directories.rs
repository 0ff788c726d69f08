//! The directories that a job needs on its node: its working directory, its submitter's home, and those of its files.

use crate::spec::{Bytes, JobSpec};
use headroom_client::directories::{self, Marker};
use headroom_server::isolation_hint::names_this_machine;
use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// What a job needs of its node, besides resources.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    pub(crate) directory: String,
    pub(crate) home: Option<String>,
    /// Its working directory, its Python environment or one of its files is in the home.
    pub(crate) depends_on_home: bool,
    /// The directories of output files that are in neither.
    pub(crate) output_dirs: Vec<String>,
    /// This machine's name, if the script has its address, as the workers of Dask and Parsl do.
    pub(crate) calls_back_to: Option<String>,
}

impl Needs {
    pub(crate) fn of(spec: &JobSpec) -> Self {
        let home = directories::home();
        let real_home = home.as_ref().and_then(|home| fs::canonicalize(home).ok());
        let is_in_home =
            |path: &Path| real_home.as_ref().is_some_and(|home| path.starts_with(home));
        let dir_of = |pattern: &String| {
            let file = Path::new(&spec.directory).join(pattern.replace("%u", &spec.summary.login));
            file.ancestors().skip(1).find_map(|dir| dir.canonicalize().ok())
        };
        let files = [&spec.stdout, &spec.stderr]
            .into_iter()
            .filter(|it| !it.is_empty() && !it.starts_with("/dev/"));
        let mut dirs: Vec<_> = files.filter_map(dir_of).collect();
        dirs.dedup();
        let environments = ["VIRTUAL_ENV", "CONDA_PREFIX"]
            .into_iter()
            .filter_map(|name| fs::canonicalize(env::var_os(name)?).ok());
        let depends_on_home = environments
            .chain(dirs.clone())
            .chain([spec.directory.clone().into()])
            .any(|it| is_in_home(&it));
        dirs.retain(|dir| !is_in_home(dir) && !dir.starts_with(&spec.directory));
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
            depends_on_home,
            output_dirs: dirs.into_iter().filter_map(text).collect(),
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
        [Marker::new(&self.directory, false)].into_iter().chain(home).chain(others).collect()
    }
}
