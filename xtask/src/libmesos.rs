//! `cargo xtask libmesos`: builds `libmesos.so` and checks that it runs on any machine with glibc.

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result, bail};
use object::{
    build::elf::{Builder, Dynamic, SectionData},
    elf::DT_NEEDED,
};

use crate::{architecture::Architecture, shipped, workspace};

#[derive(clap::Args)]
pub(crate) struct Arguments {}

/// What the library may need: glibc's own parts and libgcc_s. Frameworks load it on machines that
/// have little else.
const NEEDED: [&str; 9] = [
    "ld-linux-aarch64.so.1",
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libutil.so.1",
];

pub(crate) fn run(_: &Arguments) -> Result<()> {
    let library = build()?;
    println!("built {}", library.display());
    println!("frameworks find it by `export MESOS_NATIVE_JAVA_LIBRARY={}`", library.display());
    Ok(())
}

/// Builds the library as users get it, and returns its path.
pub(crate) fn build() -> Result<PathBuf> {
    build_with(&["--release"], "release")
}

/// For the packages: it runs with an old glibc.
pub(crate) fn build_for(architecture: Architecture, is_debug: bool) -> Result<PathBuf> {
    let targets = ["--package=headroom-libmesos", "--lib"];
    let library = shipped::build_file(architecture, &targets, "libmesos.so", is_debug)?;
    check(&fs::read(&library).with_context(|| format!("{}", library.display()))?)?;
    Ok(library)
}

/// With the profile of the binaries that the tests start, which shares most of its dependencies with them.
pub(crate) fn build_for_tests() -> Result<PathBuf> {
    // `headroom` has no library. Naming it gives the dependencies the features with which they have been built.
    build_with(&["--profile=test", "--package=headroom", "--lib"], "debug")
}

/// `directory`: that of the profile.
fn build_with(flags: &[&str], directory: &str) -> Result<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--package=headroom-libmesos"]).args(flags);
    cargo.env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    if !cargo.status().context("cannot run cargo")?.success() {
        bail!("libmesos does not build");
    }
    let library = workspace::target().join(directory).join("libmesos.so");
    let bytes = fs::read(&library).with_context(|| format!("{}", library.display()))?;
    check(&bytes)?;
    Ok(library.canonicalize()?)
}

fn check(library: &[u8]) -> Result<()> {
    let needed = needed(library)?;
    let unwelcome = needed.iter().filter(|name| !NEEDED.contains(&name.as_str()));
    let unwelcome = unwelcome.cloned().collect::<Vec<_>>();
    if needed.is_empty() || !unwelcome.is_empty() {
        bail!("libmesos.so may need {NEEDED:?} alone, but needs {needed:?}");
    }
    Ok(())
}

/// The libraries that a library loads.
fn needed(library: &[u8]) -> Result<Vec<String>> {
    let elf = Builder::read(library).context("the library is not ELF")?;
    let tables = elf.sections.iter().filter_map(|section| match &section.data {
        SectionData::Dynamic(entries) => Some(entries),
        _ => None,
    });
    let names = tables.flatten().filter_map(|entry| match entry {
        Dynamic::String { tag, val } if *tag == DT_NEEDED => Some(val.to_string()),
        _ => None,
    });
    Ok(names.collect())
}
