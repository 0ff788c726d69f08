//! Packs the files: for any Linux, for Debian and Red Hat with what descends from them, and for pip.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};

use super::tree;
use crate::{
    architecture::Architecture, install::step, python_client, toolchain::output, workspace,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SCRIPTS: [&str; 4] = ["preinst", "postinst", "prerm", "postrm"];

pub(super) fn staging() -> PathBuf {
    workspace::target().join("dist-staging")
}

/// Each method writes one file into `dist`.
pub(crate) struct Packer {
    pub(crate) architecture: Architecture,
    /// It compresses little.
    pub(crate) is_quick: bool,
}

impl Packer {
    /// The files that all formats start from.
    pub(super) fn tree(&self) -> PathBuf {
        self.scratch("tree")
    }

    fn scratch(&self, name: &str) -> PathBuf {
        staging().join(self.architecture.name).join(name)
    }

    /// An archive whose folder has `bin`, `lib` and `share`, as `/usr/local` has them.
    pub(super) fn archive(&self, dist: &Path) -> Result<()> {
        let name = format!("headroom-{VERSION}");
        let folder = self.scratch(&name);
        step(Command::new("cp").arg("-a").arg(self.tree().join("usr")).arg(&folder))?;
        // Nothing reads settings here, so they are examples.
        let examples = folder.join("share/doc/headroom");
        step(
            Command::new("cp")
                .args(["-a", "-t"])
                .arg(examples)
                .arg(self.tree().join("etc/headroom")),
        )?;
        for unit in fs::read_dir(folder.join("lib/systemd/system"))? {
            let unit = unit?.path();
            let text = fs::read_to_string(&unit)?;
            tree::write(&unit, &text.replace("/usr/bin/headroom", "/usr/local/bin/headroom"))?;
        }
        let file = dist.join(format!("{name}-linux-{}.tar.gz", self.architecture.name));
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.arg(format!("--mtime=@{}", time_of_sources()?));
        tar.arg(format!("--use-compress-program=gzip -{}n", if self.is_quick { 1 } else { 9 }));
        step(tar.arg("-cf").arg(file).arg("-C").arg(self.scratch("")).arg(name))
    }

    pub(super) fn deb(&self, dist: &Path) -> Result<()> {
        let root = self.scratch("deb");
        step(Command::new("cp").arg("-a").arg(self.tree()).arg(&root))?;
        // `postinst` copies them.
        for name in ["agent.toml", "allocator.toml"] {
            fs::rename(
                root.join("etc/headroom").join(name),
                root.join("usr/share/headroom").join(name),
            )?;
        }
        let sources = workspace::root().join("deploy/debian");
        let size = output(Command::new("du").args(["-sk"]).arg(&root))?;
        let size = size.split_whitespace().next().context("a size")?;
        let control = fs::read_to_string(sources.join("control"))?;
        let control = control.replace("VERSION", VERSION).replace("SIZE", size);
        let meta = root.join("DEBIAN");
        tree::write(
            &meta.join("control"),
            &control.replace("ARCHITECTURE", self.architecture.debian),
        )?;
        for script in SCRIPTS {
            fs::copy(sources.join(script), meta.join(script)).context(script)?;
        }
        step(Command::new("gzip").arg("-9n").arg(root.join("usr/share/man/man1/headroom.1")))?;
        let mut pack = Command::new("dpkg-deb");
        pack.env("SOURCE_DATE_EPOCH", time_of_sources()?);
        // Releases before Debian 12 know no newer compression.
        let compression = if self.is_quick { "-Znone" } else { "-Zxz" };
        step(pack.args(["--root-owner-group", compression, "--build"]).arg(root).arg(dist))
    }

    /// `release`: rpm's number behind the version.
    pub(crate) fn rpm(&self, dist: &Path, release: u32) -> Result<PathBuf> {
        let name = format!("headroom-{VERSION}-{release}.{}.rpm", self.architecture.name);
        let mut pack = Command::new("rpmbuild");
        for definition in [
            format!("headroom_version {VERSION}"),
            format!("headroom_release {release}"),
            format!("headroom_tree {}", self.tree().display()),
            format!("_topdir {}", self.scratch("rpm").display()),
            format!("_dbpath {}", self.scratch("rpm/database").display()),
            format!("_rpmdir {}", dist.display()),
            format!("_rpmfilename {name}"),
            format!("_binary_payload {}", if self.is_quick { "w1.gzdio" } else { "w6.xzdio" }),
        ] {
            pack.args(["--define", &definition]);
        }
        pack.env("SOURCE_DATE_EPOCH", time_of_sources()?);
        pack.args(["-bb", "--target", &format!("{}-linux", self.architecture.name)]);
        step(pack.arg(workspace::root().join("deploy/rpm/headroom.spec")))?;
        Ok(dist.join(name))
    }
}

/// `tools`: the directory of [`python_client::install`].
pub(super) fn wheel(tools: &Path, dist: &Path) -> Result<()> {
    let mut pip = Command::new(tools.join("venv/bin/pip"));
    pip.args(["wheel", "--no-deps", "--no-index", "--find-links"]).arg(tools.join("wheels"));
    pip.env("SOURCE_DATE_EPOCH", time_of_sources()?);
    step(pip.arg("--wheel-dir").arg(dist).arg(workspace::root().join(python_client::SOURCES)))
}

/// Returns the files. `sha256sum --check SHA256SUMS` compares them.
pub(super) fn checksums(dist: &Path) -> Result<Vec<PathBuf>> {
    let mut files: Vec<_> = fs::read_dir(dist)?.flatten().map(|entry| entry.path()).collect();
    files.sort();
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").args(names).current_dir(dist))?;
    tree::write(&dist.join("SHA256SUMS"), &(sums + "\n"))?;
    Ok(files)
}

/// So that the same sources give the same files.
fn time_of_sources() -> Result<String> {
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]).current_dir(workspace::root());
    Ok(output(&mut git)?.trim().to_owned())
}
