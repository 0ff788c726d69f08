//! The processes of a container: those in its cgroup, and all descendants of the supervisor.
//!
//! A promoted container has its processes in the cgroup of the other class.
//!
//! The supervisor is a subreaper, so all processes of the task remain its descendants, even if they
//! fork twice or leave the cgroup. A task has ended when the supervisor has no child left, which
//! waitpid reports without reading /proc.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::isolation::Namespaces;
use crate::containers::SupervisorSpec;
use crate::outputs::Pace;
use headroom_agent_cgroups::{
    CgroupError, Class, ContainerCgroup, Controller, Group, GroupDir, Hierarchy, MemoryPeak, Tree,
};
use headroom_agent_core::{
    exit::{FinalUsage, ProcessUsage},
    unavailable::Absence,
};
use headroom_linux::{log_line, pidfd};
use headroom_server::children;

const MIN_PEAK_WITH_CACHE_BYTES: u64 = 16 << 20;
const PAUSE: Duration = Duration::from_millis(10);
/// Time for killing remaining processes before the exit is written with a list of them.
pub const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// The cgroups of the container: first the initial one, then that of the other class. Empty without
/// cgroups.
#[derive(Clone)]
pub struct Members {
    groups: Vec<ContainerCgroup>,
    /// The cgroup of the container around this one. Its limit can be the one that was exceeded.
    outer: Option<ContainerCgroup>,
    /// Of an isolated container, once they exist.
    pub(super) namespaces: Option<Arc<Namespaces>>,
}

impl Members {
    pub(super) fn new(groups: Vec<ContainerCgroup>, outer: Option<ContainerCgroup>) -> Members {
        Members { groups, outer, namespaces: None }
    }

    /// Whether a container that started in `class` runs on lent resources now.
    pub(super) fn is_lent(&self, class: Class) -> bool {
        class == Class::Revocable && !self.groups.get(1).is_some_and(|other| other.exists())
    }

    /// Whether the meter has killed the container, which it does without the supervisor.
    pub(super) fn is_preempted(&self, class: Class) -> bool {
        class == Class::Revocable && self.groups.first().is_some_and(|it| it.preemption().is_some())
    }

    /// Puts processes that Docker has started into the idle I/O class, if the container is lent.
    pub fn set_io_class(&self, class: Class) {
        if let Some(group) = self.groups.first().filter(|_| self.is_lent(class)) {
            group.force_idle_io_class();
            group.set_threads_io_class(true);
        }
    }

    /// The pace of the output, if the container is lent.
    pub(super) fn pace(&self, class: Class) -> Option<Pace> {
        let [lent, guaranteed] = &self.groups[..] else { return None };
        let top = self.outer.as_ref().unwrap_or(lent).dir(Controller::Io);
        let parent =
            top.and_then(|top| Some(GroupDir { path: top.path.parent()?.into(), v2: top.v2 }));
        let promoted = guaranteed.distinct_dirs().first()?.to_path_buf();
        self.is_lent(class).then(|| Pace::new(parent, promoted))
    }

    /// A process with a single thread joins the cgroup through these files.
    pub(super) fn join_files(&self) -> Vec<PathBuf> {
        self.groups.first().map(|cgroup| cgroup.join_files()).unwrap_or_default()
    }

    /// For processes beside a Docker container, such as its fetcher. Docker and systemd make cgroups in the task's.
    pub(super) fn helper_join_files(&self) -> Result<Vec<PathBuf>, CgroupError> {
        self.groups.first().map_or(Ok(Vec::new()), |cgroup| cgroup.leaf_join_files("helpers"))
    }

    /// The name of the cgroup relative to the mount points, if there is one.
    pub fn group_name(&self) -> Option<&str> {
        self.groups.first().map(|cgroup| cgroup.name())
    }

    /// The cgroup's directory in cgroup v2, if there is one.
    pub fn unified_dir(&self) -> Option<&Path> {
        Some(&self.groups.first()?.dir(Controller::Unified)?.path)
    }

    /// The new cgroup if the container has been promoted, which means that its first process `main`
    /// is there.
    pub fn promoted_to(&self, main: i32) -> Option<&ContainerCgroup> {
        let other = self.groups.get(1).filter(|group| group.exists())?;
        other.procs().is_ok_and(|procs| procs.contains(&main)).then_some(other)
    }

    /// All running processes.
    pub fn pids(&self) -> Vec<i32> {
        let mut pids = descendants(std::process::id() as i32);
        for group in &self.groups {
            match group.procs() {
                Ok(procs) => pids.extend(procs),
                Err(e) => log_line!("cannot list the processes of the cgroup: {e}"),
            }
        }
        pids.sort_unstable();
        pids.dedup();
        pids
    }

    /// A frozen process acts on no signal.
    pub(crate) fn thaw(&self) {
        for group in self.groups.iter().filter(|group| group.exists()) {
            if let Err(e) = group.thaw() {
                log_line!("cannot thaw the cgroup: {e}");
            }
        }
    }

