//! What the allocator and the agent both do as daemons: they accept connections, ask who calls, refuse
//! web pages of others, and write a log.
#![forbid(unsafe_code)]

pub mod callers;
pub mod clock;
pub mod connections;
pub mod descriptors;
pub mod file;
pub mod log;
pub mod origin;
pub mod route;
pub mod users;
