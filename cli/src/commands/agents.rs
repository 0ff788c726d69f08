//! `headroom agents`, `deactivate`, `drain`, `reactivate` and `gone`: operators' commands for
//! nodes.

use std::time::{Duration, Instant};

use clap::Args;
use headroom_proto::v1::{
    AgentStanding, AgentState, Cluster, DeactivateAgentRequest, Drain, DrainAgentRequest,
    ListNodeResultsRequest, ListNodeResultsResponse, MarkAgentGoneRequest, ReactivateAgentRequest,
};
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::render::json::AgentRecord;
use crate::render::output::{Output, Tone, note};
use crate::render::table::{self, Column, Item};
use crate::retry::RetryWindow;
use crate::{
    amount, duration,
    render::{bar, state, words},
};

/// Interval at which `--wait` asks the allocator.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of tasks that `--wait` lists.
const MAX_NAMED: usize = 5;
const MAX_NAMED_RESULTS: usize = 20;
/// For how long `drain --wait --mark-gone` waits for uploads that fail.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Stop scheduling tasks on a node; running tasks continue
#[derive(Debug, Args)]
pub(crate) struct DeactivateArgs {
    /// Node name or agent ID
    #[arg(value_name = "NODE")]
    node: String,
}

/// Stop scheduling tasks on a node, and kill the running ones
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom drain NODE --wait            return when the node is empty
  headroom drain NODE --max-grace 30s   SIGKILL what still runs 30 s after SIGTERM
  headroom reactivate NODE              schedule tasks on it again")]
pub(crate) struct DrainArgs {
    /// Node name or agent ID
    #[arg(value_name = "NODE")]
    node: String,
    /// Upper limit on the tasks' grace periods [default: each task's own]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    max_grace: Option<Duration>,
    /// Mark the node as gone when its tasks have exited, and the store has their results and checkpoints
    #[arg(long)]
    mark_gone: bool,
    /// Wait until all tasks have exited and their frameworks have acknowledged it
    #[arg(long)]
    wait: bool,
}

/// Schedule tasks on a deactivated or drained node again
#[derive(Debug, Args)]
pub(crate) struct ReactivateArgs {
    /// Node name or agent ID
    #[arg(value_name = "NODE")]
    node: String,
}

/// Remove a node permanently: its tasks are lost, and its agent cannot register again
#[derive(Debug, Args)]
#[command(after_help = "\
It can't be undone. To use the machine again start its agent with a new state directory.")]
pub(crate) struct GoneArgs {
    /// Node name or agent ID
    #[arg(value_name = "NODE")]
    node: String,
    /// Remove it even if it has the only copy of results or checkpoints, which are then lost
    #[arg(long)]
    force: bool,
}

#[derive(Serialize)]
struct Listing {
    agents: Vec<AgentRecord>,
    lost: Vec<LostNode>,
}

#[derive(Serialize)]
struct LostNode {
    agent_id: String,
    hostname: String,
}

/// Finds an agent by its id or its node's name.
pub(crate) async fn find(node: &str, client: &Client) -> Result<AgentState, Failure> {
    let agents = client.cluster_and_owners().await?.agents;
    let mut named: Vec<_> = agents
        .into_iter()
        .filter(|agent| agent.agent_id == node || agent.hostname == node)
        .collect();
    if named.len() > 1 {
        let ids: Vec<_> = named.iter().map(|agent| agent.agent_id.as_str()).collect();
        let text =
            format!("several agents are on {node:?}: name one by its id ({})", ids.join(", "));
        return Err(Failure::Usage(text));
    }
    named.pop().ok_or_else(|| Failure::NotFound {
        kind: "node",
        name: node.to_owned(),
        next: "`headroom agents` lists them".into(),
    })
}

/// As [`find`], but returns the id. Unknown ids are passed on, because the allocator remembers
/// agents that are no longer listed.
pub(crate) async fn find_id(node: &str, client: &Client) -> Result<String, Failure> {
    match find(node, client).await {
        Ok(agent) => Ok(agent.agent_id),
        Err(Failure::NotFound { .. }) if is_id(node) => Ok(node.to_owned()),
        Err(unknown @ Failure::NotFound { .. }) => {
            let mut lost = client.cluster_and_owners().await?.lost_agents.into_iter();
            lost.find(|it| it.hostname == node).map(|it| it.agent_id).ok_or(unknown)
        }
        Err(failure) => Err(failure),
    }
}

/// Whether a text has the form of an agent id, such as `A1-7`.
fn is_id(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.strip_prefix('A').and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(epoch, count)| digits(epoch) && digits(count))
}

