//! The node agent. It runs tasks in cgroups, measures each with the kernel's counters, and reclaims
//! lent resources when their owner needs them.

pub mod cgroup;
pub mod config;
pub mod daemon;
pub mod guard;
pub mod http;
pub mod link;
pub mod measure;
pub mod meter;
pub mod runtime;
pub mod sandbox;
pub mod state;
pub mod sys;
pub mod tasks;
