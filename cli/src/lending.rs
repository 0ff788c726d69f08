//! `headroom lending`: shows who lends what, and sets the switches for lending.

mod overview;
mod report;

pub(crate) use overview::{limits, notes, switches};

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use headroom_agent::daemon::lending_switch;
use headroom_proto::v1::{
    ForgetCpuPeaksRequest, LendingMode, SetLendingRequest, set_lending_request::Scope,
};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::json::AgentRecord;
use crate::output::Output;
use crate::trial::{self, TrialOptions};
use crate::{agents, duration, this_machine, up, words};

/// Show what nodes lend, or switch lending on and off
#[derive(Debug, Args)]
#[command(after_help = "\
Switching off gives owners everything back within a second: lent tasks are killed without a grace
period, and nothing is offered as lent any more. Shadow mode does the same, and shows what would be lent.

A role gets lent resources of a node only while the cluster, the node and the role are all switched on.
The switches survive restarts, and no settings file changes them.

Examples:
  headroom lending                       what each node lends, and how often its forecasts were wrong
  headroom lending report --since 30d    CPU-hours lent, work lost to preemption, the guard's actions
  headroom lending forget --node node7   an exceptional CPU peak no longer keeps node7 from lending
  headroom lending off                   nothing is lent any more in the whole cluster
  headroom lending off --node node7      node7 lends nothing
  headroom lending off --role batch      the frameworks of role batch are lent nothing
  headroom lending off --local           on the node itself, without the allocator, as the agent's user
  headroom lending trial --for 30m       do this machine's other processes wait longer beside lent tasks?")]
pub(crate) struct LendingArgs {
    /// New lending mode, or a subcommand
    #[arg(value_enum)]
    mode: Option<Mode>,
    /// Apply to the whole cluster (the default)
    #[arg(long, requires = "mode", group = "scope")]
    all: bool,
    /// Apply to this node, by name or agent ID
    #[arg(long, value_name = "NODE", requires = "mode", group = "scope")]
    node: Option<String>,
    /// Apply to this role and its subroles
    #[arg(long, value_name = "ROLE", requires = "mode", group = "scope")]
    role: Option<String>,
    /// Apply to this machine without the allocator, through its agent's state directory [default: as of `headroom
    /// up`]
    #[arg(long, value_name = "DIR", requires = "mode", group = "scope")]
    #[arg(num_args = 0..=1, require_equals = true)]
    local: Option<Option<PathBuf>>,
    /// Duration of a trial [default: 10m]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse_positive)]
    time: Option<Duration>,
    /// URL that a trial requests repeatedly, to compare response times
    #[arg(long, value_name = "URL")]
    probe: Option<String>,
    /// Period of a report, rounded to full hours [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    since: Option<Duration>,
    /// Add a row to the report for each period of this length, such as 1h or 1d
    #[arg(long, value_name = "DURATION", value_parser = report::whole_hours)]
    by: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Mode {
    On,
    Off,
    /// Lend nothing, and show what would be lent
    Shadow,
    /// Measure whether the node's services wait longer beside lent tasks
    Trial,
    /// Show the CPU-hours lent by node and user, work lost to preemption, and the guard's actions
    Report,
    /// Reset a node's CPU peak history, so that it lends more again
    Forget,
}

impl From<Mode> for LendingMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::On => LendingMode::On,
            Mode::Off => LendingMode::Off,
            Mode::Shadow => LendingMode::Shadow,
            Mode::Trial | Mode::Report | Mode::Forget => LendingMode::Unspecified,
        }
    }
}

/// As long as it takes to find an owner that is harmed.
const USUAL_TRIAL: Duration = Duration::from_secs(600);

#[derive(Serialize)]
struct Listing<'a> {
    /// The cluster's switch: `on`, `shadow` or `off`.
    lending: &'static str,
    roles_lent_nothing: &'a [String],
    agents: Vec<AgentRecord>,
}

impl LendingArgs {
    /// Refuses flags that the command would ignore.
    fn check(&self) -> Result<(), Failure> {
        let is_of_nodes = matches!(self.mode, Some(Mode::Report | Mode::Forget));
        let text = if self.mode != Some(Mode::Report) && self.since.or(self.by).is_some() {
            "--since and --by belong to `headroom lending report`"
        } else if is_of_nodes && (self.all || self.role.is_some() || self.local.is_some()) {
            "--all, --role and --local choose a switch; `report` and `forget` take only --node"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(text.into()))
    }

