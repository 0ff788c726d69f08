//! `cargo xtask test yarn`: runs unmodified Hadoop on Headroom (`tests/tests/product/yarn.rs`), and the commands of
//! docs/guides/hadoop.md.
//!
//! The first test fetches Hadoop into the target directory, as `headroom yarn up` does for a user. Those of
//! a team's own Hadoop get theirs from `tests/hadoop/install.sh`.

use std::{path::PathBuf, process::Command};

use anyhow::Result;

use super::java;
use crate::{ignored_tests, install, runner::Options, workspace};

const INSTALL_SCRIPT: &str = include_str!("../../../tests/hadoop/install.sh");

pub(super) fn run() -> Result<()> {
    // One test runs Spark on YARN.
    let variables =
        &[&[hadoop_dir()][..], &java::install("spark")?, &[install_team_hadoop()?]].concat();
    for (name, filter) in [("yarn", ""), ("docs", "hadoop")] {
        // A download and several JVMs at once only slow each other down.
        let options = Options { jobs: Some(1), has_host_network: true, ..Options::long(variables) };
        ignored_tests::run_with(name, filter, &options)?;
    }
    Ok(())
}

/// Returns the variable that leads `TeamHadoop` to it.
pub(crate) fn install_team_hadoop() -> Result<(&'static str, PathBuf)> {
    let dir = install::once(&workspace::target().join("team-hadoop"), INSTALL_SCRIPT, |dir| {
        install::step(Command::new("bash").args(["-c", INSTALL_SCRIPT]).current_dir(dir))
    })?;
    Ok(("HEADROOM_TEAM_HADOOP", dir))
}

/// The variable that says where the tests keep Hadoop.
pub(super) fn hadoop_dir() -> (&'static str, PathBuf) {
    ("HEADROOM_YARN_DIR", workspace::target().join("yarn"))
}
