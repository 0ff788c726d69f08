//! Keeps two attempts of a task from writing to the same place outside of their sandboxes.
//!
//! The allocator starts a task again when it has not heard from its node for the agent timeout. The node's lease expires
//! before that, and the supervisor then pauses the task. It does not kill it, because the allocator may only be down.
//!
//! | what fails | what follows |
//! |---|---|
//! | the link, the agent or the allocator, for less than the lease | nothing |
//! | one of them for longer, and the task has not started again | the task is paused, and goes on with the next lease |
//! | the task has started again elsewhere | the order to kill it comes before the next lease, and it never runs again |
//! | the supervisor | its task is killed with it |

use super::Members;
use crate::containers::{
    ContainerSpec, Layout,
    time_file::{TimeFile, since_boot},
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{collections::BTreeSet, path::Path, time::Duration};

const PAUSED_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A paused task goes on when the node has had a lease for this long, in which orders to kill it have arrived.
const RESUME_DELAY: Duration = Duration::from_secs(2);
/// Processes can fork until their signal arrives. The next poll stops what so many rounds have missed.
const MAX_STOP_ROUNDS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    NeverPaused,
    Paused { has_lease_since: Option<Duration> },
    Resumed,
}

pub struct Fence {
    lease_expiry: TimeFile,
    state: State,
    /// By [`since_boot`].
    next_poll: Duration,
}

impl Fence {
    /// `None`: the task runs on without a lease. `dir` has the state files of its container.
    pub fn of(dir: &Path, spec: &ContainerSpec) -> Option<Self> {
        let needs_lease = spec.job.as_ref()?.needs_lease && can_write_outside_of_sandbox(spec);
        let lease_expiry = Layout::of_container(dir)?.lease_expiry();
        needs_lease.then_some(Self {
            lease_expiry,
            state: State::NeverPaused,
            next_poll: Duration::ZERO,
        })
    }

    /// A paused task gets no grace period, in which it could still write.
    pub const fn is_paused(&self) -> bool {
        matches!(self.state, State::Paused { .. })
    }

    pub fn has_paused(&self) -> bool {
        self.state != State::NeverPaused
    }

    pub fn until_next_poll(&self) -> Duration {
        self.next_poll.saturating_sub(since_boot())
    }

    /// Pauses or resumes the task if that is due.
    pub fn poll(&mut self, members: &Members) {
        let now = since_boot();
        if now < self.next_poll {
            return;
        }
        let expiry = self.lease_expiry.get().unwrap_or_default();
        self.state = match self.state {
            _ if now >= expiry => {
                stop_all(members);
                State::Paused { has_lease_since: None }
            }
            State::Paused { has_lease_since: Some(since) } if now >= since + RESUME_DELAY => {
                for pid in members.pids() {
                    let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
                }
                State::Resumed
            }
            State::Paused { has_lease_since } => {
                State::Paused { has_lease_since: has_lease_since.or(Some(now)) }
            }
            running => running,
        };
        self.next_poll = if self.is_paused() { now + PAUSED_POLL_INTERVAL } else { expiry };
    }
}

/// The freezer would not do: the agent thaws cgroups for its own purposes, and an agent without root has none.
fn stop_all(members: &Members) {
    let mut stopped = BTreeSet::new();
    for _ in 0..MAX_STOP_ROUNDS {
        let new: Vec<_> = members.pids().into_iter().filter(|pid| stopped.insert(*pid)).collect();
        if new.is_empty() {
            return;
        }
        for pid in new {
            let _ = kill(Pid::from_raw(pid), Signal::SIGSTOP);
        }
    }
}

fn can_write_outside_of_sandbox(spec: &ContainerSpec) -> bool {
    let of_docker = spec.docker.iter().flat_map(|docker| &docker.volumes);
    let has_writable_mount = of_docker.chain(&spec.mounts).any(|volume| {
        !volume.read_only && (volume.host_path.starts_with('/') || volume.named.is_some())
    });
    let mut of_image = spec.image.iter().flat_map(|image| &image.mounts);
    let sees_writable_paths = match &spec.isolation {
        Some(isolation) => isolation.shared().next().is_some(),
        None => spec.docker.is_none(),
    };
    has_writable_mount || sees_writable_paths || of_image.any(|mount| !mount.read_only)
}
