//! Builds the test binaries, and lists their tests.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::workspace;

/// The tests that start the whole product.
pub(crate) const PRODUCT: &str = "product";

#[derive(Debug)]
pub(crate) struct Test {
    pub(super) binary: TestBinary,
    pub(crate) name: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TestBinary {
    /// Of its cargo target.
    pub(super) name: String,
    pub(super) file: PathBuf,
    pub(super) package: PathBuf,
}

impl TestBinary {
    /// The one that a message of cargo's is about.
    fn of(message: &Value) -> Option<Self> {
        message["profile"]["test"].as_bool().filter(|is_test| *is_test)?;
        let name = message["target"]["name"].as_str()?.to_owned();
        let file = message["executable"].as_str()?.into();
        let package = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Self { name, file, package })
    }

    /// Either the tests with `#[ignore]`, or the others.
    pub(crate) fn tests(&self, are_ignored: bool) -> Result<Vec<Test>> {
        let ignored = self.list("--ignored")?;
        let all = self.list("--include-ignored")?.into_iter();
        let names = all.filter(|name| ignored.contains(name) == are_ignored);
        Ok(names.map(|name| Test { binary: self.clone(), name }).collect())
    }

    fn list(&self, flag: &str) -> Result<Vec<String>> {
        let output = Command::new(&self.file).args(["--list", "--format=terse", flag]).output()?;
        ensure!(output.status.success(), "{} does not list its tests", self.file.display());
        let text = String::from_utf8(output.stdout)?;
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }
}

/// Builds the product and these test targets, such as `--tests`.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<TestBinary>> {
    let mut cargo = workspace::cargo();
    cargo.args([
        "build",
        "--profile=test",
        "--bin=headroom",
        "--message-format=json-render-diagnostics",
    ]);
    let output =
        cargo.args(targets).stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "the tests do not build");
    let text = String::from_utf8(output.stdout)?;
    let messages = text.lines().filter_map(|line| serde_json::from_str(line).ok());
    Ok(messages.filter_map(|message| TestBinary::of(&message)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_binaries_count() {
        let message = |test: bool| {
            serde_json::json!({
                "executable": "/t/deps/all-1", "manifest_path": "/w/agent/Cargo.toml",
                "profile": { "test": test }, "target": { "name": "all" }
            })
        };
        let found = TestBinary::of(&message(true)).expect("a binary");
        assert_eq!((found.file, found.package), ("/t/deps/all-1".into(), "/w/agent".into()));
        assert_eq!(TestBinary::of(&message(false)), None);
        assert_eq!(TestBinary::of(&serde_json::json!({ "reason": "build-finished" })), None);
    }
}
