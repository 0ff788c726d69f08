//! `headroom status`: the cluster on one page.

use headroom_proto::v1::{AgentState, Cluster, Resources, TaskState};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::render::bar::{self, Amount};
use crate::render::json::{AgentRecord, FrameworkRecord, LedgerRecord, RoleRecord};
use crate::render::output::{Output, Tone};
use crate::{
    amount,
    commands::{lending, owners},
    duration,
    render::{table, words},
};

/// Maximum number of problems on the page.
const MAX_PROBLEMS: usize = 3;
/// Width of the bars, in columns.
const BAR: usize = 20;
/// On narrower terminals there are no bars.
const LEAST_ROOM: usize = 76;

#[derive(Serialize)]
struct Status<'a> {
    address: String,
    epoch: u64,
    step: u64,
    uptime_ms: u64,
    agents: Vec<AgentRecord>,
    frameworks: Vec<FrameworkRecord>,
    roles: Vec<RoleRecord>,
    tasks: TaskCounts,
    ledger: LedgerRecord,
    /// The cluster's switch: `on`, `shadow` or `off`.
    lending: &'static str,
    roles_lent_nothing: &'a [String],
    standbys: &'a [String],
    warnings: &'a [String],
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct TaskCounts {
    running: usize,
    /// Tasks that are starting or ending.
    changing: usize,
    unreachable: usize,
    /// Tasks on lent resources, among all these.
    lent: usize,
    /// Tasks that wait for a node.
    waiting: u64,
}

pub(crate) async fn status(client: &Client, output: Output) -> Result<(), Failure> {
    let cluster = client.cluster_and_owners().await?;
    let address = client.address().to_string();
    if output.json {
        return output.json(&record(&cluster, address));
    }
    output.line(page(&cluster, &address, table::room(), output))
}

fn record(cluster: &Cluster, address: String) -> Status<'_> {
    Status {
        address,
        epoch: cluster.epoch,
        step: cluster.step,
        uptime_ms: cluster.uptime_ms,
        agents: cluster.agents.iter().map(AgentRecord::from).collect(),
        frameworks: cluster.frameworks.iter().map(FrameworkRecord::from).collect(),
        roles: cluster.roles.iter().map(RoleRecord::from).collect(),
        tasks: counts(cluster),
        ledger: LedgerRecord::from(&cluster.ledger.unwrap_or_default()),
        lending: words::lending(cluster.lending()),
        roles_lent_nothing: &cluster.roles_lent_nothing,
        standbys: &cluster.standbys,
        warnings: &cluster.warnings,
    }
}

fn counts(cluster: &Cluster) -> TaskCounts {
    let mut counts = TaskCounts::default();
    for task in cluster.tasks.iter().filter(|task| !task.is_executor) {
        match TaskState::try_from(task.state) {
            Ok(TaskState::Running) => counts.running += 1,
            Ok(TaskState::Staging | TaskState::Killing) => counts.changing += 1,
            Ok(TaskState::Unreachable) => counts.unreachable += 1,
            _ => continue,
        }
        counts.lent += usize::from(task.revocable);
    }
    counts.waiting = crate::waiting::count(cluster);
    counts
}

fn page(cluster: &Cluster, address: &str, room: Option<usize>, output: Output) -> String {
    let mut lines = vec![headline(cluster, address, output)];
    if !cluster.standbys.is_empty() {
        lines.push(format!("standbys: {}", cluster.standbys.join(", ")));
    }
    lines.extend(problems(cluster, output));
    if cluster.agents.is_empty() {
        let start = "`headroom invite` prints a command that adds a node";
        lines.push(format!("no nodes; {start}, and `headroom up` makes a cluster of this one"));
        return lines.join("\n");
    }
    lines.push(String::new());
    let [cpus, memory] = bar::totals(&cluster.agents);
    let has_bars = room.is_some_and(|room| room >= LEAST_ROOM);
    lines.push(format!("CPU     {}", sum(cpus, amount::cpus_short, has_bars, output)));
    lines.push(format!("memory  {}", sum(memory, amount::memory, has_bars, output)));
    lines.push(lent(cluster));
    lines.extend(owners::summary(&cluster.agents));
    lines.push(tasks(cluster));
    lines.extend(waste(cluster));
    lines.push(String::new());
    let more = "`headroom nodes` and `headroom owners` list more, `headroom top` shows it live";
    lines.push(output.paint(more, Tone::Faint));
    lines.join("\n")
}

