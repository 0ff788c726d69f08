//! `cargo xtask test packages`: installs, upgrades, removes and purges the Debian package of `cargo xtask dist` in the
//! oldest Debian that its servers still have, while tasks run.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};

use crate::{install, workspace};

/// Selects this test.
pub(crate) const WORD: &str = "packages";
/// Its glibc is 2.31. `dist` itself checks that nothing newer than 2.28 is needed.
const RELEASE: &str = "bullseye";
/// Runs in a file tree and a network of its own, and has the machine's cgroups.
const SCRIPT: &str = include_str!("test_packages.sh");

pub(crate) fn run() -> Result<()> {
    let (package, archive) = (made("deb")?, made("gz")?);
    let root = workspace::target().join("debian");
    let root = install::once(&root, RELEASE, |dir| {
        let mut debootstrap = Command::new("debootstrap");
        install::step(debootstrap.args(["--variant=minbase", RELEASE]).arg(dir.join("root")))
    })?;
    try_in(&root.join("root"), &package, &archive)
}

/// What `cargo xtask dist` has made, by the end of its name.
pub(crate) fn made(kind: &str) -> Result<PathBuf> {
    let files = fs::read_dir(workspace::target().join("dist")).into_iter().flatten().flatten();
    let is_it = |path: &PathBuf| path.extension().is_some_and(|extension| extension == kind);
    let found = files.map(|file| file.path()).find(is_it);
    found.with_context(|| format!("there is no .{kind} file: run `cargo xtask dist` first"))
}

fn try_in(root: &Path, package: &Path, archive: &Path) -> Result<()> {
    let mut script = Command::new("unshare");
    script.args(["--mount", "--net", "--uts", "bash", "-c", SCRIPT, "packages"]);
    let status =
        script.arg(root).arg(package).arg(archive).status().context("cannot run unshare")?;
    if !status.success() {
        bail!("the package does not do what docs/guides/install.md says ({status})");
    }
    Ok(())
}
