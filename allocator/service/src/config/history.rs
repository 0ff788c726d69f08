//! How much of what has ended the allocator remembers.

/// Default bounds on ended frameworks and tasks, as in Mesos.
pub const DEFAULT_BOUNDS: Bounds = Bounds { frameworks: 50, tasks_a_framework: 1_000 };
/// Bound on the ended tasks of all frameworks together; the oldest go first.
pub const MAX_ENDED_TASKS: usize = 50_000;

/// Bounds on ended frameworks and tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Frameworks.
    pub frameworks: usize,
    /// Tasks of each framework.
    pub tasks_a_framework: usize,
}
