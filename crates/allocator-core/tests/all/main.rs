//! Tests of the core through its commands. One program, so that it is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod acls;
mod cluster;
mod executors;
mod explain;
mod feedback;
mod gangs;
mod gate;
mod gpu_shares;
mod job_cluster;
mod lending;
mod lending_switches;
mod limits;
mod lost_registry;
mod maintenance;
mod members;
mod promotion;
mod queues;
mod random_commands;
mod record_sizes;
mod reservations;
mod resizing;
mod restart;
mod returning;
mod scheduling;
mod several_roles;
mod silence;
mod standing;
mod support;
mod tasks;
mod terms;
