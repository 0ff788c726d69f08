//! Starts, promotes and removes containers. It does not decide what runs, and does not watch: the caller waits on the
//! supervisor's pidfd.

mod discard;
mod launch;
mod network_filter;
mod process;
mod promote;
mod status;

pub use launch::Containerizer;
pub use network_filter::LazyNetworkFilter;
pub use process::{Container, age_of};