    /// Sends SIGTERM to all processes.
    pub(crate) fn terminate(&self) {
        for pid in self.pids() {
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
    }

    /// Kills all processes, for at most `timeout`. Returns those that are left.
    pub fn kill_all(&self, timeout: Duration, mut reaped: impl FnMut(Pid, WaitStatus)) -> Vec<i32> {
        let deadline = Instant::now() + timeout;
        loop {
            for group in &self.groups {
                match Group::kill_all(group, PAUSE) {
                    Ok(()) | Err(CgroupError::NotEmpty { .. }) => {}
                    Err(e) => log_line!("cannot kill the cgroup: {e}"),
                }
            }
            for pid in descendants(std::process::id() as i32) {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            reap(&mut reaped);
            let left = self.pids();
            if left.is_empty() || Instant::now() >= deadline {
                return left;
            }
            for pid in left {
                // A killed lent task gets no CPU for freeing its memory while owners use all of them.
                let _ = pidfd::open(pid).and_then(pidfd::release_memory);
            }
            sleep(PAUSE);
        }
    }

    pub(super) fn shared_memory_bytes(&self) -> Option<u64> {
        self.groups.first()?.shared_memory_bytes().ok()
    }

    pub(super) fn memory_peak(&self) -> Option<MemoryPeak> {
        self.groups.first()?.open_memory_peak().ok()
    }

    /// The total usage. For a promoted container, the sum of both cgroups.
    pub fn usage(&self) -> FinalUsage {
        let Some((first, others)) = self.groups.split_first() else {
            let mut usage = FinalUsage::default();
            let reason = "the agent may not make cgroups here";
            usage.absences.extend(
                ["cpu_usage_ns", "cpu_wait_ns", "memory_peak_bytes", "oom_kills", "limit_ooms"]
                    .map(|what| Absence::new(what, reason)),
            );
            return usage;
        };
        let others = others.iter().filter(|group| group.exists()).map(usage_of);
        let mut usage = others.fold(usage_of(first), FinalUsage::plus);
        // The outer cgroup's counters include those of its descendants.
        let of_outer = self.outer.as_ref().and_then(|outer| outer.limit_ooms().ok());
        usage.limit_ooms = of_outer.max(usage.limit_ooms);
        usage
    }
}

/// The container's group, which the agent made, and the one it would be promoted to, and the one that they
/// are in.
type Groups = (Vec<ContainerCgroup>, Option<ContainerCgroup>);

pub(super) fn open_groups(
    launch: &SupervisorSpec,
    hierarchy: Result<Hierarchy, CgroupError>,
) -> Result<Groups, String> {
    let Some(place) = &launch.cgroup else { return Ok(Groups::default()) };
    let reported = |e: CgroupError| e.to_string();
    let hierarchy = hierarchy.map_err(reported)?;
    let tree = Tree::reopen(&hierarchy, &place.parent, &place.controllers).map_err(reported)?;
    let open = |class| launch.spec.group(&tree, class).map_err(reported);
    let (cgroup, other) = (open(launch.spec.class)?, open(launch.spec.class.other())?);
    if !cgroup.exists() {
        return Err(format!("the control group {} does not exist", cgroup.name()));
    }
    let outer = launch.spec.outer();
    let outer = outer.map(|outer| tree.open_existing(launch.spec.class, &outer.container));
    Ok((vec![cgroup, other], outer.transpose().map_err(reported)?))
}

fn usage_of(group: &ContainerCgroup) -> FinalUsage {
    let mut usage = FinalUsage::default();
    let mut read = |what: &str, value: Result<u64, CgroupError>| match value {
        Ok(value) => Some(value),
        Err(e) => {
            usage.absences.push(Absence::new(what, e.to_string()));
            None
        }
    };
    let cpu_usage_ns = read("cpu_usage_ns", group.cpu_usage_ns());
    let cpu_wait_ns = read("cpu_wait_ns", group.cpu_wait_ns());
    let memory_peak_bytes = read("memory_peak_bytes", group.memory_peak_bytes());
    let oom_kills = read("oom_kills", group.oom_kills());
    let limit_ooms = read("limit_ooms", group.limit_ooms());
    // The kernel flushes its statistics for that file, which would slow down a batch.
    let matters = memory_peak_bytes > Some(MIN_PEAK_WITH_CACHE_BYTES);
    let cache_bytes = if matters { group.cache_bytes().unwrap_or(0) } else { 0 };
    FinalUsage {
        cpu_usage_ns,
        cpu_wait_ns,
        memory_peak_bytes,
        cache_bytes,
        oom_kills,
        limit_ooms,
        ..usage
    }
}

/// Of all children that this process has waited for, with those that they have waited for.
pub(super) fn usage_of_children() -> ProcessUsage {
    const BLOCK_BYTES: u64 = 512;
    let Ok(usage) = getrusage(UsageWho::RUSAGE_CHILDREN) else { return ProcessUsage::default() };
    ProcessUsage {
        max_rss_bytes: usage.max_rss().unsigned_abs() << 10,
        read_bytes: usage.block_reads().unsigned_abs() * BLOCK_BYTES,
        write_bytes: usage.block_writes().unsigned_abs() * BLOCK_BYTES,
    }
}

/// Waits for every ended child. Returns whether others are left.
pub(super) fn reap(reaped: &mut impl FnMut(Pid, WaitStatus)) -> bool {
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
        match status.pid() {
            Some(pid) => reaped(pid, status),
            // There are children, but none has ended.
            None => return true,
        }
    }
    false
}

/// All running descendants of `root`.
pub(crate) fn descendants(root: i32) -> Vec<i32> {
    let mut found = Vec::new();
    let mut next = children::of(root);
    while let Some(pid) = next.pop() {
        next.extend(children::of(pid));
        if is_running(pid) {
            found.push(pid);
        }
    }
    found
}

/// Whether a process is running. An ended one that no one has waited for still exists in /proc.
fn is_running(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(')').and_then(|(_, fields)| fields.split_whitespace().next());
    state.is_some_and(|state| !matches!(state, "Z" | "X" | "x"))
}
