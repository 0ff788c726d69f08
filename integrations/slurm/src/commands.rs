//! One file for each command, and what several of them share.

pub(crate) mod accounts;
mod common;
pub(crate) mod sacct;
pub(crate) mod salloc;
pub(crate) mod sbatch;
pub(crate) mod sbcast;
pub(crate) mod scancel;
pub(crate) mod scontrol;
pub(crate) mod seff;
pub(crate) mod sinfo;
pub(crate) mod squeue;
pub(crate) mod srun;
mod variables;
