//! `cargo xtask test closed`: runs published frameworks on a machine beside a closed cluster
//! (`tests/tests/product/closed_clients.rs`). They are installed as for their own tests.

use std::path::PathBuf;

use anyhow::Result;

use super::{java, mesos, ml, yarn};
use crate::ignored_tests;

const TESTS: &str = "closed_clients";
/// What is installed for Java, and a part of the names of its tests.
const JAVA: [(&str, &str); 3] = [("spark", "spark_"), ("spark4", "spark_"), ("flink", "flink_")];

pub(super) fn run() -> Result<()> {
    run_part("mesos_", &[mesos::install_clients()?])?;
    for (programs, filter) in JAVA {
        run_part(filter, &java::install(programs)?)?;
    }
    run_part("ml_", &[ml::install_libraries()?])?;
    run_part("yarn_", &[yarn::hadoop_dir()])
}

fn run_part(filter: &str, variables: &[(&str, PathBuf)]) -> Result<()> {
    ignored_tests::run(TESTS, filter, 1, variables)
}
