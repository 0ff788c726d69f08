//! What each kind of job adds to the rules that all tasks share.

pub mod batch;
pub(crate) mod cron;
pub mod gang;
pub mod service;
