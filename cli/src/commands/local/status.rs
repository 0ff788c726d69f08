//! `headroom status --local`: this node on one page.

use std::path::Path;

use headroom_agent::daemon::control::NodeState;
use headroom_agent::daemon::lending_switch;
use headroom_agent::daemon::local_tasks::LocalTask;
use headroom_agent_core::local_lending::Restriction;
use headroom_agent_core::owner_ports::{Port, ranges};
use serde::Serialize;

use super::ps::usage_of;
use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::output::Output;
use crate::{
    amount,
    commands::owners,
    duration,
    render::{protection, table},
};

/// `--json` has all.
const MAX_PORT_RANGES: usize = 24;

/// What only a running agent knows is null without one.
#[derive(Serialize)]
struct Status<'a> {
    state_dir: &'a Path,
    agent_runs: bool,
    hostname: Option<&'a str>,
    allocator: Option<&'a str>,
    connected: bool,
    lending: bool,
    lending_reason: String,
    /// Until the lending hours end.
    lends_for_ms: Option<u64>,
    lent_tasks: usize,
    guaranteed_tasks: usize,
    reserved_tcp_ports: Option<&'a [u32]>,
    reserved_udp_ports: Option<&'a [u32]>,
}

pub(super) async fn status(node: &Node, output: Output) -> Result<(), Failure> {
    let tasks = node.tasks()?;
    let state = node.try_state().await?;
    let state = state.as_ref();
    // The agent's last report may be older than a command that has just set the switch.
    let switch = lending_switch::current(&node.state_dir, None);
    let of_switch = lending_switch::describe(switch);
    let lending_reason = match state {
        None if switch.restriction == Some(Restriction::Paused) => {
            "no agent answers, and a pause needs one".to_owned()
        }
        _ if !of_switch.is_empty() => of_switch,
        Some(state) => state.agent.lending_reason.clone(),
        None => "no agent answers".to_owned(),
    };
    let lent_tasks = tasks.iter().filter(|task| task.is_lent).count();
    let status = Status {
        state_dir: &node.state_dir,
        agent_runs: node.agent_runs(),
        hostname: state.map(|it| it.agent.hostname.as_str()),
        allocator: state.map(|it| it.allocator.as_str()),
        connected: state.is_some_and(|it| it.agent.connected),
        lending: lending_reason.is_empty(),
        lending_reason,
        lends_for_ms: state.and_then(|it| it.lends_for_ms),
        lent_tasks,
        guaranteed_tasks: tasks.len() - lent_tasks,
        reserved_tcp_ports: state.map(|it| &it.reserved_tcp_ports[..]),
        reserved_udp_ports: state.map(|it| &it.reserved_udp_ports[..]),
    };
    output.either(&status, || page(&status, state, &tasks))
}

fn page(status: &Status<'_>, state: Option<&NodeState>, tasks: &[LocalTask]) -> String {
    let lending = match status.lends_for_ms {
        _ if !status.lending => format!("no: {}", status.lending_reason),
        Some(ms) => format!("yes, for {} more by its lending hours", duration::short(ms)),
        None => "yes".to_owned(),
    };
    let mut lines = vec![
        format!("node    {}", connection(status, state)),
        format!("lending {lending}"),
        format!(
            "tasks   {} lent, {} guaranteed{}",
            status.lent_tasks,
            status.guaranteed_tasks,
            lent_usage(state, tasks)
        ),
    ];
    if let Some(state) = state {
        lines.extend(owners::summary(std::slice::from_ref(&state.agent)));
        lines.extend(ports("TCP", &state.reserved_tcp_ports));
        lines.extend(ports("UDP", &state.reserved_udp_ports));
        let limits = state.agent.guard.iter().flat_map(|guard| &guard.limits);
        lines.extend(limits.map(|limit| format!("guard   {}", protection::sentence(limit))));
    }
    lines.iter().map(|line| table::clean(line)).collect::<Vec<_>>().join("\n")
}

fn connection(status: &Status<'_>, state: Option<&NodeState>) -> String {
    let dir = status.state_dir.display();
    let Some(NodeState { agent, allocator, refusal, .. }) = state else {
        return match status.agent_runs {
            true => format!("the agent in {dir} is starting, or is older than this command"),
            false => format!(
                "no agent runs in {dir}, so nothing guards the owners; `headroom lending off --local` kills lent tasks"
            ),
        };
    };
    let name = &agent.hostname;
    match refusal {
        Some(refusal) => format!("{name}, refused by {allocator}: {refusal}"),
        None if agent.connected => format!("{name}, connected to {allocator}"),
        None => format!(
            "{name}, which cannot reach {allocator}; its tasks run on, and its owners are guarded"
        ),
    }
}

fn lent_usage(state: Option<&NodeState>, tasks: &[LocalTask]) -> String {
    let measured = state.map_or(&[][..], |state| &state.tasks);
    let usages = tasks.iter().filter(|task| task.is_lent).map(|task| usage_of(task, measured));
    let sums = usages
        .filter_map(|usage| usage.cpus.zip(usage.memory_mib))
        .reduce(|a, b| (a.0 + b.0, a.1 + b.1));
    sums.map(|(cpus, mib)| {
        format!("; the lent ones use {} CPUs and {}", amount::cpus_short(cpus), amount::memory(mib))
    })
    .unwrap_or_default()
}

fn ports(protocol: &str, reserved: &[u32]) -> Option<String> {
    let all = ranges(reserved.iter().map(|port| Port::Tcp(*port as u16)), usize::MAX);
    let text = |(first, last): &(u16, u16)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    let shown: Vec<_> = all.iter().take(MAX_PORT_RANGES).map(text).collect();
    let more = if all.len() > shown.len() { " and more (--json)" } else { "" };
    (!all.is_empty())
        .then(|| format!("ports   {protocol}, closed to lent tasks: {}{more}", shown.join(", ")))
}
