//! Tests that `cargo test` ignores, because they need programs that are large to install.

use std::{path::PathBuf, sync::OnceLock};

use anyhow::{Context as _, Result, ensure};
use headroom_test_support::Tool;

use crate::{
    runner::{self, Options, binaries},
    tools,
};

/// One process runs one suite.
static SUITE_TOOLS: OnceLock<Vec<Tool>> = OnceLock::new();

/// Declares tools for all tests of the suite that starts now. Fails if this machine lacks one.
pub(crate) fn declare_tools(suite_tools: Vec<Tool>) -> Result<()> {
    tools::require(SUITE_TOOLS.get_or_init(|| suite_tools))
}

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
    tools::install_for_tests();
    let binaries = binaries::build(&["--test", binaries::PRODUCT])?;
    let mut tests = binaries.first().context("cargo has built no tests")?.tests(true)?;
    let prefix = format!("{module}::");
    tests.retain(|test| test.name.strip_prefix(&prefix).is_some_and(|it| it.contains(filter)));
    ensure!(!tests.is_empty(), "no ignored test of `{module}` has `{filter}` in its name");
    let mut declared_tools = Tool::of_ordinary_tests();
    declared_tools.extend(SUITE_TOOLS.get().into_iter().flatten());
    runner::run(tests, &Options { declared_tools: &declared_tools, ..*options })
}
