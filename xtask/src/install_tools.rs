//! `cargo xtask install-tools`: installs the tools of all ordinary tests, and of some suites.

use anyhow::Result;
use headroom_test_support::Tool;

use crate::{suites::table::Suite, tools};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Also install the tools of these suites
    #[arg(value_name = "SUITE", hide_possible_values = true)]
    suites: Vec<Suite>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut needed = Tool::of_ordinary_tests();
    needed.extend(arguments.suites.iter().flat_map(|suite| suite.tools));
    tools::install_missing(&needed)?;
    tools::require(&needed)
}
