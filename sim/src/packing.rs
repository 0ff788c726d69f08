//! `headroom simulate pack`: how many GPUs can be allocated before pods no longer fit?
//!
//! This is the test of the openb paper (Weng et al., *Beware of Fragmentation*, USENIX ATC 2023).
//! Pods of the trace arrive in random order, are placed at once or never, and stay. The result is
//! the allocated share of the cluster's GPUs, at the time when the requests reach the cluster's
//! capacity and beyond.
//!
//! The core places pods as for any framework that declares its tasks, in a role that may share GPUs.
//! For comparison, pods that request part of a GPU get all of it, on nodes that the core chooses or
//! on random ones.

mod arguments;
mod arrivals;
mod metrics;
mod placer;

pub use arguments::{Arguments, PackError, RunContext, run, simulate};
pub use arrivals::{Arrival, arrivals};
pub use metrics::{Packing, Row, Summary};
