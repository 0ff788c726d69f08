//! Why a batch log cannot be replayed.

use crate::trace::LeftOut;
use headroom_allocator_core::machine::Refusal;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum BatchError {
    #[error("the cluster has {count} nodes; the maximum is {max}")]
    TooManyNodes { count: usize, max: usize },
    #[error("the log has no job to replay; left out: {0}")]
    NoJobs(LeftOut),
    #[error(
        "the job in line {line} would be a gang of {tasks} tasks, and the maximum is {max}; choose \
         larger nodes with --node-sizes"
    )]
    GangTooLarge { line: u64, tasks: u64, max: u64 },
    #[error(
        "the allocator refused the job in line {line}, with {live} jobs running or waiting: \
         {source}; choose a larger cluster with --node-sizes"
    )]
    JobRefused { line: u64, live: usize, source: Box<Refusal> },
    #[error("{count} jobs never finish; the first is in line {line}")]
    NeverDone { count: usize, line: u64 },
    #[error("the jobs take more than {0} years; choose a larger cluster with --node-sizes")]
    TooLong(u64),
    #[error("the core rejected a command of the simulation: {0}")]
    Refused(#[from] Refusal),
}
