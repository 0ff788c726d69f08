//! `cargo xtask test ml`: trains models and runs an MPI program on gangs (`tests/tests/product/ml.rs`), with
//! the libraries as PyPI has them.

use std::{env, path::PathBuf};

use anyhow::Result;

use crate::{ignored_tests, install, workspace};

/// If this variable is 1, PyTorch is installed too: 3 GB to fetch.
const TORCH: &str = "HEADROOM_ML_TORCH";
const PACKAGES: &[&str] = &[
    "lightgbm==4.7.0",
    "xgboost-cpu==3.2.0",
    "mpich==5.0.2",
    "mpi4py==4.1.2",
    "numpy==2.4.6",
    "scipy==1.17.1",
];
const TORCH_PACKAGE: &str = "torch==2.15.0";

/// Says where the libraries are.
const LIBRARIES: &str = "HEADROOM_ML";

pub(super) fn run() -> Result<()> {
    ignored_tests::run("ml", "", 2, &[install_libraries()?])
}

/// Returns the variable that leads tests to them.
pub(super) fn install_libraries() -> Result<(&'static str, PathBuf)> {
    let torch = env::var(TORCH).is_ok_and(|value| value == "1").then_some(TORCH_PACKAGE);
    let packages = [PACKAGES, torch.as_slice()].concat();
    let dir = workspace::target().join("ml");
    let installed = install::once(&dir, &packages.join("\n"), |dir| {
        install::step(install::venv(dir)?(&["install"]).args(&packages))
    })?;
    Ok((LIBRARIES, installed))
}
