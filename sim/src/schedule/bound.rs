//! Offline bounds for the time-step model, which no schedule can beat, and reference schedules for
//! comparison.

pub mod flow;
pub mod peak;
mod prices;
pub mod simplex;
pub mod slots;