pub(crate) async fn agents(client: &Client, output: Output) -> Result<(), Failure> {
    let Cluster { mut agents, lost_agents, .. } = client.cluster_and_owners().await?;
    agents.sort_by(|a, b| a.hostname.cmp(&b.hostname).then(a.agent_id.cmp(&b.agent_id)));
    if output.json {
        let lost = lost_agents
            .into_iter()
            .map(|it| LostNode { agent_id: it.agent_id, hostname: it.hostname });
        return output.json(&Listing {
            agents: agents.iter().map(AgentRecord::from).collect(),
            lost: lost.collect(),
        });
    }
    if agents.is_empty() && lost_agents.is_empty() {
        return output.line("no nodes; `headroom invite` prints a command that adds one");
    }
    let lost = lost_agents.into_iter().map(|it| {
        let mut row = vec![(it.hostname, Tone::Plain), ("lost".to_owned(), Tone::Bad)];
        row.resize(COLUMNS.len() - 1, (String::new(), Tone::Plain));
        row.push((it.agent_id, Tone::Plain));
        row
    });
    let rows = agents.iter().map(|agent| row(agent).to_vec()).chain(lost).collect();
    output.line(table::print(&COLUMNS, rows, table::room(), output))
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 13] = [
    Column::name("NODE", 12, 0),
    Column::word("STATE", 0),
    Column::number("TASKS", 4),
    Column::number("CPUS", 1),
    Column::number("USED", 1),
    Column::number("RESERVED", 2),
    Column::number("LENT", 5),
    Column::number("MEMORY", 3),
    Column::number("USED", 3),
    Column::number("RESERVED", 6),
    Column::number("GPUS", 7),
    Column::word("VERSION", 9),
    Column::word("AGENT", 8),
];

fn row(agent: &AgentState) -> [Item; COLUMNS.len()] {
    let [cpus, memory] = bar::amounts(agent);
    let plain = |text: String| (text, Tone::Plain);
    let some = |amount: f64, print: fn(f64) -> String| match amount > 0.0 {
        true => plain(print(amount)),
        false => plain(String::new()),
    };
    let lent = agent.revocable.as_ref().map_or(0.0, |lent| lent.cpus);
    [
        (agent.hostname.clone(), Tone::Strong),
        standing(agent),
        plain(agent.tasks.to_string()),
        plain(amount::cpus_short(cpus.total)),
        plain(amount::measured(cpus.used, amount::cpus_short)),
        plain(amount::cpus_short(cpus.reserved)),
        some(lent, amount::cpus_short),
        plain(amount::memory_short(memory.total)),
        plain(amount::measured(memory.used, amount::memory_short)),
        plain(amount::memory_short(memory.reserved)),
        some(agent.total.as_ref().map_or(0.0, |total| total.gpus), amount::cpus_short),
        plain(agent.version.clone()),
        plain(agent.agent_id.clone()),
    ]
}

fn standing(agent: &AgentState) -> Item {
    let away = || format!("away {}", duration::short(agent.last_report_ms_ago));
    match (agent.connected, words::standing(agent)) {
        (false, Some(word)) => (format!("{word}, {}", away()), Tone::Bad),
        (false, None) => (away(), Tone::Bad),
        (true, Some(word)) => (word.to_owned(), Tone::Attention),
        (true, None) if !agent.refusing_work.is_empty() => ("refuses work".into(), Tone::Bad),
        (true, None) if agent.lends_only => ("lend-only".to_owned(), Tone::Good),
        (true, None) => ("active".to_owned(), Tone::Good),
    }
}

pub(crate) async fn deactivate(
    args: &DeactivateArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let agent_id = find_id(&args.node, client).await?;
    let answer = client.operator().deactivate_agent(DeactivateAgentRequest { agent_id }).await;
    let subject = Subject::Node(&args.node);
    let agent = answer.map_err(|e| client.failure("cannot deactivate the node", &e, subject))?;
    tell(&agent.into_inner(), output)
}

