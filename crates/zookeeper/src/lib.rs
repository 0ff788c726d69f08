//! How several allocators share a ZooKeeper ensemble: who leads, for how long, and how the records
//! are stored.
//!
//! Nothing here opens a socket or reads a clock. All requests go through a [`Session`]. The allocator
//! sends them to a real ensemble; the simulator answers them from a simulated one.
#![forbid(unsafe_code)]

mod either;
pub mod election;
pub mod isolation;
pub mod lease;
pub mod registry;
mod session;

pub use session::{Changed, Failure, Operation, Session};
