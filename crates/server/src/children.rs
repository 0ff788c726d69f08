//! The children of a process, from the kernel's lists for each thread (`CONFIG_PROC_CHILDREN`).

use nix::{
    sys::{
        signal::{Signal, kill},
        wait::waitpid,
    },
    unistd::Pid,
};
use std::{fmt::Display, fs};

/// Of [`kill_all`], which a process that keeps forking could otherwise hold up for ever.
const MAX_GENERATIONS: usize = 1_000;

/// `process` is a name in `/proc`, and so are the results.
pub fn of(process: impl Display) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let children = |list: String| {
        list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<i32>>()
    };
    lists.flat_map(children).collect()
}

/// Its number in each PID namespace, from that of `/proc` to its own.
pub fn pids_of(process: impl Display) -> Vec<i32> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    line.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

/// Those of this process, by their numbers in its PID namespace. That need not be the one of `/proc`.
fn own() -> Vec<Pid> {
    let Some(depth) = pids_of("self").len().checked_sub(1) else { return Vec::new() };
    let pids = of("self").into_iter().filter_map(|child| pids_of(child).get(depth).copied());
    pids.map(Pid::from_raw).collect()
}

/// Kills and reaps the children of this process. If that is a subreaper, this reaches all its descendants.
pub fn kill_all() {
    for _ in 0..MAX_GENERATIONS {
        let mut children = own();
        children.retain(|child| kill(*child, Signal::SIGKILL).is_ok());
        if children.is_empty() {
            return;
        }
        children.into_iter().for_each(|child| _ = waitpid(child, None));
    }
}
