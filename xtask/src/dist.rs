//! `cargo xtask dist`: an archive and a Debian package of one program, with their checksums.
//!
//! They run wherever glibc is as old as [`program::GLIBC`], so they are linked against that release.

mod archives;
mod program;
mod tree;

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result};

use crate::workspace;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Package a debug build, which is quicker to make: for tests of the packages
    #[arg(long)]
    debug: bool,
    /// Package this `headroom` binary as it is, with little compression: for tests of the packages
    #[arg(long, value_name = "FILE", conflicts_with = "debug")]
    binary: Option<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let program = arguments.binary.clone().map_or_else(|| program::build(arguments.debug), Ok)?;
    let is_quick = arguments.binary.is_some();
    let dist = workspace::target().join("dist");
    if dist.exists() {
        fs::remove_dir_all(&dist).with_context(|| format!("{}", dist.display()))?;
    }
    let tree = tree::make(&program, &dist.join("tree"))?;
    let made =
        [archives::archive(&tree, &dist, is_quick)?, archives::package(&tree, &dist, is_quick)?];
    archives::checksums(&made, &dist)?;
    for file in made {
        let megabytes = fs::metadata(&file)?.len() as f64 / 1e6;
        println!("{} ({megabytes:.1} MB)", file.display());
    }
    Ok(())
}
