//! Tests that `cargo test` ignores, because they need programs that are large to install.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

use crate::test_binaries;

/// Runs those tests of one module of `tests/tests/product` that `cargo test` ignores and whose names contain
/// `filter`. The variables say where the tests find what they need.
pub(crate) fn run(
    module: &str,
    filter: &str,
    threads: u32,
    variables: &[(&str, PathBuf)],
) -> Result<()> {
    let binaries = test_binaries::build(&["--test", test_binaries::PRODUCT])?;
    let product = binaries.first().context("cargo has built no tests")?;
    let list = product.command().args(["--list", "--ignored", "--format=terse"]).output()?;
    let list = String::from_utf8(list.stdout)?;
    let prefix = format!("{module}::");
    let is_wanted = |name: &&str| name.strip_prefix(&prefix).is_some_and(|it| it.contains(filter));
    let names = list.lines().filter_map(|line| line.strip_suffix(": test")).filter(is_wanted);
    let names: Vec<_> = names.collect();
    ensure!(!names.is_empty(), "no ignored test of `{module}` has `{filter}` in its name");
    let mut tests = product.command();
    tests.args(["--ignored", "--show-output", "--exact"]).args(names);
    tests.env("RUST_TEST_THREADS", threads.to_string()).envs(variables.iter().cloned());
    ensure!(
        tests.status().context("cannot run the tests")?.success(),
        "tests of `{module}` failed"
    );
    Ok(())
}
