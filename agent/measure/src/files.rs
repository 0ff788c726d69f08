//! Reads counters from files: cgroups, PSI and /proc.
//!
//! Descriptors stay open, and many files are read in one batch: by a single io_uring submission, or
//! by `pread` where that measured faster. This module knows which file contains which metric on
//! cgroup v1 and v2. Callers decide when to read, and compute rates.

mod backend;
mod error;
mod node;
mod reader;
mod sampler;
mod task;
#[allow(unsafe_code, reason = "it shares buffers with the kernel")]
mod uring;

pub use backend::{Backend, Choice, ChoiceReport};
pub use error::{FileError, ReadFailure};
pub use node::{NodeFiles, NodeSample, memory_info};
pub use reader::{FileId, MAX_FILES, Reader};
pub use sampler::{Cadence, TaskSampler};
pub use task::{FileSample, TaskFiles};
pub use uring::BUFFER_BYTES;
