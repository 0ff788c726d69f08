//! `cargo xtask test compose`: runs small projects under Docker Compose and under Headroom, and compares their
//! containers (`tests/tests/product/compose/differential.rs`).

use std::{env, path::PathBuf};

use anyhow::{Context as _, Result};

use crate::{ignored_tests, install};

/// Names the `docker-compose` binary. Without it, conda-forge's is installed.
const COMPOSE: &str = "HEADROOM_COMPOSE";
const PACKAGE: &str = "docker-compose=5.5.1";

pub(super) fn run() -> Result<()> {
    let compose = env::var_os(COMPOSE).map(PathBuf::from).map_or_else(install, Ok)?;
    ignored_tests::run("compose", "differential", 1, &[(COMPOSE, compose)])
}

fn install() -> Result<PathBuf> {
    let next = || format!("install micromamba, or set {COMPOSE} to a docker-compose binary");
    Ok(install::conda_package("compose", PACKAGE).with_context(next)?.join("bin/docker-compose"))
}
