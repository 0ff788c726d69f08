//! Replays real traces through Headroom's own decisions: how accurate forecasts are, and what
//! lending gains and risks.
//!
//! The simulator decides nothing itself. Forecasts come from `headroom_agent_core::forecast`, placement
//! from `headroom_allocator_core::machine`.
#![forbid(unsafe_code)]

mod control_plane;
pub mod forecast;
pub mod long_jobs;
pub mod packing;
pub mod schedule;
pub mod seed;
pub mod sizes;
pub mod trace;
