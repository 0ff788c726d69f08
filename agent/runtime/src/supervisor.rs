//! A supervisor is a small process for each container. It is the task's parent, so that tasks
//! survive a restart of the agent.
//!
//! This module owns the supervising process (`start`), which is forked by a spawner that the agent
//! executes once. It also owns the files that the supervisor exchanges with the agent
//! (`supervisor.json`, `kill.json`, `exit.json`), and the agent's handle.
//!
//! The agent creates and removes the cgroups. The supervisor has a single thread and no async
//! runtime, because it forks. For a Docker container it starts no process, and continues with
//! a [`Backend`] instead.

mod accounts;
mod backend;
mod check_log;
mod check_results;
mod check_run;
mod checks;
mod child;
mod confinement;
mod core_dumps;
pub mod exec_helper;
mod exit;
mod fence;
mod fetch;
mod forward;
mod handle;
mod hosts;
mod hours_end;
mod identity;
mod image_mounts;
mod isolation;
mod mounts;
mod orphans;
pub mod output_check;
mod pipes;
mod plan;
mod pmi;
mod process_list;
mod processes;
mod signals;
mod spawner;
mod start;
mod subcontainer;
mod watch;

pub use backend::{Backend, Handover};
pub use exit::KillRequest;
pub use handle::SupervisorHandle;
pub use identity::Identity;
pub use isolation::{
    LANDLOCK_ABI_ABSTRACT_SOCKETS, LANDLOCK_ABI_SOCKET_FILES, can_isolate, landlock_abi,
};
pub use spawner::{Spawner, is_spawner};
pub use start::run_spawner;

pub use check_log::{CheckLog, MAX_CHECK_OUTPUT_BYTES};
pub use check_results::CheckResults;
pub use check_run::{run_check, timeout};
pub use exit::{keep_room, requested_grace, store_kill, write_exit};
pub use fence::Fence;
pub use fetch::TemporaryInputs;
pub use hours_end::enforce_hours_end;
pub use isolation::confine_helper;
pub use pmi::Aborts;
pub use processes::{LEFTOVER_TIMEOUT, Members};
