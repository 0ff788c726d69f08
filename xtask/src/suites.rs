//! The test suites that need other programs or much time. [`table`] lists them.

mod arm64;
mod closed;
mod compose;
mod first_run;
mod fresh_debian;
mod fuzz;
pub(crate) mod java;
mod lent;
mod mesos;
mod ml;
pub(crate) mod packages;
mod product;
mod prometheus;
pub(crate) mod python;
mod server;
pub(crate) mod slurm;
mod sources;
mod store;
pub(crate) mod table;
mod upgrade;
mod web_ui;
mod yarn;
