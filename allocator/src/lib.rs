//! The allocator: the daemon round `headroom-allocator-core`.
//!
//! It owns the services (gRPC for agents, frameworks and operators; text for browsers and scrapers),
//! the clock, the registry on disk and the thread that the core runs on. It decides nothing: every
//! decision is `headroom_allocator_core::machine::Machine`'s.
#![forbid(unsafe_code)]

mod about;
pub mod agents;
mod boxed;
pub mod config;
mod convert;
mod door;
pub mod driver;
mod ensemble;
pub mod frameworks;
pub mod history;
mod inputs;
mod job_api;
pub mod job_table;
pub mod jobs;
pub mod joining;
mod lease;
mod lending_report;
mod members;
mod mesos;
pub mod metrics;
pub mod operator;
mod page;
mod past;
mod peers;
pub mod program;
pub mod registry;
mod rights;
mod running;
mod serve_error;
mod server;
mod services;
mod socket;
mod view;
pub mod web;

pub use boxed::{Boxed, serve, start};
pub use config::Config;
pub use convert::Wrong;
pub use headroom_server::log;
pub use running::Running;
pub use serve_error::ServeError;
