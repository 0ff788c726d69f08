//! Runs the decisions of allocator and agent in simulated clusters under faults (CONTRIBUTING.md).
#![forbid(unsafe_code)]

pub mod cluster;
pub mod guard;
