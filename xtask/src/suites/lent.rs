//! `cargo xtask test lent`: runs published programs on the reference cluster
//! (`tests/tests/product/lent_servers/published.rs`).

use std::{env, path::PathBuf, time::Duration};

use anyhow::Result;

use super::{java, mesos, ml, python, slurm::SCIKIT_LEARN, yarn};
use crate::{ignored_tests, install, runner::Options, workspace};

const DRILL_ALLOCATORS: &str = "HEADROOM_DRILL_ALLOCATORS";

/// `cargo xtask test soak`: `tests/tests/product/soak.rs`.
pub(super) fn run_soak() -> Result<()> {
    let variables = [("HEADROOM_TEST_DEFAULT_NODES", "1".into())];
    // The user chooses its length.
    let timeout = Duration::from_hours(7 * 24);
    ignored_tests::run_with(
        "soak",
        "",
        &Options { jobs: Some(1), timeout, ..Options::long(&variables) },
    )
}

/// `cargo xtask test lent-drill`: `tests/tests/product/lent_servers/drill.rs`.
pub(super) fn run_drill() -> Result<()> {
    let counts = match env::var_os(DRILL_ALLOCATORS) {
        Some(count) => vec![count.into()],
        None => vec!["1".into(), "3".into()],
    };
    for count in counts {
        let variables = [(DRILL_ALLOCATORS, count)];
        // The user chooses its length, and the drill has a deadline of its own.
        let options = Options { timeout: Duration::from_hours(24), ..Options::long(&variables) };
        ignored_tests::run_with("lent_servers", "drill::", &options)?;
    }
    Ok(())
}

/// `cargo xtask test sharing`: `tests/tests/product/lent_servers/sharing.rs`.
pub(super) fn run_sharing() -> Result<()> {
    ignored_tests::run("lent_servers", "department_", 1, &[])
}

/// `cargo xtask test mixed-sizes`: `tests/tests/product/lent_servers/sizes.rs`.
pub(super) fn run_sizes() -> Result<()> {
    ignored_tests::run("lent_servers", "mixed_tasks_", 1, &[])
}

/// `cargo xtask test three-users`: `tests/tests/product/three_users.rs`.
pub(super) fn run_three_users() -> Result<()> {
    let variables = [
        java::install_spark_4()?,
        yarn::install_team_hadoop()?,
        python::install_pytorch()?,
        ("HEADROOM_NGINX", install::debian_packages("nginx", &["nginx"])?),
    ];
    ignored_tests::run("three_users", "", 1, &variables)
}

pub(super) fn run() -> Result<()> {
    let run = |filter, variables: &[(&str, PathBuf)]| {
        ignored_tests::run("lent_servers", filter, 1, variables)
    };
    run("default_nodes_", &[("HEADROOM_TEST_DEFAULT_NODES", "1".into())])?;
    let scikit_learn =
        install::once(&workspace::target().join("scikit-learn"), SCIKIT_LEARN, |dir| {
            install::step(&mut install::venv(dir)?(&["install", SCIKIT_LEARN]))
        })?;
    run("mesos_", &[mesos::install_clients()?])?;
    let mut spark = java::install("spark")?;
    spark.push(("HEADROOM_LIBMESOS_DIR", workspace::target().join("debug")));
    run("spark_", &spark)?;
    let libraries = [ml::install_libraries()?];
    run("gangs_", &libraries)?;
    run("training_", &libraries)?;
    run("yarn_", &[yarn::hadoop_dir()])?;
    run("sweep_", &[("HEADROOM_SCIKIT_LEARN", scikit_learn)])
}
