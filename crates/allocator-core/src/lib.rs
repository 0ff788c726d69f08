//! Headroom's decisions, pure: commands in, effects out.
//!
//! Nothing here reads a clock, a file, a socket, the environment or a random number: time and seeds
//! are arguments, effects are values. That is what makes it testable, simulable and fast. The
//! allocator drives [`machine::Machine`], and [`gate`] says when its effects may leave.
//!
//! There are four layers: `amounts`, `model`, `policy` and `machine`. Each uses only those before it.
//! Other crates name the modules of the first two without their layer.
#![forbid(unsafe_code)]

mod amounts;
pub mod gate;
pub mod machine;
mod model;
mod policy;

pub use amounts::{ids, kind, names, ports, resources, time};
pub use model::recent_maximum::MEMORY_WINDOW;
pub use model::{
    accept, access, agent_status, agents, allocations, allowed_users, capability, command,
    constraint, domain, effect, epoch, executor, feedback, filter, fit, forecast, frameworks, gang,
    inverse, ledger, lending, limits, losses, maintenance, minimum, node, offer, pattern, quota,
    record, report, request, reservation, roles, seat, secrets, shared_gpus, tasks, time_use,
    volume, wants,
};
pub use policy::{
    acls, authorize, explain, queue,
    schedule::{MIN_WAIT, nodes::MAX_STOP_TIME},
};
