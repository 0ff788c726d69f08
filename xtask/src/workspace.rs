//! Paths of the workspace, its target directory and its tools.

use std::{
    env,
    ffi::OsStr,
    path::{Path, PathBuf},
    process::Command,
};

/// Variables that cargo sets for the package it runs begin so.
const OWN_PACKAGE: [&str; 2] = ["CARGO_PKG_", "CARGO_MANIFEST_"];

/// Directory of the workspace's Cargo.toml.
pub(crate) fn root() -> PathBuf {
    // Cargo sets this variable. Without cargo, the path from the build is used.
    let xtask = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let xtask = xtask.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    xtask.parent().map_or_else(|| xtask.clone(), Path::to_path_buf)
}

/// The target directory.
pub(crate) fn target() -> PathBuf {
    match env::var_os("CARGO_TARGET_DIR") {
        Some(target) => root().join(target),
        None => root().join("target"),
    }
}

/// The cargo that runs this chore, in the workspace.
///
/// It does not get the variables that describe xtask's own package. Build scripts of other packages
/// would see a change, and run again after each `cargo build` of the user's.
pub(crate) fn cargo() -> Command {
    cargo_like(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// The same for a program that runs cargo.
pub(crate) fn cargo_like(program: impl AsRef<OsStr>) -> Command {
    let mut cargo = Command::new(program);
    let names = env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    for name in names.filter(|name| OWN_PACKAGE.iter().any(|start| name.starts_with(start))) {
        cargo.env_remove(name);
    }
    cargo.current_dir(root());
    cargo
}

/// Names the directory of the `headroom` that tests, demos and benchmarks run.
pub(crate) const PROGRAMS: &str = "HEADROOM_TEST_PROGRAMS";

/// That directory. By default it is the quick build's.
pub(crate) fn programs() -> PathBuf {
    let named = env::var_os(PROGRAMS).and_then(|dir| std::path::absolute(dir).ok());
    named.unwrap_or_else(|| target().join("debug"))
}

/// Directory for tools that only this workspace needs.
pub(crate) fn tools() -> PathBuf {
    target().join("tools")
}

/// Finds a program in the workspace's tools or in PATH.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let ours = std::iter::once(tools().join("bin"));
    ours.chain(env::split_paths(&path)).map(|folder| folder.join(name)).find(|file| file.is_file())
}
