//! The values that all parts of Headroom exchange: time, IDs, amounts of resources, task states and
//! the reports of nodes. This crate does no I/O and makes no scheduling decision.
#![forbid(unsafe_code)]

pub mod allowed_users;
pub mod forecast;
pub mod ids;
pub mod indices;
pub mod kind;
pub mod names;
pub mod ports;
pub mod report;
pub mod reservation;
pub mod resources;
pub mod role_names;
pub mod secrets;
pub mod task_status;
pub mod task_variables;
pub mod time;
pub mod time_use;
