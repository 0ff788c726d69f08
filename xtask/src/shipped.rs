//! The one optimised build: packages ship it, and benchmarks measure it. It runs on machines with an old glibc.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail, ensure};
use object::build::elf::{Builder, VersionData};

use crate::{architecture::Architecture, install, toolchain::output, workspace};

/// The oldest glibc on which the program runs: that of Debian 10 and Red Hat 8.
const GLIBC: [u32; 2] = [2, 28];
/// Zig compiles C and links for any processor and glibc. These are its builds on PyPI, and what makes cargo use it.
const ZIG: &str = include_str!("zig.txt");

/// Builds a binary for this machine, and returns its path.
pub(crate) fn build(binary: &str) -> Result<PathBuf> {
    build_for(Architecture::HOST, binary, false)
}

pub(crate) fn build_for(
    architecture: Architecture,
    binary: &str,
    is_debug: bool,
) -> Result<PathBuf> {
    build_file(architecture, &["--bin", binary], binary, is_debug)
}

/// `targets`: cargo's flags that select what has this file name.
pub(crate) fn build_file(
    architecture: Architecture,
    targets: &[&str],
    name: &str,
    is_debug: bool,
) -> Result<PathBuf> {
    let mut cargo = cargo("zigbuild", architecture)?;
    cargo.args(targets).args((!is_debug).then_some("--release"));
    ensure!(
        cargo.status().context("cannot run cargo")?.success(),
        "{name} does not build for {}",
        architecture.name
    );
    let profile = if is_debug { "debug" } else { "release" };
    let file = workspace::target().join(architecture.rust_target()).join(profile).join(name);
    check(&file)?;
    Ok(file)
}

/// A command of `cargo-zigbuild`. It installs what that needs.
pub(crate) fn cargo(command: &str, architecture: Architecture) -> Result<Command> {
    let target = architecture.rust_target();
    let library =
        output(Command::new("rustc").args(["--print=target-libdir", "--target", &target]))?;
    if !Path::new(&library).exists() {
        install::step(Command::new("rustup").args(["target", "add", &target]))?;
    }
    let tools = install::python_tools("zig", ZIG)?;
    let mut cargo = workspace::cargo_like(tools.join("cargo-zigbuild"));
    cargo.env("CARGO_ZIGBUILD_PYTHON_PATH", tools.join("python"));
    // The binary must not depend on whether it was linted.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER");
    cargo.args([command, "--locked", &format!("--target={target}.{}.{}", GLIBC[0], GLIBC[1])]);
    Ok(cargo)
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
