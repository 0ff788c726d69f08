//! The state machines of jobs: which tasks start, restart or are replaced, and at what size.
//!
//! Nothing here reads a file, a variable or a clock, but for the system's time zones.
#![forbid(unsafe_code)]

pub mod array;
pub mod data_location;
pub mod gang;
pub mod job_state;
pub mod restart;
pub mod rollout;
pub mod schedule;
pub mod sizing;