    /// The trial that is asked for, if one is.
    fn trial(&self) -> Result<Option<TrialOptions<'_>>, Failure> {
        let is_trial = self.mode == Some(Mode::Trial);
        if !is_trial && (self.time.is_some() || self.probe.is_some()) {
            return Err(Failure::Usage(
                "--for and --probe belong to `headroom lending trial`".into(),
            ));
        }
        if is_trial && (self.all || self.role.is_some() || self.local.is_some()) {
            let text = "a trial is about one node; name it with --node, or leave that out for this machine";
            return Err(Failure::Usage(text.into()));
        }
        let (node, probe) = (self.node.as_deref(), self.probe.as_deref());
        let time = self.time.unwrap_or(USUAL_TRIAL);
        Ok(is_trial.then_some(TrialOptions { node, time, probe }))
    }

    /// Sets this machine's own switch, if that is asked for. Needs no allocator.
    pub(crate) fn set_locally(&self, output: Output) -> Option<Result<(), Failure>> {
        let is_switch = |mode: &Mode| LendingMode::from(*mode) != LendingMode::Unspecified;
        let (dir, mode) = (self.local.clone()?, self.mode.filter(is_switch)?);
        let dir = dir.unwrap_or_else(up::default_agent_dir);
        Some(self.check().and_then(|()| set_locally(dir, mode, output)))
    }
}

#[derive(Serialize)]
struct Local {
    state_dir: PathBuf,
    lending: &'static str,
    agent_runs: bool,
}

fn set_locally(state_dir: PathBuf, mode: Mode, output: Output) -> Result<(), Failure> {
    let dir = state_dir.display();
    if mode == Mode::Shadow {
        return Err(Failure::Usage("a node's own switch has no shadow mode; use --node".into()));
    }
    let agent_runs = lending_switch::agent_runs(&state_dir).map_err(|error| {
        Failure::Usage(format!(
            "{dir} is not the state directory of an agent: {error}; use --local=DIR"
        ))
    })?;
    lending_switch::set(&state_dir, mode == Mode::On)
        .map_err(|source| Failure::Io { action: "cannot set this node's switch", source })?;
    let lending = words::lending(mode.into());
    let text = match (mode, agent_runs) {
        (Mode::On, _) => {
            "this node lends again, as far as the allocator's switches allow it".into()
        }
        (_, true) => "this node lends nothing; its lent tasks are killed within a second".into(),
        (_, false) => format!("no agent runs in {dir}: lent tasks are killed when it starts"),
    };
    output.either(&Local { state_dir, lending, agent_runs }, || text)
}

pub(crate) async fn lending(
    args: &LendingArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    args.check()?;
    if let Some(options) = args.trial()? {
        return trial::trial(&options, client, output).await;
    }
    let (since, by, node) = (args.since, args.by, args.node.as_deref());
    match args.mode {
        Some(Mode::Report) => {
            return report::report(&report::Options { since, by, node }, client, output).await;
        }
        Some(Mode::Forget) => return forget(node, client, output).await,
        Some(mode) => set(args, mode, client).await?,
        None => {}
    }
    let cluster = client.cluster_and_owners().await?;
    if output.json {
        return output.json(&Listing {
            lending: words::lending(cluster.lending()),
            roles_lent_nothing: &cluster.roles_lent_nothing,
            agents: cluster.agents.iter().map(AgentRecord::from).collect(),
        });
    }
    output.line(overview::page(&cluster, output).trim_end())
}

async fn set(args: &LendingArgs, mode: Mode, client: &Client) -> Result<(), Failure> {
    let (scope, subject) = match (&args.node, &args.role) {
        (Some(node), _) => {
            (Some(Scope::AgentId(agents::find_id(node, client).await?)), Subject::Node(node))
        }
        (_, Some(role)) => (Some(Scope::Role(role.clone())), Subject::Role(role)),
        _ => (None, Subject::Nothing),
    };
    let request = SetLendingRequest { mode: LendingMode::from(mode).into(), scope };
    let answer = client.operator().set_lending(request).await;
    answer.map_err(|e| client.failure("cannot set the switch", &e, subject)).map(|_| ())
}

#[derive(Serialize)]
struct Forgotten {
    agent_id: String,
}

async fn forget(node: Option<&str>, client: &Client, output: Output) -> Result<(), Failure> {
    let (agent_id, name) = match node {
        Some(node) => (agents::find_id(node, client).await?, node.to_owned()),
        None => this_machine::find(client).await.map(|here| (here.agent_id, here.hostname))?,
    };
    let request = ForgetCpuPeaksRequest { agent_id: agent_id.clone() };
    let answer = client.operator().forget_cpu_peaks(request).await;
    answer.map_err(|e| client.failure("cannot forget the peaks", &e, Subject::Node(&name)))?;
    output.either(&Forgotten { agent_id }, || {
        format!(
            "{name} forgets its CPU peaks; in some seconds it lends by what it measures from now on"
        )
    })
}
