//! The environment variables that stand for options of `salloc`, `sbatch` and `srun`. They yield to the command line.

use crate::syntax::options::{self, Table};
use std::env;

/// Each is an option with the variable `SBATCH_OPTION`, or `VARIABLE=option`.
const SBATCH: &str = "
    account acctg-freq clusters constraint container core-spec cpus-per-gpu delay-boot distribution error exclusive
    export get-user-env gpu-bind gpu-freq gpus gpus-per-node gpus-per-task gres gres-flags hint ignore-pbs input
    job-name mem-bind mem-per-cpu mem-per-gpu network no-kill no-requeue open-mode output overcommit partition profile
    qos requeue reservation signal spread-job thread-spec threads-per-core use-min-nodes wait wait-all-nodes wckey
    SBATCH_ARRAY_INX=array SBATCH_MEM_PER_NODE=mem SBATCH_TIMELIMIT=time";
/// The same with `SALLOC_OPTION`.
const SALLOC: &str = "
    account clusters constraint cpus-per-gpu exclusive gpus gpus-per-node gpus-per-task gres mem-per-cpu mem-per-gpu
    overcommit partition qos reservation signal SALLOC_MEM_PER_NODE=mem SALLOC_TIMELIMIT=time";
/// The same with `SLURM_OPTION`.
const SRUN: &str = "
    bcast cpu-bind distribution epilog exact exclusive gpu-bind hint immediate mem-bind open-mode overcommit overlap
    prolog task-epilog task-prolog wait SLURM_EXPORT_ENV=export SRUN_EXPORT_ENV=export SRUN_CONTAINER=container
    SRUN_CPUS_PER_TASK=cpus-per-task SLURM_KILL_BAD_EXIT=kill-on-bad-exit SLURM_LABELIO=label SLURM_MPI_TYPE=mpi
    SLURM_REMOTE_CWD=chdir SLURM_WORKING_DIR=chdir SLURM_STDERRMODE=error SLURM_STDINMODE=input
    SLURM_STDOUTMODE=output SLURM_STEP_GRES=gres SLURM_TIMELIMIT=time signal";
/// Inside a job these describe that job.
const SRUN_OUTSIDE_OF_JOBS: &str = "
    account clusters constraint cpus-per-gpu dependency gpus gpus-per-node gpus-per-task gres job-name mem-per-cpu
    mem-per-gpu SLURM_NPROCS=ntasks ntasks ntasks-per-gpu ntasks-per-node partition qos reservation
    SLURM_MEM_PER_NODE=mem SLURM_NNODES=nodes SLURM_JOB_NUM_NODES=nodes";

pub(super) fn of_sbatch(tables: &[Table]) -> Vec<(&'static str, String)> {
    read("SBATCH_", SBATCH, tables)
}

pub(super) fn of_salloc(tables: &[Table]) -> Vec<(&'static str, String)> {
    read("SALLOC_", SALLOC, tables)
}

pub(super) fn of_srun(tables: &[Table], is_in_job: bool) -> Vec<(&'static str, String)> {
    [if is_in_job { "" } else { SRUN_OUTSIDE_OF_JOBS }, SRUN]
        .map(|list| read("SLURM_", list, tables))
        .concat()
}

fn read(prefix: &str, list: &'static str, tables: &[Table]) -> Vec<(&'static str, String)> {
    let one = |entry: &'static str| {
        let regular = format!("{prefix}{}", entry.to_uppercase().replace('-', "_"));
        let (variable, name) = entry.split_once('=').unwrap_or((&regular, entry));
        let value = env::var(variable).ok().filter(|value| !value.is_empty())?;
        let mut entries = tables.iter().flat_map(|table| table.split_whitespace());
        let option = entries.find(|option| options::names(option).next() == Some(name))?;
        let is_off = !option.ends_with('=') && ["0", "no"].contains(&&*value.to_lowercase());
        Some((options::names(option).next()?, value)).filter(|_| !is_off)
    };
    list.split_whitespace().filter_map(one).collect()
}
