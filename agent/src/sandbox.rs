//! Puts files into a task's sandbox, takes them out, and deletes them.

pub mod access;
pub mod archive;
pub(crate) mod cache_entry;
pub mod content;
pub mod fetcher;
pub mod removal;
pub(crate) mod spare;
pub(crate) mod thinned;
pub(crate) mod usage;
