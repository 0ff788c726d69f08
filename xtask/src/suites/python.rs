//! `cargo xtask test python`, `images` and `pytorch`: Python projects on the reference cluster.

use crate::{ignored_tests, install, python_client, workspace};
use anyhow::Result;
use std::{path::PathBuf, process::Command};

const MODULE: &str = "lent_servers";
/// All Python that is linted and type-checked.
const SOURCES: [&str; 8] = [
    "integrations/python/headroom_cluster",
    "benches/python",
    "examples/checkpoints",
    "examples/pytorch",
    "tests/images",
    "tests/python",
    "tests/slurm/clients",
    "tests/upgrade",
];
const IMAGE_SCRIPT: &str = include_str!("../../../tests/images/python_image.sh");

type Variable = (&'static str, PathBuf);

pub(super) fn run() -> Result<()> {
    let client = python_client::install()?;
    let tool = |name: &str| {
        let mut command = Command::new(client.1.join("venv/bin").join(name));
        command.current_dir(workspace::root());
        command
    };
    install::step(tool("ruff").args(["check", "--no-cache"]).args(SOURCES))?;
    let mypy = |arguments: &[&str]| {
        let flags =
            ["--strict", "--ignore-missing-imports", "--no-site-packages", "--cache-dir=/dev/null"];
        install::step(tool("mypy").args(flags).args(arguments))
    };
    mypy(&SOURCES)?;
    // This fails if the client uses something that only Unix has, or a newer Python.
    mypy(&["--platform=win32", "--python-version=3.10", SOURCES[0]])?;
    ignored_tests::run(MODULE, "python_client::", 1, &[client])
}

pub(super) fn run_images() -> Result<()> {
    let other = install::conda_package("other-python", "python=3.13")?;
    let variables = [python_client::install()?, make_image()?, ("HEADROOM_OTHER_PYTHON", other)];
    ignored_tests::run(MODULE, "images::", 1, &variables)?;
    ignored_tests::run("docs", "python_", 1, &variables)
}

pub(super) fn run_pytorch() -> Result<()> {
    ignored_tests::run(MODULE, "pytorch_", 1, &[install_pytorch()?])
}

pub(super) fn install_pytorch() -> Result<Variable> {
    Ok(("HEADROOM_PYTORCH", install::conda_package("pytorch", "pytorch-cpu=2.14.1")?))
}

pub(crate) fn make_image() -> Result<Variable> {
    let dir = install::once(&workspace::target().join("python-image"), "bookworm", |dir| {
        install::step(Command::new("bash").args(["-c", IMAGE_SCRIPT]).current_dir(dir))
    })?;
    Ok(("HEADROOM_PYTHON_IMAGE", dir))
}
