//! Headroom's decisions, pure: commands in, effects out.
//!
//! Nothing here reads a clock, a file, a socket, the environment or a random number: time and seeds
//! are arguments, effects are values. That is what makes it testable, simulable and fast. The
//! allocator drives [`machine::Machine`], and [`gate`] says when its effects may leave.
//!
//! There are four layers: `collections`, `model`, `policy` and `machine`. Each uses only those before it.
//! Other crates name the modules of `model` without their layer.
#![forbid(unsafe_code)]

mod collections;
pub mod gate;
pub mod machine;
mod model;
mod policy;

pub use model::recent_maximum::MEMORY_WINDOW;
pub use model::{
    accept, access, agent_status, agents, allocations, capability, command, constraint, domain,
    effect, epoch, executor, feedback, filter, fit, frameworks, gang, inverse, ledger, lending,
    limits, losses, maintenance, minimum, node, offer, pattern, quota, record, request, roles,
    seat, shared_gpus, tasks, volume, wants,
};
pub use policy::{
    explain, queue,
    schedule::{MIN_WAIT, nodes::MAX_STOP_TIME},
};
