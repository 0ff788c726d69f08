//! `cargo xtask test page`: checks the page's sources, drives it in Chromium against a real cluster, and leaves
//! screenshots in `target/tmp/screenshots`.

use std::{env, process::Command};

use anyhow::{Result, bail};

use crate::{ignored_tests, install, workspace};

/// If this variable is 1, a missing program is an error. Otherwise the tests are skipped.
const REQUIRED: &str = "HEADROOM_PAGE_REQUIRED";
/// Names the browser, if it is none of these.
const BROWSER: &str = "CHROMIUM";
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

pub(super) fn run() -> Result<()> {
    let has = |name| workspace::find_program(name).is_some();
    let has_browser = env::var_os(BROWSER).is_some() || BROWSERS.into_iter().any(has);
    if !has("npm") || !has_browser {
        let why = format!("npm or a browser is missing (Debian: npm chromium; or set {BROWSER})");
        if env::var(REQUIRED).is_ok_and(|value| value == "1") {
            bail!(why);
        }
        println!("skipped: {why}");
        return Ok(());
    }
    let web = workspace::root().join("allocator/web");
    for line in [&["ci", "--no-audit", "--no-fund"][..], &["run", "check"]] {
        install::step(Command::new("npm").args(line).current_dir(&web))?;
    }
    ignored_tests::run("web_ui", "", 1, &[("HEADROOM_PAGE", web)])
}
