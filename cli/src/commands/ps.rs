//! `headroom ps`: lists tasks.

mod arrays;
mod rows;

use clap::Args;
use headroom_proto::v1::{AgentState, PortRange, Reason, Resources, TaskInstance, TaskState};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::local_node::LocalFlag;
use crate::render::io_record::{self, HEADINGS, IoRecord};
use crate::render::json::TaskRecord;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration, render::state, waiting};
use rows::Rows;

/// Enough of `GPU-0a1b2c3d-...` to tell a node's GPUs apart.
const GPU_ID_LENGTH: usize = 12;

/// List tasks
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom ps                         what runs now, and what is pending
  headroom ps -l                      more columns: framework, role, ports, user, command
  headroom ps -a --role batch         also finished tasks, of one role
  sudo headroom ps --local            who runs what on this machine, without the allocator
  headroom ps -q --node NAME          only the task ids
  headroom ps --json | jq -r '.tasks[] | select(.revocable) | .task_id'

CPU and MEMORY are used/requested; a dash is what could not be measured. The state `lent` means: runs on
lent resources. The tasks of a large array share a row, unless -l, -q or a filter asks for them. A terminal shows one line a task and cuts long names in their middle; a pipe has all.
`headroom owners --help` explains the columns for disk, page cache and network.")]
pub(crate) struct PsArgs {
    /// Include the newest 1,000 finished tasks
    #[arg(short, long, conflicts_with = "local")]
    all: bool,
    /// Show more columns: node, framework, role, ports, user, command, CPU wait, disk, page cache, network
    #[arg(short, long, conflicts_with_all = ["json", "quiet"])]
    long: bool,
    /// Print only task ids
    #[arg(short, long, conflicts_with = "json")]
    pub(crate) quiet: bool,
    /// Only tasks of this framework (id or name)
    #[arg(long, value_name = "FRAMEWORK", conflicts_with = "local")]
    framework: Option<String>,
    /// Only tasks of this role
    #[arg(long, value_name = "ROLE", conflicts_with = "local")]
    role: Option<String>,
    /// Only tasks on this node (host name or agent id)
    #[arg(long, value_name = "NODE", conflicts_with = "local")]
    node: Option<String>,
    #[command(flatten)]
    local: LocalFlag,
}

#[derive(Serialize)]
struct Listing {
    tasks: Vec<Listed>,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    task: TaskRecord,
    /// Of a sweep: the task's line, or its row as `COLUMN=CELL`.
    line: Option<String>,
}

pub(crate) async fn ps(args: &PsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let cluster = client.cluster(args.all).await?;
    let mut tasks: Vec<_> =
        waiting::with_waiting(&cluster).filter(|task| args.wants(task)).collect();
    tasks.sort_by(|a, b| a.age_ms.cmp(&b.age_ms).then_with(|| a.task_id.cmp(&b.task_id)));
    let is_named =
        |agent: &AgentState, node: &String| agent.hostname == *node || agent.agent_id == *node;
    if let Some(node) = &args.node
        && !cluster.agents.iter().any(|agent| is_named(agent, node))
        && tasks.is_empty()
    {
        let next = "`headroom agents` lists them".into();
        return Err(Failure::NotFound { kind: "node", name: node.clone(), next });
    }
    if output.json {
        let rows = Rows::read(client, &tasks).await;
        let tasks =
            tasks.iter().map(|task| Listed { task: task.into(), line: rows.of(task) }).collect();
        return output.json(&Listing { tasks });
    }
    if args.quiet {
        return tasks.iter().try_for_each(|task| output.line(&task.task_id));
    }
    if tasks.is_empty() {
        let hint = if args.all { "" } else { "; `headroom ps -a` includes finished ones" };
        return output.line(format!("no tasks{hint}"));
    }
    if !args.long && args.framework.is_none() && args.node.is_none() {
        tasks = arrays::fold(tasks, &arrays::read(client).await);
    }
    let room = table::room();
    let show = Show {
        all: args.long,
        nodes: cluster.agents.len() > 1,
        lines: Rows::read(client, &tasks).await,
    };
    output.line(table::print(&COLUMNS, show.rows(&tasks), room, output))?;
    if room.is_some() && tasks.iter().any(waits) {
        let hint = "`headroom why TASK` says what a task waits for";
        return output.line(output.paint(hint, Tone::Faint));
    }
    Ok(())
}

impl PsArgs {
    pub(crate) fn local_flag(&self) -> Option<&LocalFlag> {
        let has_filter = [&self.framework, &self.role, &self.node].iter().any(|it| it.is_some());
        (!self.all && !has_filter).then_some(&self.local)
    }

