//! Tests of the simulator. One program, so that it is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bad_input;
mod forecast;
mod long_jobs;
mod packing;
mod published;
mod schedule;
mod sizes;
mod swf;
