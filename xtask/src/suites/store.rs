//! `cargo xtask test s3`, `store-sizes` and `store-latency`: the store with a real S3 server
//! (`tests/tests/product/lent_servers/store.rs`).

use std::{env, path::PathBuf};

use anyhow::{Context as _, Result};

use crate::{ignored_tests, install};

/// Names a directory with `bin/weed`. Without it, conda-forge's is installed.
const SEAWEEDFS: &str = "HEADROOM_SEAWEEDFS";
const PACKAGE: &str = "seaweedfs=4.18";

pub(super) fn run() -> Result<()> {
    run_named("::s3_")
}

pub(super) fn run_sizes() -> Result<()> {
    let variables = [seaweedfs()?, ("HEADROOM_TEST_DEFAULT_NODES", "1".into())];
    for filter in ["large_arrays::sizes_", "open_databases::sizes_"] {
        ignored_tests::run("lent_servers", filter, 1, &variables)?;
    }
    run_named("store::sizes_")
}

pub(super) fn run_latency() -> Result<()> {
    run_named("store::requests::latency_")
}

fn run_named(filter: &str) -> Result<()> {
    ignored_tests::run("lent_servers", filter, 1, &[seaweedfs()?])
}

/// The variable that tells tests where it is.
pub(crate) fn seaweedfs() -> Result<(&'static str, PathBuf)> {
    let next = || format!("install micromamba, or set {SEAWEEDFS} to a directory with bin/weed");
    let install = || install::conda_package("seaweedfs", PACKAGE).with_context(next);
    let prefix = env::var_os(SEAWEEDFS).map(PathBuf::from).map_or_else(install, Ok)?;
    Ok((SEAWEEDFS, prefix))
}