    fn wants(&self, task: &TaskInstance) -> bool {
        let is = |wanted: &Option<String>, has: [&str; 2]| {
            wanted.as_ref().is_none_or(|wanted| has.contains(&wanted.as_str()))
        };
        is(&self.framework, [&task.framework_id, &task.framework_name])
            && is(&self.role, [&task.role, &task.role])
            && is(&self.node, [&task.hostname, &task.agent_id])
            && (self.all || !state::is_terminal(task.state))
    }
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 21] = [
    Column::name("TASK", 20, 0),
    Column::name("NAME", 12, 6),
    Column::word("STATE", 0),
    Column::name("NODE", 8, 4),
    Column::name("FRAMEWORK", 10, 9),
    Column::name("ROLE", 6, 10),
    Column::number("CPU", 2),
    Column::number("MEMORY", 5),
    Column::number("WAIT ms", 7),
    Column::number(HEADINGS[0], 8),
    Column::number(HEADINGS[1], 8),
    Column::number(HEADINGS[2], 13),
    Column::number(HEADINGS[3], 14),
    Column::number(HEADINGS[4], 13),
    Column::number("AGE", 1),
    Column::name("PORTS", 11, 11),
    Column::name("USER", 8, 12),
    Column::name("GPUS", GPU_ID_LENGTH, 6),
    Column::sentence("LINE", 12, 5),
    Column::sentence("WHY", 12, 3),
    Column::sentence("COMMAND", 16, 15),
];

/// Decides which columns get a text. The others are left out.
struct Show {
    /// `--long`
    all: bool,
    /// Whether the cluster has several.
    nodes: bool,
    lines: Rows,
}

impl Show {
    fn rows(&self, tasks: &[TaskInstance]) -> Vec<Vec<Item>> {
        let shown = |task: &TaskInstance| IoRecord::of(task.io.as_ref().filter(|_| self.all));
        let io = io_record::table_cells(tasks.iter().map(shown).collect::<Vec<_>>().iter());
        tasks.iter().zip(io).map(|(task, io)| self.row(task, io).to_vec()).collect()
    }

    fn row(&self, task: &TaskInstance, io: [String; HEADINGS.len()]) -> [Item; COLUMNS.len()] {
        let [latency, fsync, disk, refaults, network] = io.map(|text| (text, Tone::Plain));
        let requested = task.resources.clone().unwrap_or_default();
        let used = task.usage.unwrap_or_default();
        let plain = |text: String| (text, Tone::Plain);
        let when = |wanted: bool, text: String| plain(if wanted { text } else { String::new() });
        // `headroom run` makes a framework for each task.
        let has_framework = task.framework_name != format!("run-{}", task.task_id);
        [
            (task.task_id.clone(), Tone::Strong),
            when(has_own_name(task), task.name.clone()),
            (state(task), state::tone(task.state)),
            when(self.all || self.nodes, task.hostname.clone()),
            when(self.all || has_framework, task.framework_name.clone()),
            when(self.all || task.role != "*", task.role.clone()),
            plain(pair(used.cpus, requested.cpus, amount::cpus_short)),
            plain(pair(used.memory_mib, requested.memory_mib, amount::memory_short)),
            when(self.all, amount::measured(task.wait_ms, amount::millis)),
            latency,
            fsync,
            disk,
            refaults,
            network,
            plain(duration::short(task.age_ms)),
            when(self.all, ports(&requested)),
            when(self.all, task.user.clone()),
            plain(gpus(task)),
            plain(self.lines.of(task).unwrap_or_default()),
            plain(why(task)),
            when(self.all, task.command.clone()),
        ]
    }
}

/// The state in one word.
fn state(task: &TaskInstance) -> String {
    match task.state() {
        TaskState::Running if task.is_executor => "executor".into(),
        TaskState::Running if task.revocable => "lent".into(),
        _ => state::state_word(task.state),
    }
}

fn ports(resources: &Resources) -> String {
    let range = |range: &PortRange| match range.first == range.last {
        true => range.first.to_string(),
        false => format!("{}-{}", range.first, range.last),
    };
    resources.ports.iter().map(range).collect::<Vec<_>>().join(",")
}

/// Whether the task has a name besides its id.
fn has_own_name(task: &TaskInstance) -> bool {
    !task.name.is_empty() && task.name != task.task_id
}

/// Formats the used and the requested amount.
fn pair(used: Option<f64>, requested: f64, print: fn(f64) -> String) -> String {
    format!("{}/{}", amount::measured(used, print), print(requested))
}

/// The beginnings of the ids of the task's GPUs, and its share if it has one.
fn gpus(task: &TaskInstance) -> String {
    let ids = task.gpus.iter().map(|id| id.chars().take(GPU_ID_LENGTH).collect::<String>());
    let ids = ids.collect::<Vec<_>>().join(", ");
    let share = task.resources.as_ref().map(|resources| resources.gpus).filter(|gpus| *gpus < 1.0);
    share.filter(|_| !ids.is_empty()).map_or(ids.clone(), |share| format!("{share} of {ids}"))
}

/// Whether the task is waiting for a node.
fn waits(task: &TaskInstance) -> bool {
    task.state() == TaskState::Unspecified
}

/// The reason for waiting, or the end of the task.
fn why(task: &TaskInstance) -> String {
    if waits(task) {
        return task.message.clone();
    }
    if !state::is_terminal(task.state) {
        let is_folded =
            task.framework_name == format!("run-{}", task.task_id) && task.name.is_empty();
        return if is_folded { task.message.clone() } else { String::new() };
    }
    let reason = Reason::try_from(task.reason).unwrap_or_default();
    match (reason, task.exit_code) {
        (Reason::Unspecified | Reason::CommandFailed, Some(code)) => format!("exit code {code}"),
        (Reason::Unspecified | Reason::CommandFailed, None) => task.message.clone(),
        (reason, _) => state::reason_text(reason).into(),
    }
}

#[cfg(test)]
mod tests;
