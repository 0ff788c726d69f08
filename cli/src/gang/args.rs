//! The flags of `headroom gang`.

use clap::Args;
use headroom_proto::v1::Gang;

use crate::exit;
use crate::failure::Failure;
use crate::run::args::{self, TaskArgs};

/// Maximum number of tasks. A variable of each task lists the addresses of all.
const MAX_SIZE: i64 = 1_000;

/// Run a command as a gang: N tasks that start together or not at all
#[derive(Debug, Args)]
#[command(after_help = exit::GANG_HELP)]
pub(crate) struct GangArgs {
    /// Number of tasks
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    pub(crate) size: u32,
    /// Start with as few as M tasks if there is no capacity for all [default: all N]
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    pub(super) min: Option<u32>,
    /// Maximum number of tasks on one node [default: as many as fit]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    pub(super) per_node: Option<u32>,
    /// Use only nodes with the same value of this attribute, such as rack
    #[arg(long, value_name = "ATTRIBUTE")]
    pub(super) within: Option<String>,
    /// Restart the whole gang up to N times after a task has failed or was lost
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) max_restarts: u32,
    /// Write a `hostfile` into each task's sandbox, for Open MPI and DeepSpeed
    #[arg(long)]
    pub(super) hostfile: bool,
    /// Submit the gang as a job and return immediately. Not for MPI
    #[arg(short, long, conflicts_with_all = ["min", "hostfile", "timeout", "stdin"])]
    pub(crate) detach: bool,
    /// The gang's name; its tasks are NAME-0, NAME-1 ... [default: the program's name and a random number]
    #[arg(long, value_name = "NAME", value_parser = args::name)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) task: TaskArgs,
}

impl GangArgs {
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.task.here {
            let text = "--here is for `headroom run`: the tasks of a gang may run on several nodes";
            return Err(Failure::Usage(text.to_owned()));
        }
        match self.min {
            Some(min) if min > self.size => {
                let text = format!("--min {min} is more than the gang's size, {}", self.size);
                Err(Failure::Usage(text))
            }
            _ => Ok(()),
        }
    }

    /// How the allocator places it.
    pub(super) fn terms(&self) -> Gang {
        Gang {
            at_least: self.least() as u32,
            per_agent: self.per_node.unwrap_or(0),
            within: self.within.clone().unwrap_or_default(),
            ports: 0,
        }
    }

    /// The smallest number of tasks that the gang starts with.
    pub(super) fn least(&self) -> usize {
        self.min.unwrap_or(self.size) as usize
    }
}
