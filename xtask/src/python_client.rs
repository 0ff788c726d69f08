//! Installs the Python client into the target directory, with the tools that check and package it.

use std::{path::PathBuf, process::Command};

use anyhow::Result;

use crate::{install, workspace};

const TOOLS: [&str; 3] = ["mypy==2.5.0", "ruff==0.17.8", "openapi-spec-validator==0.7.2"];
/// The cluster has no route to an index of packages.
const WHEELS: [&str; 6] = [
    "cloudpickle==3.1.2",
    "flit_core==3.12.0",
    "joblib==1.5.2",
    "numpy==2.3.5",
    "packaging==26.4",
    "uv==0.14.0",
];
/// Names a wheel to test in place of the sources.
pub(crate) const WHEEL: &str = "HEADROOM_TEST_WHEEL";
pub(crate) const SOURCES: &str = "integrations/python";

/// Returns the variable that tells tests where it is.
pub(crate) fn install() -> Result<(&'static str, PathBuf)> {
    let packages = [&TOOLS[..], &WHEELS].concat().join("\n");
    let dir = install::once(&workspace::target().join("python-client"), &packages, |dir| {
        let pip = install::venv(dir)?;
        install::step(pip(&["download", "--dest=wheels"]).args(WHEELS))?;
        install::step(pip(&["install"]).args(TOOLS).args(WHEELS))
    })?;
    let mut pip = Command::new(dir.join("venv/bin/pip"));
    pip.args(["install", "--no-index", "--find-links"]).arg(dir.join("wheels"));
    match std::env::var_os(WHEEL) {
        Some(wheel) => pip.arg("--force-reinstall").arg(wheel),
        None => pip.arg(workspace::root().join(SOURCES)),
    };
    install::step(&mut pip)?;
    Ok(("HEADROOM_PYTHON_CLIENT", dir))
}
