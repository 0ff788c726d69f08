//! `cargo xtask test prometheus`: runs Debian's Prometheus with the rules and queries of `deploy/monitoring`.

use anyhow::Result;

use crate::{ignored_tests, install};

pub(super) fn run() -> Result<()> {
    let binary =
        install::debian_packages("prometheus", &["prometheus"])?.join("usr/bin/prometheus");
    ignored_tests::run("prometheus", "", 1, &[("HEADROOM_PROMETHEUS", binary)])
}
