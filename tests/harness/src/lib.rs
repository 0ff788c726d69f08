//! Starts the real programs as a cluster, and removes all that they leave: for tests, benchmarks and
//! demos. It uses none of the product's crates, so it sees what a user sees. A step that fails panics.

pub mod binaries;
pub mod cgroups;
pub mod cluster;
pub mod command;
pub mod daemon;
mod guard;
pub mod ports;
pub mod wait;
pub mod workspace;

/// The output of the command line with `--json`.
pub type Json = serde_json::Value;

/// Whether a cluster can run here. If not, prints the reason.
#[must_use]
pub fn can_run() -> bool {
    if !nix::unistd::geteuid().is_root() {
        println!("skipped: needs root");
        return false;
    }
    if cgroups::mount_points().is_empty() {
        println!("skipped: no cgroups are mounted");
        return false;
    }
    true
}
