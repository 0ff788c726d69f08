//! The names and the bounds of a task's output files.

use serde::{Deserialize, Serialize};

/// The names of the outputs.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// The size of the kept output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// Maximum size of a file; 0 means no limit.
    pub bytes: u64,
    /// Maximum number of files per output: `stdout`, `stdout.1` and so on.
    pub files: u32,
}
