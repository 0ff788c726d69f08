//! `cargo xtask test closed`: runs published frameworks on a machine beside a closed cluster
//! (`tests/tests/product/closed_clients.rs`). They are installed as for their own tests.

use std::path::PathBuf;

use anyhow::Result;

use crate::{ignored_tests, test_java, test_mesos, test_ml, test_yarn};

/// The argument of `cargo xtask test` that selects these tests.
pub(crate) const WORD: &str = "closed";
const TESTS: &str = "closed_clients";
/// What is installed for Java, and a part of the names of its tests.
const JAVA: [(&str, &str); 3] = [("spark", "spark_"), ("spark4", "spark_"), ("flink", "flink_")];

pub(crate) fn run() -> Result<()> {
    test_mesos::with_clients(|clients| run_part("mesos_", &[(test_mesos::CLIENTS, clients)]))?;
    for (programs, filter) in JAVA {
        run_part(filter, &test_java::install(programs)?)?;
    }
    test_ml::with_libraries(|libraries| run_part("ml_", &[(test_ml::LIBRARIES, libraries)]))?;
    test_yarn::with_hadoop(|variables| run_part("yarn_", variables))
}

fn run_part(filter: &str, variables: &[(&str, PathBuf)]) -> Result<()> {
    ignored_tests::run(TESTS, filter, 1, variables)
}
