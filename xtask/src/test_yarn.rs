//! `cargo xtask test yarn`: runs unmodified Hadoop on Headroom (`tests/tests/product/yarn.rs`), and the commands of
//! docs/guides/hadoop.md.
//!
//! The first test fetches Hadoop into the target directory, as `headroom yarn up` does for a user.

use std::{env, path::PathBuf};

use anyhow::{Result, bail};

use crate::{ignored_tests, test_java, workspace};

/// The argument of `cargo xtask test` that selects these tests.
pub(crate) const WORD: &str = "yarn";
/// If this variable is 1, a missing program is an error. Otherwise the tests are skipped.
const REQUIRED: &str = "HEADROOM_YARN_REQUIRED";
const PROGRAMS: [&str; 2] = ["java", "mvn"];

pub(crate) fn run() -> Result<()> {
    with_hadoop(|variables| {
        // One test runs Spark on YARN.
        let variables = &[variables, &test_java::install("spark")?].concat();
        for (name, filter) in [("yarn", ""), ("docs", "hadoop")] {
            // A download and several JVMs at once only slow each other down.
            ignored_tests::run(name, filter, 1, variables)?;
        }
        Ok(())
    })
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
