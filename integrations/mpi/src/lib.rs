//! Gangs: one command on several nodes at once, each with its rank, as MPI and distributed training need it.
//!
//! [`Gang`] decides when the ranks start, are killed and start again; it does no I/O. [`pmi`] lets the ranks of an
//! MPI program find each other.
#![forbid(unsafe_code)]

mod attempt;
mod gang;
pub mod pmi;

pub use attempt::{Attempt, Turn};
pub use gang::{Collected, Gang, GangSpec, Next, Placement};
