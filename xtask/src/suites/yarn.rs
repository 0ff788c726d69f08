//! `cargo xtask test yarn`: runs unmodified Hadoop on Headroom (`tests/tests/product/yarn.rs`), and the commands of
//! docs/guides/hadoop.md.
//!
//! The first test fetches Hadoop into the target directory, as `headroom yarn up` does for a user. Those of
//! a team's own Hadoop get theirs from `tests/hadoop/install.sh`.

use std::{env, path::PathBuf, process::Command};

use anyhow::{Result, bail};

use super::java;
use crate::{ignored_tests, install, runner::Options, workspace};

/// If this variable is 1, a missing program is an error. Otherwise the tests are skipped.
const REQUIRED: &str = "HEADROOM_YARN_REQUIRED";
const PROGRAMS: [&str; 2] = ["java", "mvn"];
const INSTALL_SCRIPT: &str = include_str!("../../../tests/hadoop/install.sh");

pub(super) fn run() -> Result<()> {
    with_hadoop(|variables| {
        // One test runs Spark on YARN.
        let variables = &[variables, &java::install("spark")?, &[install_team_hadoop()?]].concat();
        for (name, filter) in [("yarn", ""), ("docs", "hadoop")] {
            // A download and several JVMs at once only slow each other down.
            let options =
                Options { jobs: Some(1), has_host_network: true, ..Options::long(variables) };
            ignored_tests::run_with(name, filter, &options)?;
        }
        Ok(())
    })
}

/// Returns the variable that leads `TeamHadoop` to it.
pub(crate) fn install_team_hadoop() -> Result<(&'static str, PathBuf)> {
    let dir = install::once(&workspace::target().join("team-hadoop"), INSTALL_SCRIPT, |dir| {
        install::step(Command::new("bash").args(["-c", INSTALL_SCRIPT]).current_dir(dir))
    })?;
    Ok(("HEADROOM_TEAM_HADOOP", dir))
}

/// Looks for what Hadoop needs. The variables say where its tests keep it.
pub(crate) fn with_hadoop(run: impl FnOnce(&[(&str, PathBuf)]) -> Result<()>) -> Result<()> {
    if let Some(program) = PROGRAMS.into_iter().find(|name| workspace::find_program(name).is_none())
    {
        let why = format!("{program} is not installed (Debian: default-jre-headless maven)");
        if env::var(REQUIRED).is_ok_and(|value| value == "1") {
            bail!(why);
        }
        println!("skipped: {why}");
        return Ok(());
    }
    run(&[("HEADROOM_YARN_DIR", workspace::target().join("yarn"))])
}
