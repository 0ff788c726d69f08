//! The programs that the demo needs: built, installed from PyPI, or named if they are missing.

use super::super::build;
use crate::{install, suites::java::Spark, workspace};
use anyhow::bail;
use nix::unistd::geteuid;
use std::{path::PathBuf, process::Command};

/// Programs, with the Debian packages that bring them.
const NEEDED: [(&str, &str); 3] =
    [("cc", "gcc libc6-dev"), ("java", "openjdk-17-jre-headless"), ("python3", "python3-venv")];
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
    let has_venv = || {
        let output = Command::new("python3").args(["-c", "import ensurepip, venv"]).output();
        output.is_ok_and(|output| output.status.success())
    };
    let is_missing =
        |name: &str| workspace::find_program(name).is_none() || (name == "python3" && !has_venv());
    let missing: Vec<_> = NEEDED
        .into_iter()
        .filter(|(name, _)| is_missing(name))
        .map(|(_, package)| package)
        .collect();
    if !missing.is_empty() {
        bail!("programs are missing; on Debian: apt-get install -y {}", missing.join(" "));
    }
    Ok(())
}
