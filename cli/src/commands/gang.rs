//! `headroom gang`: one command several times at once, each with its rank.

use clap::Args;
use headroom_client::Allocators;
use headroom_proto::jobs::GANG_PREFIX;
use headroom_proto::v1::{Gang, JobGang};

use crate::commands::run::args::{self, Mode, TaskArgs};
use crate::commands::run::plan::Plan;
use crate::exit;
use crate::failure::Failure;
use crate::render::output::Output;

/// Maximum number of tasks. A variable of each task lists the addresses of all.
const MAX_SIZE: i64 = 1_000;

/// Run a command as a gang: N tasks that start together or not at all
#[derive(Debug, Args)]
#[command(after_help = exit::GANG_HELP)]
pub(crate) struct GangArgs {
    /// Number of tasks
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    size: u32,
    /// Start with as few as M tasks if there is no capacity for all [default: all N]
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    min: Option<u32>,
    /// Maximum number of tasks on one node [default: as many as fit]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=MAX_SIZE))]
    per_node: Option<u32>,
    /// Use only nodes with the same value of this attribute, such as rack
    #[arg(long, value_name = "ATTRIBUTE")]
    within: Option<String>,
    /// Restart the whole gang up to N times after a task has failed; lost and drained nodes do not count
    #[arg(long, visible_alias = "retries", value_name = "N", default_value_t = 0)]
    max_restarts: u32,
    /// Write a `hostfile` into each task's sandbox, for Open MPI and DeepSpeed
    #[arg(long)]
    hostfile: bool,
    /// Submit the gang as a job and return immediately, as with --queue
    #[arg(short, long, conflicts_with_all = ["timeout", "wait"])]
    detach: bool,
    /// The gang's name; its tasks are NAME-0, NAME-1 ... [default: the program's name and a random number]
    #[arg(long, value_name = "NAME", value_parser = args::name)]
    name: Option<String>,
    #[command(flatten)]
    task: TaskArgs,
}

impl GangArgs {
    pub(crate) fn mode(&self) -> Mode {
        if self.detach || self.task.is_queued() { Mode::Queued } else { Mode::Foreground }
    }
}

pub(crate) async fn gang(
    args: &GangArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    if args.task.here {
        let text = "--here is for `headroom run`: the tasks of a gang may run on several nodes";
        return Err(Failure::Usage(text.to_owned()));
    }
    let at_least = args.min.unwrap_or(args.size);
    if at_least > args.size {
        let text = format!("--min {at_least} is more than the gang's size, {}", args.size);
        return Err(Failure::Usage(text));
    }
    let mut plan = Plan::of_task(args.name.as_deref(), args.mode(), &args.task)?;
    plan.framework.name = format!("{GANG_PREFIX}{}", plan.task_id);
    plan.ports = plan.ports.max(1);
    plan.is_repeated = args.max_restarts > 0;
    (plan.policy.first_index, plan.policy.last_index) = (Some(0), Some(args.size - 1));
    let (per_agent, within) = (args.per_node.unwrap_or(0), args.within.clone().unwrap_or_default());
    plan.job.gang = Some(JobGang {
        terms: Some(Gang { at_least, per_agent, within, ports: 0 }),
        max_restarts: args.max_restarts,
        with_hostfile: args.hostfile,
        with_pmi: true,
        ..JobGang::default()
    });
    crate::commands::run::start(plan, &args.task, address, output).await
}
