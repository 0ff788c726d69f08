//! What the processes of a task do, by proc_pid_stat(5) and proc_pid_wchan(5). It needs no tool in the task's image.

use headroom_linux::{clock::ticks_per_second, memory::page_bytes};
use headroom_proto::v1::{ProcessList, TaskProcess};
use headroom_types::resources::MIB;
use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
};

const MAX_PROCESSES: usize = 10_000;
const MAX_COMMAND_BYTES: u64 = 200;
/// Parts of the names of the kernel's functions in which a thread sleeps. They differ among kernels.
const WAITS: [(&[&str], &str); 8] = [
    (&["futex"], "waits for a lock or another thread"),
    (&["locks_", "flock", "fcntl_setlk"], "waits for a file lock"),
    (&["pipe_", "fifo_open", "wait_for_partner"], "waits for a pipe"),
    (&["do_wait", "kernel_clone"], "waits for a child"),
    (&["nanosleep"], "sleeps on a timer"),
    (&["poll", "select"], "waits for input or a timeout"),
    (
        &["sk_wait", "skb_", "sock", "inet_", "unix_", "tcp_", "wait_woken"],
        "waits for the network or a terminal",
    ),
    (&["sigsuspend", "sigtimedwait", "pause"], "waits for a signal"),
];

fn activity(state: &str, function: &str) -> String {
    let is_frozen = ["refrigerator", "freezer"].iter().any(|part| function.contains(part));
    let known = WAITS.iter().find(|(parts, _)| parts.iter().any(|part| function.contains(part)));
    match (state, known) {
        _ if is_frozen => "is frozen".to_owned(),
        ("R", _) => "runs or waits for a CPU".to_owned(),
        ("T" | "t", _) => "is stopped".to_owned(),
        ("Z" | "X", _) => "has exited".to_owned(),
        ("D", None) => "waits for a disk or file server".to_owned(),
        (_, Some((_, words))) => (*words).to_owned(),
        _ if ["", "0"].contains(&function) => "sleeps".to_owned(),
        _ => format!("sleeps in {function}"),
    }
}

/// The fields behind the name, which may contain anything.
fn stat(dir: &Path) -> Option<Vec<String>> {
    let text = String::from_utf8_lossy(&fs::read(dir.join("stat")).ok()?).into_owned();
    Some(text.rsplit_once(')')?.1.split_whitespace().map(str::to_owned).collect())
}

/// `None`: it has exited.
fn describe(pid: i32) -> Option<TaskProcess> {
    const USER_TICKS: usize = 11;
    const SYSTEM_TICKS: usize = 12;
    const RESIDENT_PAGES: usize = 21;
    let dir = Path::new("/proc").join(pid.to_string());
    let fields = stat(&dir)?;
    let number = |at: usize| fields.get(at)?.parse::<f64>().ok();
    let mut command = Vec::new();
    File::open(dir.join("cmdline")).ok()?.take(MAX_COMMAND_BYTES).read_to_end(&mut command).ok()?;
    let mut process = TaskProcess {
        pid: *headroom_server::children::pids_of(pid).last()?,
        command: String::from_utf8_lossy(&command).replace('\0', " ").trim_end().to_owned(),
        cpu_seconds: (number(USER_TICKS)? + number(SYSTEM_TICKS)?) / ticks_per_second()? as f64,
        memory_mib: number(RESIDENT_PAGES)? * page_bytes() as f64 / MIB,
        ..TaskProcess::default()
    };
    for thread in fs::read_dir(dir.join("task")).ok()?.flatten().map(|entry| entry.path()) {
        let Some(state) = stat(&thread).and_then(|fields| fields.into_iter().next()) else {
            continue;
        };
        let function = fs::read_to_string(thread.join("wchan")).unwrap_or_default();
        *process.threads.entry(activity(&state, &function)).or_default() += 1;
    }
    Some(process)
}

pub(super) fn list(pids: impl IntoIterator<Item = i32>) -> ProcessList {
    ProcessList { processes: pids.into_iter().take(MAX_PROCESSES).filter_map(describe).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_function_is_named_and_a_hidden_one_is_not() {
        let found = [("S", "futex_do_wait"), ("S", "do_mq"), ("S", "0"), ("D", "__refrigerator")];
        assert_eq!(
            found.map(|(state, function)| activity(state, function)),
            ["waits for a lock or another thread", "sleeps in do_mq", "sleeps", "is frozen"]
        );
    }
}
