//! The files of a package, as they stand on a machine.

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result};

use crate::{spark_jar, toolchain::output, workspace};

/// Files of `deploy/`, and where they belong.
const DEPLOYED: [(&str, &str); 7] = [
    ("systemd/headroom-agent.service", "usr/lib/systemd/system/headroom-agent.service"),
    ("systemd/headroom-allocator.service", "usr/lib/systemd/system/headroom-allocator.service"),
    ("systemd/headroom.sysusers", "usr/lib/sysusers.d/headroom.conf"),
    ("monitoring/alerts.yml", "usr/share/headroom/alerts.yml"),
    ("monitoring/grafana-dashboard.json", "usr/share/headroom/grafana-dashboard.json"),
    ("settings/agent.toml", "etc/headroom/agent.toml"),
    ("settings/allocator.toml", "etc/headroom/allocator.toml"),
];
/// What the program prints of itself, and where it belongs.
const PRINTED: [(&[&str], &str); 4] = [
    (&["manual"], "usr/share/man/man1/headroom.1"),
    (&["completions", "bash"], "usr/share/bash-completion/completions/headroom"),
    (&["completions", "fish"], "usr/share/fish/vendor_completions.d/headroom.fish"),
    (&["completions", "zsh"], "usr/share/zsh/vendor-completions/_headroom"),
];

/// Fills `root`. `native` is a build of the same sources that runs on this machine.
pub(super) fn make(program: &Path, libmesos: &Path, native: &Path, root: &Path) -> Result<()> {
    let installed = root.join("usr/bin/headroom");
    copy(program, &installed, 0o755)?;
    copy(libmesos, &root.join("usr/lib/headroom/libmesos.so"), 0o644)?;
    copy(&spark_jar::prebuilt(), &root.join("usr/share/headroom/headroom-spark.jar"), 0o644)?;
    let deploy = workspace::root().join("deploy");
    for (file, place) in DEPLOYED {
        copy(&deploy.join(file), &root.join(place), 0o644)?;
    }
    for (arguments, place) in PRINTED {
        let text = output(Command::new(native).arg0("headroom").args(arguments))?;
        write(&root.join(place), &(text + "\n"))?;
    }
    copy(&workspace::root().join("LICENSE"), &root.join("usr/share/doc/headroom/copyright"), 0o644)
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<()> {
    make_parent(to)?;
    fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}

pub(super) fn write(file: &Path, text: &str) -> Result<()> {
    make_parent(file)?;
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

fn make_parent(file: &Path) -> Result<()> {
    let folder = file.parent().context("a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))
}
