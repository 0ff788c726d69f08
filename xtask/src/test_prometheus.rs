//! `cargo xtask test prometheus`: runs Debian's Prometheus with the rules and queries of `deploy/monitoring`.

use anyhow::Result;

use crate::{ignored_tests, install};

pub(crate) const WORD: &str = "prometheus";

pub(crate) fn run() -> Result<()> {
    let binary = install::debian_packages(WORD, &[WORD])?.join("usr/bin/prometheus");
    ignored_tests::run(WORD, "", 1, &[("HEADROOM_PROMETHEUS", binary)])
}
