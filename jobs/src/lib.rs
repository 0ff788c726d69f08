//! Jobs: what somebody wants to run until they say otherwise. When their tasks start again, and the job files
//! that people already have, read into plain types.
//!
//! Nothing here reads a file, a variable or a clock, but for the system's time zones. The caller hands in a function
//! that reads files.
#![forbid(unsafe_code)]

pub mod array;
pub mod compose;
pub mod course;
pub mod data_location;
pub mod gang;
pub mod probation;
pub mod restart;
pub mod schedule;
pub mod sizing;
