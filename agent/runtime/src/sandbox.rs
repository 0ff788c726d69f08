//! Puts files into a task's sandbox, takes them out, and deletes them.

pub mod access;
pub(crate) mod spare;
pub mod usage;
