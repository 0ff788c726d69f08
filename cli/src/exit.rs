//! The exit codes of the command line, and their description in `--help`.

pub(crate) use headroom_client::exit_code::{
    SIGNAL_BASE, TIMED_OUT, UNKNOWN as RUN_FAILED, of_signal,
};

/// The command succeeded.
pub(crate) const OK: u8 = 0;
/// The command failed. Standard error contains the cause and the next step.
pub(crate) const FAILURE: u8 = 1;
/// The command line is invalid.
pub(crate) const USAGE: u8 = 2;
/// No allocator answers at the address.
pub(crate) const UNREACHABLE: u8 = 3;
/// The task, framework or role does not exist.
pub(crate) const NOT_FOUND: u8 = 4;
/// `why`: the subject is waiting or can never be placed.
pub(crate) const WAITING: u8 = 5;
/// The end of `headroom --help`.
pub(crate) const HELP: &str = "\
Exit codes:
  0    success
  1    failure; standard error has the cause and the next step
  2    usage error
  3    no allocator answers at the address
  4    no such task, framework or role
  5    why: it is pending, or fits on no node
  run, exec and wait return the task's own exit code, or
  124  the task exceeded --max-time
  125  headroom itself failed (refused, lost, not scheduled in time, output incomplete)
  126  the task's program cannot be executed
  127  there is no such program
  128+n  signal n killed the task; 137 also means that it exceeded its memory limit";

/// The end of `headroom run --help`.
pub(crate) const RUN_HELP: &str = "\
Examples:
  headroom run -- echo hello
  headroom run --cpus 4 --memory 2GiB -- make -j4
  headroom run -it --gpus 1 -- bash
  headroom run --revocable --role batch -- ./train.sh
  headroom run --ports 1 -- sh -c 'exec ./serve --port $PORT0'
  zcat log.gz | headroom run --stdin --max-time 1h -- ./count
  headroom run --detach --name web -- ./serve     then: headroom logs -f web

Ctrl-C sends the task SIGTERM and waits for it; a second Ctrl-C sends SIGKILL. If this command is killed, \
its task is killed too. SIGUSR1 and SIGUSR2 reach the task. If this machine sleeps, or the allocator is \
unreachable, the task keeps running for --away.
When it is pending for longer than three seconds, it says why. Without --stdin or -i, the task has \
no standard input, and data that waits there is an error. Unless set otherwise, its node keeps the last 320 MiB of its output. If you read more \
slowly than that is written, some is lost: let it write large results into a file.

Exit codes:
  the task's own, or
  2      usage error
  124    the task ran for longer than --max-time
  125    headroom itself failed: no allocator, refused, lost, not scheduled in time, unread
         standard input; or the task succeeded, but part of its output is missing here
  126    the program cannot be executed
  127    there is no such program where it runs
  128+n  signal n killed the task (143: SIGTERM)
  137    the task exceeded its memory limit; standard error says so";

/// The end of `headroom gang --help`.
pub(crate) const GANG_HELP: &str = "\
Examples:
  headroom gang -n 4 -- sh -c 'echo rank $RANK of $WORLD_SIZE on $(hostname)'
  headroom gang -n 2 --gpus 8 --max-restarts 3 -- torchrun train.py

Each task finds RANK, WORLD_SIZE, LOCAL_RANK, LOCAL_WORLD_SIZE, GROUP_RANK, MASTER_ADDR, MASTER_PORT,
HEADROOM_GANG_HOSTS (address:port of each rank), PET_* for torchrun, and PMI_* for MPI.
SIGUSR1 and SIGUSR2 reach every task.
When one task fails, the others are killed. The exit code is that of the first failure, or as of run.";
