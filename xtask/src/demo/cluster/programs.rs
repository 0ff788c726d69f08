//! The programs that the demo needs: built, installed from PyPI, or named if they are missing.

use super::super::build;
use crate::{install, suites::java::Spark, tools, workspace};
use anyhow::bail;
use headroom_test_support::Tool;
use nix::unistd::geteuid;
use std::path::PathBuf;

/// MPICH as a Python package, and its Python interface.
const MPI: &str = "mpich==5.0.2\nmpi4py==4.1.2\n";

pub(super) struct Programs {
    pub(super) headroom: PathBuf,
    pub(super) spark: Spark,
    /// A Python with MPI.
    pub(super) mpi_python: PathBuf,
    /// Without it, Python's own web server does.
    pub(super) nginx: Option<PathBuf>,
}

impl Programs {
    /// Takes minutes the first time.
    pub(super) fn prepare() -> anyhow::Result<Self> {
        check()?;
        let nginx = workspace::find_program("nginx");
        if nginx.is_none() {
            eprintln!(
                "nginx is not installed (Debian: nginx-light); Python's web server takes its place"
            );
        }
        let headroom = build(&crate::demo::PROGRAMS)?;
        eprintln!("installing Spark (320 MB) and building libmesos.so, the first time");
        let spark = Spark::install()?;
        let mpi = install::once(&workspace::target().join("mpi"), MPI, |dir| {
            install::step(install::venv(dir)?(&["install"]).args(MPI.lines()))
        })?;
        Ok(Self { headroom, spark, mpi_python: mpi.join("venv/bin/python"), nginx })
    }
}

/// Names all that is missing at once.
fn check() -> anyhow::Result<()> {
    if !geteuid().is_root() {
        bail!(
            "only root's agents can lend; run it as root: sudo -E env PATH=\"$PATH\" cargo xtask demo cluster"
        );
    }
    tools::require(&[Tool::CCompiler, Tool::Java, Tool::PythonVenv])
}
