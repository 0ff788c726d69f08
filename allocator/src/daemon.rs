//! Starts the allocator, and assembles the other layers for each term.

pub(crate) mod boxed;
pub mod command;
pub(crate) mod ensemble;
pub mod join;
pub(crate) mod leader;
pub(crate) mod router;
pub(crate) mod serve_error;
pub(crate) mod server;
pub(crate) mod services;
