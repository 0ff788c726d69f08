//! `cargo xtask test packages`: installs, upgrades, removes and purges the packages of `cargo xtask dist` in the
//! oldest Debian that its servers still have, while tasks run.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    architecture::Architecture,
    dist::{self, archives::Packer},
    install, tally, workspace,
};

/// Its glibc is 2.31. `dist` itself checks that nothing newer than 2.28 is needed.
const RELEASE: &str = "bullseye";
/// Runs in a file tree and a network of its own, and has the machine's cgroups.
const SCRIPT: &str = include_str!("packages.sh");

pub(super) fn run() -> Result<()> {
    let host = Architecture::HOST;
    let archive = made(&format!("{}.tar.gz", host.name))?;
    install::step(
        Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(dist::directory()),
    )?;
    let dir =
        install::once(&workspace::target().join("debian"), &format!("{RELEASE} rpm"), |dir| {
            let mut debootstrap = Command::new("debootstrap");
            install::step(
                debootstrap
                    .args(["--variant=minbase", "--include=rpm", RELEASE])
                    .arg(dir.join("root")),
            )
        })?;
    let mut script = Command::new("unshare");
    script.args(["--mount", "--net", "--uts", "bash", "-c", SCRIPT, "packages"]);
    script.args([dir.join("root"), deb(host)?, archive]).args(rpms(host, &dir)?);
    let output = script.stderr(Stdio::inherit()).output().context("cannot run unshare")?;
    let text = String::from_utf8_lossy(&output.stdout);
    print!("{text}");
    ensure!(
        output.status.success(),
        "a package does not do what docs/guides/install.md says ({})",
        output.status
    );
    tally::print(text.lines().filter(|line| line.starts_with("packages: ")).count(), 0);
    Ok(())
}

/// What `cargo xtask dist` has made, by the end of its name.
pub(crate) fn made(ending: &str) -> Result<PathBuf> {
    install::file_that_ends(&dist::directory(), ending)
        .context("run `cargo xtask dist` first, for arm64 with --arm64")
}

pub(crate) fn deb(architecture: Architecture) -> Result<PathBuf> {
    made(&format!("{}.deb", architecture.debian))
}

/// One with the same files and a lower number, which is written into `dir`, and the real one.
pub(crate) fn rpms(architecture: Architecture, dir: &Path) -> Result<[PathBuf; 2]> {
    let real = made(&format!("{}.rpm", architecture.name))?;
    Ok([Packer { architecture, is_quick: true }.rpm(dir, 0)?, real])
}
