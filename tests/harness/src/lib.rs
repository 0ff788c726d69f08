//! Starts the real programs as a cluster, and removes all that they leave: for tests, benchmarks and
//! demos. It uses none of the product's crates, so it sees what a user sees. A step that fails panics.

pub mod binaries;
pub mod cgroups;
pub mod cluster;
pub mod command;
pub mod daemon;
pub mod guard;
pub mod namespaces;
pub mod ports;
pub mod receiver;
pub mod wait;
pub mod workspace;

/// The output of the command line with `--json`.
pub type Json = serde_json::Value;

/// Whether a cluster can run here. If not, reports a skip.
#[must_use]
pub fn can_run() -> bool {
    headroom_test_support::is_privileged()
}

/// Whether the allocator can tell a task of root from root here. If not, reports a skip.
#[must_use]
pub fn can_identify_tasks() -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let has_v2 = mounts.contains(" - cgroup2 ");
    if !has_v2 {
        headroom_test_support::skip!("only a cgroup v2 hierarchy tells tasks from their users");
    }
    has_v2
}
