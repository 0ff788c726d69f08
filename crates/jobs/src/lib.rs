//! The job engine: one state machine for tasks, arrays, gangs, services and scheduled jobs.
//!
//! [`engine::Engine`] reads the effects of the allocator's core and users' changes, and answers with commands, launches
//! and records. It reads no file, variable or clock, except for the system's time zones, and knows no wire format.
//! The crate's README has the layout, and what may fail.
#![forbid(unsafe_code)]

pub mod attempt;
mod backoff;
pub mod bad_nodes;
pub mod calls;
pub mod checkpoint;
pub mod context;
mod controller;
pub mod data_location;
pub mod diagnosis;
pub mod engine;
pub mod error;
pub mod exit_wording;
mod expiry;
pub mod interruptions;
pub mod job;
mod judge;
pub mod kinds;
mod lent_ports;
mod lent_sizes;
pub mod limits;
pub mod migrate;
pub mod records;
pub mod results;
mod rollout;
pub mod rows;
pub mod schedule;
pub mod sizing;
mod sparse;
pub mod spec;
mod starvation;
pub mod stored;
pub mod task;
pub mod verdict;
