//! Tests that `cargo test` ignores, because they need programs that are large to install.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

use crate::runner::{self, Options, binaries};

/// Runs those tests of one module of `tests/tests/product` that `cargo test` ignores and whose names contain
/// `filter`. The variables say where the tests find what they need.
pub(crate) fn run(
    module: &str,
    filter: &str,
    jobs: u32,
    variables: &[(&str, PathBuf)],
) -> Result<()> {
    run_with(module, filter, &Options { jobs: Some(jobs), ..Options::long(variables) })
}

pub(crate) fn run_with(module: &str, filter: &str, options: &Options<'_>) -> Result<()> {
    let binaries = binaries::build(&["--test", binaries::PRODUCT])?;
    let mut tests = binaries.first().context("cargo has built no tests")?.tests(true)?;
    let prefix = format!("{module}::");
    tests.retain(|test| test.name.strip_prefix(&prefix).is_some_and(|it| it.contains(filter)));
    ensure!(!tests.is_empty(), "no ignored test of `{module}` has `{filter}` in its name");
    runner::run(tests, options)
}
