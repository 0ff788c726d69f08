//! The kernel's notifications that make the meter check for pressure before its timer does.
//!
//! None of them is needed: without swap, PSI reports memory pressure only when it is late. The timer bounds
//! the time to notice a shortage (`Reclaimer::next_check`).

use headroom_agent_cgroups::{Controller, Group, Tree};
use headroom_linux::poller::Source;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::fd::AsRawFd as _,
    path::Path,
};
use tracing::debug;

/// Somebody has waited for memory or reclaimed it for 5 ms, kswapd included.
const MEMORY_STALL: &str = "some 5000";
/// All lent tasks have waited for a CPU for 100 ms.
const CPU_STALL: &str = "full 100000";
/// Windows of a trigger, in microseconds. The shorter one needs `CAP_SYS_RESOURCE`.
const WINDOWS_US: [u32; 2] = [500_000, 2_000_000];

/// Opens all that this kernel has. Only the agent's own cgroups are written to.
pub(super) fn open(tree: &Tree) -> Vec<Source> {
    let mut sources = vec![("memory pressure", trigger("/proc/pressure/memory", MEMORY_STALL))];
    for lent in tree.with_predecessors().map(Tree::revocable) {
        sources.push(("memory events", memory_events(&lent)));
        if let Some(dir) = lent.dir(Controller::Unified) {
            sources.push(("CPU pressure", trigger(dir.path.join("cpu.pressure"), CPU_STALL)));
        }
    }
    let opened = sources.into_iter().filter_map(|(what, source)| {
        source.inspect_err(|error| debug!("the kernel does not signal {what}: {error}")).ok()
    });
    opened.collect()
}

/// A PSI trigger (Documentation/accounting/psi.rst). It lasts as long as its descriptor.
fn trigger(path: impl AsRef<Path>, stall: &str) -> io::Result<Source> {
    let mut file = File::options().read(true).write(true).open(path)?;
    // The kernel overwrites the last byte with a null.
    let mut set = |window_us| file.write_all(format!("{stall} {window_us}\0").as_bytes());
    set(WINDOWS_US[0]).or_else(|_| set(WINDOWS_US[1]))?;
    Ok(Source::Notifier(file))
}

/// Fires when the group, or one in it, reclaims at its memory limit.
fn memory_events(group: &Group) -> io::Result<Source> {
    let dir = group.dir(Controller::Memory).ok_or(io::ErrorKind::Unsupported)?;
    if dir.v2 {
        return File::open(dir.path.join("memory.events")).map(Source::Notifier);
    }
    let counter = Source::new_counter()?;
    let levels = File::open(dir.path.join("memory.pressure_level"))?;
    let request = format!("{} {} low,hierarchy", counter.as_raw_fd(), levels.as_raw_fd());
    fs::write(dir.path.join("cgroup.event_control"), request)?;
    Ok(Source::Counter(counter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_agent_cgroups::{Class, Hierarchy};
    use headroom_linux::{clock::now, poller::Poller};
    use std::{process::Command, time::Duration};

    /// Whether the source fires while a task in the lent cgroup reads more than its limit, on one CPU with a
    /// loop outside of it.
    fn fires(tree: &Tree, source: Source) -> bool {
        let mut poller = Poller::new().expect("a poller");
        poller.add(source);
        let task = tree.container(Class::Revocable, "reader").expect("a cgroup");
        task.set_memory_limit(16 << 20).expect("a limit");
        let file = tempfile::NamedTempFile::new_in("/var/tmp").expect("a file");
        file.as_file().set_len(64 << 20).expect("a hole");
        let join = |procs: std::path::PathBuf| format!("echo 0 > {}; ", procs.display());
        let joins: String = task.procs_files().into_iter().map(join).collect();
        let read = format!("{joins} while cat {} > /dev/null; do :; done", file.path().display());
        let on_one_cpu = |script: &str| {
            let line = ["60", "taskset", "-c", "0", "sh", "-c", script];
            Command::new("timeout").args(line).spawn().expect("a shell")
        };
        let children = [on_one_cpu(&read), on_one_cpu("while :; do :; done")];
        let has_fired = poller.wait(now() + Duration::from_secs(60));
        for mut child in children {
            let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
            nix::sys::signal::kill(pid, nix::sys::signal::SIGTERM).expect("a signal");
            child.wait().expect("its exit");
        }
        task.clear().expect("removed");
        has_fired
    }

    #[test]
    fn reclaim_and_waits_of_lent_tasks_wake_the_poller() {
        if !headroom_test_support::is_privileged() {
            return;
        }
        let parent = format!("headroom-test-{}-events", std::process::id());
        let tree = Tree::create(&Hierarchy::detect().expect("cgroups"), &parent).expect("a tree");
        let mut fired = vec![fires(&tree, memory_events(&tree.revocable()).expect("events"))];
        let pressure =
            tree.revocable().dir(Controller::Unified).map(|dir| dir.path.join("cpu.pressure"));
        match pressure.map(|path| trigger(path, CPU_STALL)) {
            Some(Ok(source)) => fired.push(fires(&tree, source)),
            other => println!("PSI triggers are not tested: {other:?}"),
        }
        tree.remove().expect("removed");
        assert!(!fired.contains(&false), "{fired:?}");
    }
}
