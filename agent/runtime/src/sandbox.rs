//! Checks access to sandboxes, measures their size, and reuses their input files.

pub mod access;
pub(crate) mod spare;
pub mod usage;
