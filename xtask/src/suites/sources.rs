//! `cargo xtask test sources`: checks the GitHub workflows, and the dependencies against RustSec's advisories.

use std::process::Command;

use anyhow::Result;

use crate::{install, tally, workspace};

const ACTIONLINT: &str = "actionlint=1.7.12";
const DENY: &str = include_str!("../../../.ci/deny.txt");

pub(super) fn run() -> Result<()> {
    let actionlint = install::conda_package("actionlint", ACTIONLINT)?.join("bin/actionlint");
    install::step(Command::new(actionlint).current_dir(workspace::root()))?;
    tally::print(1, 0);
    let tools = install::python_tools("deny", DENY)?;
    let deny =
        |arguments| install::step(workspace::cargo_like(tools.join("cargo-deny")).args(arguments));
    match deny(["fetch", "db"]) {
        Ok(()) => deny(["check", "advisories"]).map(|()| tally::print(1, 0)),
        Err(error) => {
            println!("{error:#}\nskipped advisories: their database cannot be fetched from GitHub");
            tally::print(0, 1);
            Ok(())
        }
    }
}
