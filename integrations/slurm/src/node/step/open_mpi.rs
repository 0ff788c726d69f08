//! Notices an Open MPI program that `srun` has started. It finds no PMIx server, so each task takes itself for rank 0 of
//! 1, and the result is wrong without any error.
//!
//! On request, Open MPI's rank 0 writes its settings to a file, under a heading that has the number of ranks. Under an
//! `mpirun` in the task, that number is the right one.

use crate::{environment::Environment, node::job_dir::JobDir, syntax::options::Options};
use std::{env, fs, path::PathBuf, process};

const SELECTION_VARIABLE: &str = "OMPI_MCA_mpi_show_mca_params";
const FILE_VARIABLE: &str = "OMPI_MCA_mpi_show_mca_params_file";
const ALONE: &str = "(out of a total of 1)";
pub(super) const MESSAGE: &str = "srun: error: the tasks use Open MPI and have not met, because Headroom serves no PMIx: \
    each is rank 0 of 1. Start them with mpirun, or add --mpi=none if they are meant to run alone";

pub(super) struct Singletons {
    file: PathBuf,
}

impl Singletons {
    /// `None`: the tasks are meant to run alone, or the user wants that file.
    pub(super) fn watch(dir: &JobDir, options: &Options, tasks: u32) -> Option<Self> {
        let kind = options.get("mpi").unwrap_or_default();
        let file = dir.0.join(format!("open-mpi-{}", process::id()));
        let is_wanted = tasks > 1 && kind != "none" && env::var_os(SELECTION_VARIABLE).is_none();
        if is_wanted { Some(Self { file }) } else { None }
    }

    pub(super) fn prepare(&self, environment: &mut Environment) {
        environment.insert(SELECTION_VARIABLE.into(), "api".into());
        environment.insert(FILE_VARIABLE.into(), self.file.clone().into());
    }

    pub(super) fn has_found_one(&self) -> bool {
        fs::read_to_string(&self.file).is_ok_and(|text| text.contains(ALONE))
    }
}

impl Drop for Singletons {
    fn drop(&mut self) {
        // Most programs write none.
        let _ = fs::remove_file(&self.file);
    }
}
