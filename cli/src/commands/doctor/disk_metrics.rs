//! Whether the agent can measure block latency and fsync time here.

use headroom_agent_measure::probe::untimed_file_systems;

use super::{Finding, is_from};

/// The first Linux whose eBPF programs can count block I/O.
const BLOCK_LINUX: (u32, u32) = (5, 12);

pub(super) fn check(release: &str) -> Finding {
    if !is_from(release, BLOCK_LINUX) {
        let cost = "no block latency and no fsync time, so harm on a disk goes unnoticed";
        return Finding::new("disk metrics", "since Linux 5.12").or(
            false,
            cost,
            "upgrade the kernel",
        );
    }
    let untimed = untimed_file_systems();
    let found = match untimed[..] {
        [] => "block latency and fsync time".to_owned(),
        _ => format!("block latency, but no fsync time on {}", untimed.join(" and ")),
    };
    let cost = "an owner's waits for the journal of that file system go unnoticed";
    let fix = "put the agent's state_dir on a disk that owners do not use";
    Finding::new("disk metrics", found).or(untimed.is_empty(), cost, fix)
}
