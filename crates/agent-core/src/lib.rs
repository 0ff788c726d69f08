//! The decisions of the node agent, pure: inputs and the time in, actions out.
//!
//! Nothing here reads a clock, a file, a socket or a random number. The agent's threads and the tasks'
//! supervisors do that, and ask here what follows.
#![forbid(unsafe_code)]

pub mod cache;
pub mod disk_space;
pub mod exit;
pub mod failure;
pub mod forecast;
pub mod full_disk;
pub mod glob;
pub mod guard;
pub mod latecomers;
pub mod lending_hours;
pub mod link;
pub mod local_lending;
pub mod order;
pub mod owner_ports;
pub mod owners;
pub mod reclaim;
pub mod retention;
pub mod status_update;
pub mod task;
pub mod tasks;
pub mod termination;
pub mod timeline;
pub mod unavailable;
pub mod update_queue;
pub mod usage;
