//! Links the program for machines with an old glibc.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use object::build::elf::{Builder, VersionData};

use crate::{install, workspace};

/// The oldest glibc on which the program runs: that of Debian 10 and Red Hat 8.
pub(super) const GLIBC: [u32; 2] = [2, 28];
/// Zig links against any release of glibc. These are its builds on PyPI, and what passes rustc's flags to it.
const ZIG: &str = include_str!("zig.txt");

pub(super) fn build(is_debug: bool) -> Result<PathBuf> {
    let linker = format!("linker={}", linker()?.display());
    let mut cargo = workspace::cargo();
    cargo.args(["rustc", "--package", "headroom", "--bin", "headroom"]);
    let directory = if is_debug {
        workspace::target().join("debug")
    } else {
        // Cargo would build in `target/dist`, which is emptied for the packages.
        let target = workspace::target().join("dist-build");
        cargo.args(["--profile=dist", "--target-dir"]).arg(&target);
        target.join("dist")
    };
    // Rust's own linker would look for this machine's glibc.
    cargo.args(["--", "-C", &linker, "-C", "linker-features=-lld", "-C", "strip=symbols"]);
    if !cargo.status().context("cannot run cargo")?.success() {
        bail!("headroom does not build for glibc {}.{}", GLIBC[0], GLIBC[1]);
    }
    let program = directory.join("headroom");
    check(&program)?;
    Ok(program)
}

/// A program that links as `cc` does, against the old glibc.
fn linker() -> Result<PathBuf> {
    let tools = install::once(&workspace::tools().join("zig"), ZIG, |dir| {
        let pip = install::venv(dir)?;
        fs::write(dir.join("zig.txt"), ZIG)?;
        install::step(&mut pip(&["install", "--require-hashes", "-r", "zig.txt"]))
    })?;
    let (linker, programs) = (tools.join("cc"), tools.join("venv/bin"));
    let target = format!("x86_64-linux-gnu.{}.{}", GLIBC[0], GLIBC[1]);
    let script = format!(
        "#!/bin/sh\nPATH='{}':$PATH exec cargo-zigbuild zig cc -- -target {target} \"$@\"\n",
        programs.display()
    );
    fs::write(&linker, script)?;
    fs::set_permissions(&linker, fs::Permissions::from_mode(0o755))?;
    Ok(linker)
}

/// A library that asks for a newer symbol would only be noticed on an old machine.
fn check(program: &Path) -> Result<()> {
    let bytes = fs::read(program).with_context(|| format!("{}", program.display()))?;
    let elf = Builder::read(bytes.as_slice()).context("the program is not ELF")?;
    let needs = elf.versions.iter().filter_map(|version| match &version.data {
        VersionData::Need(need) => Some(need.name.to_string()),
        VersionData::Def(_) => None,
    });
    match needs.filter_map(|name| glibc(&name)).max() {
        Some(newest) if newest > GLIBC => {
            bail!("{} needs glibc {}.{}", program.display(), newest[0], newest[1])
        }
        _ => Ok(()),
    }
}

/// The release in a name such as `GLIBC_2.2.5`.
fn glibc(version: &str) -> Option<[u32; 2]> {
    let mut parts = version.strip_prefix("GLIBC_")?.split('.').map(str::parse);
    Some([parts.next()?.ok()?, parts.next()?.ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        assert_eq!(glibc("GLIBC_2.2.5"), Some([2, 2]));
        assert!(glibc("GLIBC_2.9") < glibc("GLIBC_2.28"));
        assert_eq!(glibc("GCC_3.0"), None);
    }
}
