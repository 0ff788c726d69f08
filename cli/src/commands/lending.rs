//! `headroom lending`: shows who lends what, and sets the switches for lending.

mod node_switch;
mod overview;
mod report;

pub(crate) use overview::{limits, notes, switches};

use std::time::Duration;

use clap::{Args, ValueEnum};
use headroom_agent::daemon::control::Call;
use headroom_agent_core::local_lending::Restriction;
use headroom_proto::v1::{
    ForgetCpuPeaksRequest, LendingMode, SetLendingRequest, set_lending_request::Scope,
};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::trial::{self, Source, TrialOptions};
use crate::failure::Failure;
use crate::local_node::{self, LocalFlag, Node};
use crate::render::json::AgentRecord;
use crate::render::output::Output;
use crate::{commands::agents, duration, render::words, this_machine};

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
  sudo headroom lending off --local      on the node itself, without the allocator or the agent
  sudo headroom lending pause --for 15m  freezes this machine's lent tasks during a deploy
  sudo headroom lending drain            lets them finish, and starts no new ones
  headroom lending trial --for 30m       do this machine's other processes wait longer beside lent tasks?")]
pub(crate) struct LendingArgs {
    /// New lending mode, or a subcommand
    #[arg(value_enum)]
    mode: Option<Mode>,
    /// Apply to the whole cluster (the default)
    #[arg(long, requires = "mode", group = "scope", conflicts_with = "local")]
    all: bool,
    /// Apply to this node, by name or agent ID
    #[arg(long, value_name = "NODE", requires = "mode", group = "scope", conflicts_with = "local")]
    node: Option<String>,
    /// Apply to this role and its subroles
    #[arg(long, value_name = "ROLE", requires = "mode", group = "scope", conflicts_with = "local")]
    role: Option<String>,
    #[command(flatten)]
    local: LocalFlag,
    /// Duration of a trial or a pause [default: 10m], or of `off --local` or `drain` [default: until `on --local`]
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
pub(crate) enum Mode {
    On,
    Off,
    /// Lend nothing, and show what would be lent
    Shadow,
    /// Freeze this machine's lent tasks for a time
    Pause,
    /// Let this machine's lent tasks finish, and start no new ones
    Drain,
    /// Measure whether the node's services wait longer beside lent tasks
    Trial,
    /// Show the CPU-hours lent by node and user, work lost to preemption, and the guard's actions
    Report,
    /// Reset a node's CPU peak history, so that it lends more again; with --local also the ports that owners no longer use
    Forget,
}

impl From<Mode> for LendingMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::On => LendingMode::On,
            Mode::Off => LendingMode::Off,
            Mode::Shadow => LendingMode::Shadow,
            Mode::Pause | Mode::Drain | Mode::Trial | Mode::Report | Mode::Forget => {
                LendingMode::Unspecified
            }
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
    pub(crate) fn mode_on_node(&self) -> Result<Option<Mode>, Failure> {
        self.check(true)?;
        Ok(self.mode)
    }

    /// Refuses flags that the command would ignore.
    fn check(&self, is_local: bool) -> Result<(), Failure> {
        use Mode::{Drain, Forget, Off, Pause, Report, Shadow, Trial};
        let is = |modes: &[Mode]| self.mode.is_some_and(|mode| modes.contains(&mode));
        let text = if !is(&[Report]) && self.since.or(self.by).is_some() {
            "--since and --by belong to `headroom lending report`"
        } else if !is(&[Trial]) && self.probe.is_some() {
            "--probe belongs to `headroom lending trial`"
        } else if self.time.is_some() && !is(&[Trial]) && !(is_local && is(&[Off, Pause, Drain])) {
            "--for belongs to `headroom lending trial`, `pause`, `drain` and `off --local`"
        } else if is(&[Report, Forget]) && (self.all || self.role.is_some()) {
            "--all and --role choose a switch; `report` and `forget` take only --node or --local"
        } else if is(&[Trial]) && (self.all || self.role.is_some()) {
            "a trial is about one node; name it with --node, or leave that out for this machine"
        } else if is(&[Pause, Drain]) && !is_local {
            "`pause` and `drain` are for the node's owner: run them there, as root"
        } else if is(&[Shadow]) && is_local {
            "a node's own switch has no shadow mode; use --node"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(text.into()))
    }

    fn trial(&self) -> TrialOptions<'_> {
        let (node, probe) = (self.node.as_deref(), self.probe.as_deref());
        TrialOptions { node, time: self.time.unwrap_or(USUAL_TRIAL), probe }
    }

    fn report(&self) -> report::Options<'_> {
        report::Options { since: self.since, by: self.by, node: self.node.as_deref() }
    }

    pub(crate) fn local_flag(&self) -> Option<&LocalFlag> {
        let flag = match self.mode {
            Some(Mode::Pause | Mode::Drain) if !self.local.is_set() => &local_node::LOCAL,
            _ => &self.local,
        };
        (!self.all && self.node.is_none() && self.role.is_none()).then_some(flag)
    }
}

/// With `--local`.
pub(crate) async fn on_node(
    args: &LendingArgs,
    mode: Mode,
    node: &Node,
    output: Output,
) -> Result<(), Failure> {
    let restriction = match mode {
        Mode::Trial => return trial::trial(&args.trial(), Source::Node(node), output).await,
        Mode::Report => return report::of_node(&args.report(), node, output).await,
        Mode::Forget => {
            let agent_id = node.state().await?.agent.agent_id;
            node.call(Call::Forget(())).await?;
            let text = "in some seconds, this node forgets its CPU peaks and the ports that its owners no longer use";
            return output.either(&Forgotten { agent_id }, || text.to_owned());
        }
        Mode::On => None,
        Mode::Pause => Some(Restriction::Paused),
        Mode::Drain => Some(Restriction::Draining),
        Mode::Off | Mode::Shadow => Some(Restriction::Off),
    };
    node_switch::set(node, restriction, args.time, output).await
}

pub(crate) async fn lending(
    args: &LendingArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    args.check(false)?;
    match args.mode {
        Some(Mode::Trial) => {
            return trial::trial(&args.trial(), Source::Allocator(client), output).await;
        }
        Some(Mode::Report) => return report::report(&args.report(), client, output).await,
        Some(Mode::Forget) => return forget(args.node.as_deref(), client, output).await,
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
