//! The statistics of `headroom lending trial`: compares windows of time with and without lent work, and names the
//! resource on which owners suffer.
#![forbid(unsafe_code)]

pub mod resources;
pub mod statistics;
pub mod window;
