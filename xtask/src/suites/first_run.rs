//! The README's two commands on a clean clone: in a container, and as root beside a workstation's Docker and Headroom.
//! `first_run.sh` has the steps.

use anyhow::Result;

pub(super) fn run() -> Result<()> {
    super::fresh_debian::run_script("first_run.sh", &["--mount", "--net"])
}
