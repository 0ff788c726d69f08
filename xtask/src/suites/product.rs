//! The suites that select from the ordinary tests of the whole product, or run them in a long form.

use std::env;

use anyhow::Result;

use super::mesos::{self, HA_KILLS};
use crate::runner::{self, Options, binaries::PRODUCT};

const DRILL_KILLS: &str = "HEADROOM_DRILL_KILLS";
const FAILOVER_TESTS: [&str; 5] = ["ha::", "ha_cuts::", "ha_slow::", "ha_followers::", "ha_jobs::"];

pub(super) fn run() -> Result<()> {
    runner::run_matching(&["--test", "idle", "--test", PRODUCT], &[], &Options::default())
}

pub(super) fn run_security() -> Result<()> {
    let options = Options { shows_output: true, ..Options::default() };
    runner::run_matching(&["--test", PRODUCT], &["security::"], &options)
}

pub(super) fn run_drill() -> Result<()> {
    run_long(&["drill"], DRILL_KILLS, &env::var(DRILL_KILLS).unwrap_or_else(|_| "25".into()))
}

pub(super) fn run_failover() -> Result<()> {
    let kills = env::var(HA_KILLS).unwrap_or_else(|_| "100".into());
    run_long(&FAILOVER_TESTS, HA_KILLS, &kills)?;
    mesos::run_jobs(&kills)
}

fn run_long(filters: &[&str], variable: &str, kills: &str) -> Result<()> {
    runner::run_matching(&["--test", PRODUCT], filters, &Options::long(&[(variable, kills.into())]))
}
