//! The agent's parts with the real kernel, cgroups and processes.

mod allocations;
mod checks;
mod containers;
mod executors;
mod fetcher;
mod files;
mod groups;
mod http;
mod limits;
mod meter;
mod metrics;
mod nesting;
mod rotation;
mod support;
mod tasks;
mod web;
