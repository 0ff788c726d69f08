//! Tests that `cargo test` ignores, because they need programs that are large to install.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

use crate::{tally, test_binaries, test_skips::Skips};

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
    tests.args(["--ignored", "--exact"]).args(names);
    tests.env("RUST_TEST_THREADS", threads.to_string()).envs(variables.iter().cloned());
    let mut skips = Skips::default();
    // These tests print their measurements, so no line is left out.
    let ran = test_binaries::run_one(tests, |line| {
        println!("{}", skips.pass(line).as_deref().unwrap_or(line))
    });
    tally::print(skips.passed(), skips.skipped());
    ran.with_context(|| format!("tests of `{module}` failed"))
}