pub(crate) async fn drain(
    args: &DrainArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let agent_id = find_id(&args.node, client).await?;
    let max_grace_ms = args.max_grace.map(duration::millis);
    let drain = Some(Drain { max_grace_ms, mark_gone: args.mark_gone });
    let request = DrainAgentRequest { agent_id: agent_id.clone(), drain };
    let answer = client.operator().drain_agent(request).await;
    let subject = Subject::Node(&args.node);
    let agent = answer.map_err(|e| client.failure("cannot drain the node", &e, subject))?;
    let mut agent = agent.into_inner();
    let (mut told, mut retry_window) = (String::new(), RetryWindow::default());
    let mut failing_since = None;
    while args.wait && agent.standing() == AgentStanding::Draining {
        let cluster = match client.cluster(false).await {
            Err(error) if error.is_temporary() && retry_window.should_retry(output) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            cluster => cluster?,
        };
        retry_window = RetryWindow::default();
        let left = left_on(&agent_id, &cluster);
        if left != told && !output.json {
            note(format_args!("headroom: {} waits for {left}", agent.hostname));
            told = left;
        }
        if args.mark_gone && cluster.tasks.iter().all(|task| task.agent_id != agent_id) {
            let files = unstored_files(&agent_id, client).await;
            if files.attempts.iter().chain(&files.checkpoints).all(|it| it.store_problem.is_empty())
            {
                failing_since = None;
            } else if failing_since.get_or_insert_with(Instant::now).elapsed() >= UPLOAD_TIMEOUT {
                name_unstored(&files);
                let message = format!(
                    "it has the only copy of these files, and is removed once they are stored or deleted; \
                     `headroom gone {} --force` gives them up",
                    agent.hostname
                );
                return Err(Failure::Call { action: "cannot remove the node yet", message });
            }
        }
        let gone = AgentState { agent_id: agent_id.clone(), ..AgentState::default() };
        agent = cluster.agents.into_iter().find(|one| one.agent_id == agent_id).unwrap_or(gone);
        if agent.standing() == AgentStanding::Draining {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    let files = unstored_files(&agent_id, client).await;
    name_unstored(&files);
    if args.mark_gone
        && files.count + files.checkpoint_count == 0
        && agent.standing() == AgentStanding::Unspecified
    {
        return output
            .either(&AgentRecord::from(&agent), || format!("agent {agent_id} was removed"));
    }
    tell(&agent, output)
}

/// Only for messages: the allocator itself refuses to lose them.
async fn unstored_files(agent_id: &str, client: &Client) -> ListNodeResultsResponse {
    let request = ListNodeResultsRequest { agent_id: agent_id.to_owned() };
    client
        .jobs()
        .list_node_results(request)
        .await
        .map(tonic::Response::into_inner)
        .unwrap_or_default()
}

fn name_unstored(files: &ListNodeResultsResponse) {
    let kinds = [
        ("results", files.count, &files.attempts),
        ("checkpoints", files.checkpoint_count, &files.checkpoints),
    ];
    for (kind, count, attempts) in kinds {
        if count > 0 {
            note(format_args!("headroom: the {kind} of {count} tasks are only on this node:"));
        }
        for attempt in attempts.iter().take(MAX_NAMED_RESULTS) {
            let why = Some(&*attempt.store_problem)
                .filter(|it| !it.is_empty())
                .unwrap_or("not yet uploaded");
            note(format_args!("  {}", table::clean(&format!("{}: {why}", attempt.task_id))));
        }
    }
}

/// Describes the tasks that are still running on an agent.
fn left_on(agent_id: &str, cluster: &Cluster) -> String {
    let left = cluster.tasks.iter().filter(|task| task.agent_id == agent_id);
    let left: Vec<_> =
        left.map(|task| format!("{} ({})", task.task_id, state::state_word(task.state))).collect();
    let more = left.len().saturating_sub(MAX_NAMED);
    match left.len() {
        0 => "the last tasks' exits to be acknowledged, and their files to be stored".into(),
        count if more > 0 => {
            format!("{count} tasks: {} and {more} more", left[..MAX_NAMED].join(", "))
        }
        _ => left.join(", "),
    }
}

pub(crate) async fn reactivate(
    args: &ReactivateArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let agent_id = find_id(&args.node, client).await?;
    let answer = client.operator().reactivate_agent(ReactivateAgentRequest { agent_id }).await;
    let subject = Subject::Node(&args.node);
    let agent = answer.map_err(|e| client.failure("cannot reactivate the node", &e, subject))?;
    tell(&agent.into_inner(), output)
}

pub(crate) async fn gone(args: &GoneArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let agent_id = find_id(&args.node, client).await?;
    name_unstored(&unstored_files(&agent_id, client).await);
    let request = MarkAgentGoneRequest { agent_id: agent_id.clone(), force: args.force };
    let answer = client.operator().mark_agent_gone(request).await;
    let subject = Subject::Node(&args.node);
    answer.map_err(|e| client.failure("cannot mark the node as gone", &e, subject))?;
    let record = serde_json::json!({ "agent_id": agent_id, "gone": true });
    output.either(&record, || format!("agent {agent_id} was removed permanently"))
}

fn tell(agent: &AgentState, output: Output) -> Result<(), Failure> {
    output.either(&AgentRecord::from(agent), || {
        let AgentState { agent_id, hostname, tasks, .. } = agent;
        match agent.standing() {
            AgentStanding::Active => format!("{hostname} ({agent_id}) accepts tasks again"),
            AgentStanding::Deactivated => {
                format!(
                    "{hostname} ({agent_id}) gets no new tasks; {tasks} tasks keep running there"
                )
            }
            AgentStanding::Draining => {
                format!("{hostname} ({agent_id}) is draining; {tasks} tasks are left there")
            }
            AgentStanding::Drained => {
                format!("{hostname} ({agent_id}) is drained: nothing runs there any more")
            }
            AgentStanding::Unspecified => format!("agent {agent_id} is not here"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_told_from_names() {
        assert!(is_id("A1-7") && is_id("A12-345"));
        assert!(!is_id("node7") && !is_id("A-7") && !is_id("A1-") && !is_id("Athens-1"));
    }
}
