//! Packs the files: for any Linux, and for Debian and what descends from it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};

use super::tree;
use crate::{install::step, toolchain::output, workspace};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SCRIPTS: [&str; 5] = ["conffiles", "preinst", "postinst", "prerm", "postrm"];

/// An archive whose folder has `bin`, `lib` and `share`, as `/usr/local` has them.
pub(super) fn archive(tree: &Path, dist: &Path, is_quick: bool) -> Result<PathBuf> {
    let name = format!("headroom-{VERSION}");
    let folder = dist.join(&name);
    step(Command::new("cp").arg("-a").arg(tree.join("usr")).arg(&folder))?;
    // Nothing reads settings here, so they are examples.
    let examples = folder.join("share/doc/headroom");
    step(Command::new("cp").args(["-a", "-t"]).arg(examples).arg(tree.join("etc/headroom")))?;
    for unit in fs::read_dir(folder.join("lib/systemd/system"))? {
        let unit = unit?.path();
        let text = fs::read_to_string(&unit)?;
        tree::write(&unit, &text.replace("/usr/bin/headroom", "/usr/local/bin/headroom"))?;
    }
    let file = dist.join(format!("{name}-linux-x86_64.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", time_of_sources()?));
    tar.arg(format!("--use-compress-program=gzip -{}n", if is_quick { 1 } else { 9 }));
    tar.arg("-cf").arg(&file).arg("-C").arg(dist).arg(name);
    step(&mut tar)?;
    Ok(file)
}

pub(super) fn package(tree: &Path, dist: &Path, is_quick: bool) -> Result<PathBuf> {
    let sources = workspace::root().join("deploy/debian");
    let size = output(Command::new("du").args(["-sk"]).arg(tree))?;
    let size = size.split_whitespace().next().context("a size")?;
    let control = fs::read_to_string(sources.join("control"))?;
    let control = control.replace("VERSION", VERSION).replace("SIZE", size);
    let meta = tree.join("DEBIAN");
    tree::write(&meta.join("control"), &control)?;
    for script in SCRIPTS {
        fs::copy(sources.join(script), meta.join(script)).context(script)?;
    }
    step(Command::new("gzip").arg("-9n").arg(tree.join("usr/share/man/man1/headroom.1")))?;
    let file = dist.join(format!("headroom_{VERSION}_amd64.deb"));
    let mut pack = Command::new("dpkg-deb");
    pack.env("SOURCE_DATE_EPOCH", time_of_sources()?);
    // Releases before Debian 12 know no newer compression.
    let compression = if is_quick { "-Znone" } else { "-Zxz" };
    pack.args(["--root-owner-group", compression, "--build"]).arg(tree).arg(&file);
    step(&mut pack)?;
    Ok(file)
}

/// `sha256sum --check SHA256SUMS` compares them.
pub(super) fn checksums(files: &[PathBuf], dist: &Path) -> Result<()> {
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").args(names).current_dir(dist))?;
    tree::write(&dist.join("SHA256SUMS"), &(sums + "\n"))
}

/// So that the same sources give the same files.
fn time_of_sources() -> Result<String> {
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]).current_dir(workspace::root());
    Ok(output(&mut git)?.trim().to_owned())
}
