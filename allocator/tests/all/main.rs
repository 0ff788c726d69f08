//! Tests of the allocator with real clients, over the wire. One program, so that it is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod apis;
mod configuration;
mod damage;
mod find;
mod full_disk;
mod history;
mod jobs;
mod launch;
mod lending_report;
mod log;
mod maintenance;
mod mesos_counts;
mod mesos_frameworks;
mod mesos_operator;
mod principals;
mod quota;
mod refusals;
mod reservations;
mod restart;
mod roles;
mod slow_disk;
mod standing;
mod support;
mod web;
