//! `headroom simulate long-jobs`: how much work do long jobs lose on lent servers, and when do they finish?
//!
//! Each series of a trace is the usage of a server that only lends. Jobs of one size arrive at random. The core places
//! them, the job engine restarts and moves them, and each node runs the agent's forecast and reclaimer.

mod arguments;
mod cluster;
mod command;
mod node;
mod servers;
mod summary;

pub use arguments::{Arguments, Half, LongJobsError};
pub use command::{run, simulate};
pub use summary::{Row, Summary};
