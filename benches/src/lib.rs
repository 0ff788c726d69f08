//! Benchmarks of Headroom. Each subject has a module; [`report::Report`] collects their results.
//!
//! This crate owns clocks, workloads and metrics. The product does not depend on it.

pub mod agent_cost;
pub mod agent_restart;
pub mod allocation;
pub mod cluster;
pub mod criterion;
pub mod encryption;
pub mod error;
pub mod failover;
pub mod latency;
pub mod lending_off;
pub mod loopback;
pub mod machine;
pub mod mesos;
pub mod outcome;
pub mod polling;
pub mod report;
pub mod restart;
pub mod slow_clients;
pub mod switch_cost;
pub mod web_ui;
pub mod wire;

mod others;
mod process;
mod runtime;
mod scheduler;
mod table;
