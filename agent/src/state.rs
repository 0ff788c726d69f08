//! The files in the state directory that must survive the agent.

pub mod checkpoint;
pub mod identity;
