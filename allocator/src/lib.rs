//! The allocator: the daemon round `headroom-allocator-core`.
//!
//! It owns the services (gRPC for agents, frameworks and operators; text for browsers and scrapers),
//! the clock, the registry on disk and the thread that the core runs on. That core decides who gets which
//! resources, and `headroom-jobs` what becomes of each job's tasks.
#![forbid(unsafe_code)]

pub mod agents;
mod boxed;
pub mod command;
pub mod config;
mod convert;
pub mod driver;
mod ensemble;
mod events;
pub mod frameworks;
pub mod history;
pub mod http;
mod inputs;
mod job_api;
pub mod jobs;
pub mod join;
mod leader;
mod lease;
mod lending_report;
mod listeners;
mod members;
mod mesos;
pub mod metrics;
pub mod operator;
mod peers;
pub mod registry;
mod rights;
mod router;
mod serve_error;
mod server;
mod services;
mod state_file;
mod task_archive;
mod task_metadata;
mod view;
mod web_ui;

pub use boxed::{Boxed, serve, start};
pub use config::Config;
pub use convert::Wrong;
pub use headroom_server::log;
pub use leader::Running;
pub use serve_error::ServeError;
