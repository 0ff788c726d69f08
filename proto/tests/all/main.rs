//! The wire formats, and that the generated code is current.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod drift;
mod images;
mod json;
mod mesos_files;
mod mesos_format;
mod mesos_json;
mod mesos_recordio;
mod mesos_wire;
mod random;
