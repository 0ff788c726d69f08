//! Tests of the agent's decisions. One program, so that it is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod crashes;
mod deadlines;
mod headroom_forecast;
