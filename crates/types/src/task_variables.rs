//! Environment variables that the allocator sets for a task, and that integrations read.

/// Tells a task that has its job's variables why it starts again.
pub const RESTART_REASON_VARIABLE: &str = "HEADROOM_RESTART_REASON";

/// Is set for such a task if an earlier start may still run on a node that is cut off.
pub const FENCE_VARIABLE: &str = "HEADROOM_FENCE";
