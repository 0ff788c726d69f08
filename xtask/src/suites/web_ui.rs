//! `cargo xtask test page`: checks the page's sources, drives it in Chromium against a real cluster, and leaves
//! screenshots in `target/tmp/screenshots`.

use std::process::Command;

use anyhow::Result;

use crate::{ignored_tests, install, workspace};

pub(super) fn run() -> Result<()> {
    let web = workspace::root().join("allocator/web/ui");
    for line in [&["ci", "--no-audit", "--no-fund"][..], &["run", "check"]] {
        install::step(Command::new("npm").args(line).current_dir(&web))?;
    }
    ignored_tests::run("web_ui", "", 1, &[("HEADROOM_PAGE", web)])
}
