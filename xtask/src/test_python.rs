//! `cargo xtask test python`, `images` and `pytorch`: Python projects on the reference cluster.

use crate::{ignored_tests, install, workspace};
use anyhow::Result;
use std::{path::PathBuf, process::Command};

pub(crate) const WORD: &str = "python";
pub(crate) const IMAGES_WORD: &str = "images";
pub(crate) const PYTORCH_WORD: &str = "pytorch";

const MODULE: &str = "lent_servers";
const TOOLS: [&str; 3] = ["mypy==2.5.0", "ruff==0.17.8", "openapi-spec-validator==0.7.2"];
/// The cluster has no route to an index of packages.
const WHEELS: [&str; 4] = ["cloudpickle==3.1.2", "flit_core==3.12.0", "numpy==2.3.5", "uv==0.14.0"];
/// Names a wheel to test in place of the sources.
pub(crate) const WHEEL: &str = "HEADROOM_TEST_WHEEL";
pub(crate) const CLIENT: &str = "integrations/python";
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
const IMAGE_SCRIPT: &str = include_str!("../../tests/images/python_image.sh");

type Variable = (&'static str, PathBuf);

pub(crate) fn run() -> Result<()> {
    let client = install_client()?;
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

pub(crate) fn run_images() -> Result<()> {
    let other = install::conda_package("other-python", "python=3.13")?;
    let variables = [install_client()?, make_image()?, ("HEADROOM_OTHER_PYTHON", other)];
    ignored_tests::run(MODULE, "images::", 1, &variables)?;
    ignored_tests::run("docs", "python_", 1, &variables)
}

pub(crate) fn run_pytorch() -> Result<()> {
    let prefix = install::conda_package(PYTORCH_WORD, "pytorch-cpu=2.14.1")?;
    ignored_tests::run(MODULE, "pytorch_", 1, &[("HEADROOM_PYTORCH", prefix)])
}

pub(crate) fn install_client() -> Result<Variable> {
    let packages = [&TOOLS[..], &WHEELS].concat().join("\n");
    let dir = install::once(&workspace::target().join("python-client"), &packages, |dir| {
        let pip = install::venv(dir)?;
        install::step(pip(&["download", "--dest=wheels"]).args(WHEELS))?;
        install::step(pip(&["install"]).args(TOOLS))
    })?;
    let mut pip = Command::new(dir.join("venv/bin/pip"));
    pip.args(["install", "--no-index", "--find-links"]).arg(dir.join("wheels"));
    match std::env::var_os(WHEEL) {
        Some(wheel) => pip.arg("--force-reinstall").arg(wheel),
        None => pip.arg(workspace::root().join(CLIENT)),
    };
    install::step(&mut pip)?;
    Ok(("HEADROOM_PYTHON_CLIENT", dir))
}

pub(crate) fn make_image() -> Result<Variable> {
    let dir = install::once(&workspace::target().join("python-image"), "bookworm", |dir| {
        install::step(Command::new("bash").args(["-c", IMAGE_SCRIPT]).current_dir(dir))
    })?;
    Ok(("HEADROOM_PYTHON_IMAGE", dir))
}
