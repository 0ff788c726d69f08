//! `cargo xtask test lent`: runs published programs on the reference cluster
//! (`tests/tests/product/lent_servers/published.rs`).

use std::path::PathBuf;

use anyhow::Result;

use crate::{
    ignored_tests, install, test_java, test_mesos, test_ml, test_slurm::SCIKIT_LEARN, test_yarn,
    workspace,
};

pub(crate) const WORD: &str = "lent";
pub(crate) const SOAK_WORD: &str = "soak";

/// `cargo xtask test soak`: `tests/tests/product/soak.rs`.
pub(crate) fn run_soak() -> Result<()> {
    let variables =
        ["HEADROOM_TEST_DEFAULT_NODES", "RUST_TEST_NOCAPTURE"].map(|name| (name, "1".into()));
    ignored_tests::run(SOAK_WORD, "", 1, &variables)
}

pub(crate) fn run() -> Result<()> {
    let run = |filter, variables: &[(&str, PathBuf)]| {
        ignored_tests::run("lent_servers", filter, 1, variables)
    };
    run("default_nodes_", &[("HEADROOM_TEST_DEFAULT_NODES", "1".into())])?;
    let scikit_learn =
        install::once(&workspace::target().join("scikit-learn"), SCIKIT_LEARN, |dir| {
            install::step(&mut install::venv(dir)?(&["install", SCIKIT_LEARN]))
        })?;
    test_mesos::with_clients(|clients| run("mesos_", &[(test_mesos::CLIENTS, clients)]))?;
    let mut spark = test_java::install("spark")?;
    spark.push(("HEADROOM_LIBMESOS_DIR", workspace::target().join("debug")));
    run("spark_", &spark)?;
    test_ml::with_libraries(|libraries| run("gangs_", &[(test_ml::LIBRARIES, libraries)]))?;
    test_ml::with_libraries(|libraries| run("training_", &[(test_ml::LIBRARIES, libraries)]))?;
    test_yarn::with_hadoop(|variables| run("yarn_", variables))?;
    run("sweep_", &[("HEADROOM_SCIKIT_LEARN", scikit_learn)])
}
