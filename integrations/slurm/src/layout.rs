//! How many nodes a job or step has, and how many tasks, CPUs and GPUs on each. All of it is pure, and follows what
//! Slurm 22.05 does with `select/cons_tres` (`tests/slurm/layouts.txt`).

pub(crate) mod distribution;
pub(crate) mod job;
pub(crate) mod shape;
pub(crate) mod step;
