//! `headroom ps --local`: who runs what on this node.

use headroom_agent::daemon::control::NodeState;
use headroom_agent::daemon::local_tasks::LocalTask;
use headroom_proto::v1::{TaskReport, Usage};
use serde::Serialize;

use crate::commands::ps::PsArgs;
use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration};

#[derive(Serialize)]
struct Listing<'a> {
    tasks: Vec<Record<'a>>,
}

#[derive(Serialize)]
struct Record<'a> {
    task_id: &'a str,
    framework_id: &'a str,
    container_id: &'a str,
    job: Option<u64>,
    revocable: bool,
    /// Null: no agent answers.
    frozen: Option<bool>,
    /// Null: a user of the allocator's machine.
    person: Option<&'a str>,
    user: &'a str,
    command: &'a str,
    image: Option<&'a str>,
    age_ms: Option<u64>,
    cpus: f64,
    memory_mib: f64,
    ports: &'a [(u32, u32)],
    /// Null: not measured, as while no agent runs.
    used_cpus: Option<f64>,
    used_memory_mib: Option<f64>,
}

const COLUMNS: [Column; 9] = [
    Column::name("TASK", 20, 0),
    Column::word("STATE", 4),
    Column::name("PERSON", 8, 0),
    Column::name("ACCOUNT", 8, 3),
    Column::number("CPU", 1),
    Column::number("MEMORY", 2),
    Column::number("AGE", 5),
    Column::name("IMAGE", 12, 6),
    Column::name("COMMAND", 16, 0),
];

pub(super) async fn ps(args: &PsArgs, node: &Node, output: Output) -> Result<(), Failure> {
    let tasks = node.tasks()?;
    if args.quiet {
        return tasks.iter().try_for_each(|task| output.line(&task.id));
    }
    // An agent that hangs must not hide who runs here.
    let state = node.try_state().await.ok().flatten();
    let listing =
        Listing { tasks: tasks.iter().map(|task| record(task, state.as_ref())).collect() };
    output.either(&listing, || match listing.tasks.is_empty() {
        true => "no tasks run on this node".to_owned(),
        false => {
            table::print(&COLUMNS, listing.tasks.iter().map(row).collect(), table::room(), output)
        }
    })
}

pub(super) fn usage_of(task: &LocalTask, measured: &[TaskReport]) -> Usage {
    measured
        .iter()
        .find(|it| it.handle == task.order.handle)
        .and_then(|it| it.usage)
        .unwrap_or_default()
}

fn record<'a>(task: &'a LocalTask, state: Option<&NodeState>) -> Record<'a> {
    let usage = state.map(|it| usage_of(task, &it.tasks)).unwrap_or_default();
    Record {
        task_id: &task.id,
        framework_id: &task.framework,
        container_id: &task.container,
        job: task.job,
        revocable: task.is_lent,
        frozen: state.map(|it| it.is_frozen && task.is_lent),
        person: (!task.person.is_empty()).then_some(&task.person),
        user: &task.account,
        command: &task.command,
        image: task.image.as_deref(),
        age_ms: task.age.map(duration::millis),
        cpus: task.order.amounts.cpus(),
        memory_mib: task.order.amounts.memory_mib(),
        ports: &task.order.ports,
        used_cpus: usage.cpus,
        used_memory_mib: usage.memory_mib,
    }
}

fn row(task: &Record<'_>) -> Vec<Item> {
    let of = |used, requested, print: fn(f64) -> String| {
        format!("{}/{}", amount::measured(used, print), print(requested))
    };
    let state = match task.frozen {
        Some(true) => "frozen",
        _ if task.revocable => "lent",
        _ => "running",
    };
    let cells = [
        state.to_owned(),
        task.person.unwrap_or("-").to_owned(),
        task.user.to_owned(),
        of(task.used_cpus, task.cpus, amount::cpus_short),
        of(task.used_memory_mib, task.memory_mib, amount::memory_short),
        task.age_ms.map_or_else(|| "-".to_owned(), duration::short),
        task.image.unwrap_or_default().to_owned(),
        task.command.to_owned(),
    ];
    let cells = cells.into_iter().map(|text| (table::clean(&text), Tone::Plain));
    [(task.task_id.to_owned(), Tone::Strong)].into_iter().chain(cells).collect()
}
