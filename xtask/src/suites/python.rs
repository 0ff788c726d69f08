//! `cargo xtask test python`, `images` and `pytorch`: Python projects on the reference cluster.

use super::slurm::SCIKIT_LEARN;
use crate::{ignored_tests, install, python_client, workspace};
use anyhow::Result;
use std::{path::PathBuf, process::Command};

const MODULE: &str = "lent_servers";
/// All Python that is linted and type-checked.
const SOURCES: [&str; 9] = [
    "integrations/python/headroom_cluster",
    "agent/runtime/src/supervisor/watch/build_environment.py",
    "benches/python",
    "examples/checkpoints",
    "examples/pytorch",
    "tests/images",
    "tests/python",
    "tests/security",
    "tests/slurm/clients",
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
    ignored_tests::run(MODULE, "python_client::", 3, &[client])
}

pub(super) fn run_images() -> Result<()> {
    let other = install::conda_package("other-python", "python=3.13")?;
    let variables = [python_client::install()?, make_image()?, ("HEADROOM_OTHER_PYTHON", other)];
    ignored_tests::run(MODULE, "images::", 1, &variables)?;
    ignored_tests::run("docs", "python_", 1, &variables)
}

/// `tests/tests/product/lent_servers/notebook.rs`.
pub(super) fn run_notebook() -> Result<()> {
    let client = python_client::install()?;
    let on_nodes = [SCIKIT_LEARN, "jupyterlab==4.*", "uv==0.14.0"];
    let on_laptop = [SCIKIT_LEARN, "distributed==2026.11.0", "playwright==1.*"];
    let versions = [on_nodes, on_laptop].concat().join("\n");
    let dir = install::once(&workspace::target().join("notebook"), &versions, |dir| {
        let pip = install::venv(dir)?;
        install::step(pip(&["download", "--dest=wheels"]).args(on_nodes))?;
        install::step(pip(&["install"]).args(on_laptop))
    })?;
    let mut pip = Command::new(dir.join("venv/bin/pip"));
    install::step(pip.arg("install").arg(workspace::root().join(python_client::SOURCES)))?;
    let tests = install::debian_packages("cpython-tests", &["libpython3.11-testsuite"])?;
    let variables = [client, ("HEADROOM_NOTEBOOK", dir), ("HEADROOM_CPYTHON_TESTS", tests)];
    ignored_tests::run(MODULE, "notebook::", 1, &variables)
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
