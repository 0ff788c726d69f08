//! `cargo xtask test mesos`: runs frameworks with Mesos' published client libraries against
//! Headroom.
//!
//! Installs exact versions of the libraries into the target directory, and runs
//! `tests/tests/product/mesos_clients.rs`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use crate::{
    ignored_tests,
    install::{self, step},
    workspace,
};

/// Says where the libraries are.
const CLIENTS: &str = "HEADROOM_MESOS_CLIENTS";
/// Says how many leading allocators are killed.
pub(crate) const HA_KILLS: &str = "HEADROOM_HA_KILLS";
/// The tests with jobs that must survive dead leaders.
const JOBS: &str = "ha_jobs";
const HTTP_PARSER: &str = "http-parser==0.9.0";
const BUILD_TOOLS: [&str; 3] = ["cython==3.1.4", "setuptools==80.9.0", "wheel==0.45.1"];
const PYTHON_CLIENTS: [&str; 3] = ["pymesos==0.3.15", "avmesos==0.4.2", "toil==9.6.0"];
const NODE_CLIENT: &str = "mesos-framework@0.5.3";
/// mesos-go has no go.mod. Its examples need a client_golang before 1.0.
const GO_MODULES: &str = "\
module clients
go 1.19
require github.com/mesos/mesos-go v0.0.11
require github.com/prometheus/client_golang v0.9.4
require github.com/gogo/protobuf v1.3.2
require github.com/pborman/uuid v1.2.1
require github.com/pquerna/ffjson v0.0.0-20190930134022-aa0246cd15f7
";
const GO_PROGRAMS: [&str; 2] = ["example-scheduler", "example-executor"];

pub(super) fn run() -> Result<()> {
    let variables = [install_clients()?];
    for name in ["mesos_clients", JOBS] {
        ignored_tests::run(name, "", 2, &variables)?;
    }
    Ok(())
}

/// Kills leading allocators while a framework with pymesos works.
pub(super) fn run_jobs(kills: &str) -> Result<()> {
    ignored_tests::run(JOBS, "", 1, &[install_clients()?, (HA_KILLS, kills.into())])
}

/// Installs the libraries, unless the same versions are installed. Returns the variable that leads tests to them.
pub(super) fn install_clients() -> Result<(&'static str, PathBuf)> {
    let clients = workspace::target().join("mesos-clients");
    let versions = [&BUILD_TOOLS[..], &[HTTP_PARSER], &PYTHON_CLIENTS, &[NODE_CLIENT, GO_MODULES]];
    let versions = versions.concat();
    install::once(&clients, &versions.join("\n"), |clients| {
        install_python_clients(clients)?;
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]).arg(clients);
        step(npm.arg(NODE_CLIENT))?;
        build_go_examples(clients)
    })?;
    Ok((CLIENTS, clients))
}

fn install_python_clients(clients: &Path) -> Result<()> {
    let pip = install::venv(clients)?;
    step(pip(&["install"]).args(BUILD_TOOLS))?;
    let sdist = ["--no-deps", "--no-build-isolation", "--no-binary", ":all:", HTTP_PARSER];
    step(pip(&["download"]).args(sdist))?;
    let archive = install::file_that_ends(clients, ".tar.gz")?;
    step(Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(clients))?;
    let source = PathBuf::from(archive.to_string_lossy().trim_end_matches(".tar.gz"));
    // The included C file does not compile with Python 3.11 and later, so Cython generates it
    // again.
    fs::remove_file(source.join("http_parser/parser.c"))?;
    let cython = clients.join("venv/bin/cython");
    step(Command::new(cython).args(["-3", "http_parser/parser.pyx"]).current_dir(&source))?;
    step(pip(&["install", "--no-build-isolation"]).arg(&source))?;
    step(pip(&["install"]).args(PYTHON_CLIENTS))
}

/// Builds mesos-go's example scheduler and executor, unmodified, from the Go module proxy.
fn build_go_examples(clients: &Path) -> Result<()> {
    let dir = clients.join("go");
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("go.mod"), GO_MODULES)?;
    let mut go = Command::new("go");
    go.args(["build", "-mod=mod", "-ldflags=-s -w", "-o", "."]).current_dir(&dir);
    step(go.args(GO_PROGRAMS.map(|name| format!("github.com/mesos/mesos-go/api/v1/cmd/{name}"))))
}