fn headline(cluster: &Cluster, address: &str, output: Output) -> String {
    let nodes = match cluster.agents.len() {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    let away = cluster.agents.iter().filter(|agent| !agent.connected).count();
    let away = if away > 0 { format!(", {away} of them unreachable") } else { String::new() };
    let up = duration::print_millis(cluster.uptime_ms);
    format!("{}  {nodes}{away}, up {up}", output.paint(address, Tone::Strong))
}

/// The problems that somebody has to look after, a line each.
fn problems(cluster: &Cluster, output: Output) -> Vec<String> {
    let warnings = &cluster.warnings;
    let shown = warnings.iter().take(MAX_PROBLEMS);
    let mut lines: Vec<_> =
        shown.map(|text| format!("{} {text}", output.paint("warning:", Tone::Attention))).collect();
    if warnings.len() > MAX_PROBLEMS {
        let more = warnings.len() - MAX_PROBLEMS;
        lines.push(format!("{more} more warnings: `headroom status --json` has all"));
    }
    lines
}

fn sum(amount: Amount, print: fn(f64) -> String, has_bar: bool, output: Output) -> String {
    let [used, reserved, free] = amount.bar(BAR);
    let bar = match has_bar {
        true => format!(
            "{}{}{free}  ",
            output.paint(used, Tone::Good),
            output.paint(reserved, Tone::Attention)
        ),
        false => String::new(),
    };
    let used = amount::measured(amount.used, print);
    format!("{bar}{used} used, {} reserved of {}", print(amount.reserved), print(amount.total))
}

fn lent(cluster: &Cluster) -> String {
    let switches = lending::switches(cluster);
    if !switches.is_empty() {
        return switches.join("; ");
    }
    let sum = |of: fn(&AgentState) -> &Option<Resources>| {
        let all = cluster.agents.iter().filter_map(|agent| of(agent).as_ref());
        all.fold(Resources::default(), |sum, one| Resources {
            cpus: sum.cpus + one.cpus,
            memory_mib: sum.memory_mib + one.memory_mib,
            ..sum
        })
    };
    let (lent, lendable) = (sum(|agent| &agent.revocable), sum(|agent| &agent.lendable));
    let lent = match amount::both(&lent).as_str() {
        "-" => "nothing".to_owned(),
        some => some.to_owned(),
    };
    match amount::both(&lendable).as_str() {
        "-" => format!("lent    {lent}; no more can be lent now"),
        _ if lendable.cpus == 0.0 => format!("lent    {lent}; no more CPUs are idle"),
        _ if lendable.memory_mib == 0.0 => format!("lent    {lent}; no more memory is idle"),
        more => format!("lent    {lent}; available to lend: {more}"),
    }
}

fn tasks(cluster: &Cluster) -> String {
    let counts = counts(cluster);
    let mut text = format!("tasks   {} run", counts.running);
    let mut say = |count: usize, what: &str| {
        if count > 0 {
            text += &format!(", {count} {what}");
        }
    };
    say(counts.lent, "of them on lent resources");
    say(counts.changing, "start or stop");
    say(counts.unreachable, "are on nodes that do not answer");
    say(usize::try_from(counts.waiting).unwrap_or(usize::MAX), "wait");
    if let Some(first) = cluster.waiting.first() {
        text += &format!("; see `headroom queue` or `headroom why {}`", first.name);
    }
    text
}

/// How much of the reserved CPU time was needed: the reason to lend.
fn waste(cluster: &Cluster) -> Option<String> {
    let held_to_used = LedgerRecord::from(cluster.ledger.as_ref()?).held_to_used_cpu?;
    // Lent tasks may use more than they asked for, and reserve nothing.
    if held_to_used < 1.0
        || cluster.agents.iter().all(|agent| agent.lends_only) && !cluster.agents.is_empty()
    {
        return None;
    }
    Some(format!("waste   tasks used {:.0} % of their reserved CPU time", 100.0 / held_to_used))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{FrameworkState, Ledger, TaskInstance, Usage};

    fn output() -> Output {
        Output { json: false, color: false, color_errors: false }
    }

    fn cluster() -> Cluster {
        Cluster {
            agents: vec![AgentState {
                hostname: "node7".into(),
                version: "0.2.0".into(),
                connected: true,
                total: Some(Resources { cpus: 4.0, memory_mib: 8192.0, ..Default::default() }),
                guaranteed: Some(Resources { cpus: 2.0, ..Default::default() }),
                usage: Some(Usage { cpus: Some(1.25), memory_mib: None }),
                ..Default::default()
            }],
            frameworks: vec![FrameworkState { wanted: 3, ..Default::default() }],
            tasks: vec![
                TaskInstance { state: 2, revocable: true, ..Default::default() },
                TaskInstance { state: 9, ..Default::default() },
                TaskInstance { state: 4, revocable: true, ..Default::default() },
                TaskInstance { state: 2, is_executor: true, ..Default::default() },
            ],
            warnings: vec!["the registry cannot write".into()],
            ..Default::default()
        }
    }

    #[test]
    fn tasks_are_counted_once() {
        let want = TaskCounts { running: 1, changing: 0, unreachable: 1, lent: 1, waiting: 3 };
        assert_eq!(counts(&cluster()), want);
    }

    #[test]
    fn the_page_has_ten_lines_and_no_warning_that_never_ends() {
        let page = page(&cluster(), "http://a:5050", Some(80), output());
        for part in [
            "http://a:5050  1 node, up",
            "warning: the registry cannot write",
            "1.25 used, 2 reserved of 4",
            "- used, 0 reserved of 8 GiB",
            "██████▒▒▒▒··········",
            "1 run, 1 of them on lent resources",
            "3 wait",
            "lent    nothing; no more can be lent now",
        ] {
            assert!(page.contains(part), "no {part:?} in\n{page}");
        }
        assert!(!page.contains("Docker"), "{page}");
        assert!(page.lines().count() <= 10, "{page}");
    }

    /// The table said that 4.5 of 4 CPUs were held.
    #[test]
    fn no_more_is_reserved_than_there_is() {
        let mut cluster = cluster();
        let resources = |cpus| Some(Resources { cpus, ..Default::default() });
        cluster.agents[0].guaranteed = resources(3.5);
        cluster.agents[0].revocable = resources(1.0);
        let page = page(&cluster, "http://a:5050", None, output());
        assert!(page.contains("1.25 used, 4 reserved of 4"), "{page}");
    }

    #[test]
    fn waste_is_said_when_something_was_measured() {
        assert_eq!(waste(&cluster()), None);
        let ledger = Ledger { held_cpu_s: 30.0, used_cpu_s: 10.0, ..Default::default() };
        let cluster = Cluster { ledger: Some(ledger), ..Default::default() };
        assert!(waste(&cluster).is_some_and(|text| text.contains("used 33 %")));
    }
}
