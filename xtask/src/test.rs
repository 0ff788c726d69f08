//! `cargo xtask test`: runs all ordinary tests, some of them, or a suite.

use anyhow::Result;
use clap::ValueEnum as _;

use crate::{
    runner::{self, Options},
    suites::{java, table::Suite},
};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// A suite if one has this name, and otherwise a filter
    #[arg(conflicts_with_all = ["suite", "filter"])]
    name: Option<String>,
    /// Run only the tests whose names contain one of these
    #[arg(long, short, num_args = 1.., value_name = "TEXT", conflicts_with = "suite")]
    filter: Vec<String>,
    /// Run at most this many tests at once [default: as many as keep the CPUs busy]
    #[arg(long, short, conflicts_with = "suite", value_parser = clap::value_parser!(u32).range(1..))]
    jobs: Option<u32>,
    /// Run a suite instead of the ordinary tests
    #[arg(long)]
    suite: Option<Suite>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    if let Some(suite) = arguments.suite {
        return suite.run();
    }
    if let Some(name) = &arguments.name {
        if let Ok(suite) = Suite::from_str(name, false) {
            eprintln!("running the suite `{name}`; `--filter {name}` selects tests by name");
            return suite.run();
        }
        if java::run(name)? {
            return Ok(());
        }
    }
    let filters =
        Vec::from_iter(arguments.name.iter().chain(&arguments.filter).map(String::as_str));
    runner::run_matching(
        &["--tests"],
        &filters,
        &Options { jobs: arguments.jobs, ..Options::default() },
    )
}
