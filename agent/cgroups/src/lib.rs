//! The agent's cgroups on hosts with cgroup v1, v2 or both.
//!
//! This module owns the cgroups of guaranteed containers, of revocable containers and of supervisors
//! in every usable hierarchy (`naming`), and all writes to them. Where systemd manages cgroup v2, they
//! are slices (`systemd`). It does not read counters (see `agent/measure`).
//!
//! Revocable containers are beside the parent, not in it: a cgroup of the idle class yields the CPU
//! only to its siblings. In the parent, lent work would take CPU from all other programs of the node.
//!
//! It changes no other cgroup, with one exception: on v2 it enables the necessary controllers in
//! the ancestors of `<parent>`, as the kernel requires.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod cache_limit;
mod ceiling;
mod container;
mod control_file;
mod cpu;
mod cpuset;
mod creation;
mod devices;
mod enclosing;
mod error;
mod freezer;
mod group;
mod hierarchy;
mod io;
mod io_class;
#[cfg(test)]
mod kernel_tests;
mod kill;
mod memory;
mod naming;
mod owner;
mod pids;
mod preemption_mark;
mod previous_parents;
mod relocate;
mod remove;
mod slice;
mod startup;
mod swap;
mod systemd;
mod tree;
mod units;

pub use cache_limit::{CacheLimit, CacheUsage, LimitValue};
pub use container::ContainerCgroup;
pub use devices::can_limit_gpus;
pub use error::CgroupError;
pub use freezer::{FreezeReason, take_frozen_times};
pub use group::{Group, GroupDir};
pub use hierarchy::{Controller, Hierarchy, Mode, all_mount_points};
pub use io::IoLimit;
pub use io_class::enter_lowest_priority;
pub use memory::MemoryPeak;
pub use naming::{DEFAULT_PARENT, uses_slices};
pub use owner::{Owner, OwnerError, Ownership};
pub use previous_parents::last_parent;
pub use slice::{Demotion, Slice};
pub use startup::set_up;
pub use swap::SwapPolicy;
pub use systemd::ping_systemd;
pub use tree::Tree;
pub use units::SliceUnit;

use serde::{Deserialize, Serialize};

/// The class of a container's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    /// The requested resources are always available.
    Guaranteed,
    /// The resources can be throttled, frozen or reclaimed at any time.
    Revocable,
}

impl Class {
    pub const ALL: [Class; 2] = [Class::Guaranteed, Class::Revocable];

    pub fn other(self) -> Class {
        match self {
            Class::Guaranteed => Class::Revocable,
            Class::Revocable => Class::Guaranteed,
        }
    }

    /// The OOM score adjustment of the class. If the machine runs out of memory, the kernel kills
    /// revocable tasks first. The adjustment adds thousandths of the memory to what a process uses, so
    /// only 1,000 puts the smallest before the largest guaranteed one.
    pub fn oom_score(self) -> i32 {
        match self {
            Class::Guaranteed => 0,
            Class::Revocable => 1_000,
        }
    }
}
