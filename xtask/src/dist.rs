//! `cargo xtask dist`: an archive, a .deb and an .rpm for each processor, the Python wheel, and their checksums.

pub(crate) mod archives;
mod tree;

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result};
use headroom_test_support::Tool;

use crate::{architecture::Architecture, libmesos, python_client, shipped, tools, workspace};
use archives::Packer;

pub(crate) const TOOLS: [Tool; 5] =
    [Tool::Apt, Tool::CCompiler, Tool::Git, Tool::PythonVenv, Tool::Rpm];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Also build for arm64
    #[arg(long)]
    arm64: bool,
    /// Package a debug build, which is quicker to make: for tests of the packages
    #[arg(long)]
    debug: bool,
    /// Package this `headroom` binary as it is, with little compression: for tests of the packages
    #[arg(long, value_name = "FILE", conflicts_with = "debug")]
    binary: Option<PathBuf>,
}

/// It has only the files to publish.
pub(crate) fn directory() -> PathBuf {
    workspace::target().join("dist")
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    tools::require(&TOOLS)?;
    let other = Some(Architecture::ARM64).filter(|it| arguments.arm64 && *it != Architecture::HOST);
    // Downloads can fail, so they come before the long build.
    let client = python_client::install()?.1;
    other.map(|other| shipped::cargo("zigbuild", other)).transpose()?;

    let build = |architecture| shipped::build_for(architecture, "headroom", arguments.debug);
    let native = arguments.binary.clone().map_or_else(|| build(Architecture::HOST), Ok)?;
    let mut binaries = vec![(Architecture::HOST, native.clone())];
    binaries.extend(other.zip(other.map(build).transpose()?));
    let is_quick = arguments.binary.is_some();
    let library = |architecture| libmesos::build_for(architecture, arguments.debug || is_quick);
    let libraries: Result<Vec<_>> = binaries.iter().map(|(it, _)| library(*it)).collect();
    let libraries = libraries?;

    for dir in [directory(), archives::staging()] {
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir(&dir).with_context(|| format!("cannot empty {}", dir.display()))?;
    }
    for ((architecture, binary), library) in binaries.into_iter().zip(libraries) {
        let packer = Packer { architecture, is_quick };
        tree::make(&binary, &library, &native.canonicalize()?, &packer.tree())?;
        packer.archive(&directory())?;
        packer.deb(&directory())?;
        packer.rpm(&directory(), 1)?;
    }
    archives::wheel(&client, &directory())?;
    for file in archives::checksums(&directory())? {
        let megabytes = fs::metadata(&file)?.len() as f64 / 1e6;
        println!("{} ({megabytes:.1} MB)", file.display());
    }
    Ok(())
}
