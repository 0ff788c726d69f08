//! `headroom owners`: the programs that Headroom did not start, and how they get on beside lent tasks.

use clap::Args;
use headroom_proto::v1::AgentState;
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::local_node::LocalFlag;
use crate::render::io_record::{self, HEADINGS};
use crate::render::output::{Output, Tone};
use crate::render::owner_record::{OwnerRecord, records};
use crate::render::table::{self, Column, Item};
use crate::{amount, commands::agents};

/// List the services, containers and logins of a node, and how long they wait for a CPU or a disk
#[derive(Debug, Args)]
#[command(after_help = "\
WAITED is the share of a service's runnable time that it waited for a CPU. LENT FIRST says how often
in a second a lent task ran although the service was runnable.

DISK ms is the mean latency of reads and synchronous writes on its slowest disk, FSYNC ms the mean time of
an fsync. DISK/s and NET/s are bytes. REFAULT/s counts pages read again after their eviction from the page
cache. Columns without values are left out; --json has each disk.

`headroom lending trial` tells whether lent tasks are the reason of a wait.")]
pub(crate) struct OwnersArgs {
    /// Node name or agent ID [default: all]
    #[arg(value_name = "NODE", conflicts_with = "local")]
    node: Option<String>,
    #[command(flatten)]
    local: LocalFlag,
}

impl OwnersArgs {
    pub(crate) fn local_flag(&self) -> Option<&LocalFlag> {
        self.node.is_none().then_some(&self.local)
    }
}

#[derive(Serialize)]
struct Listing {
    nodes: Vec<NodeOwners>,
}

#[derive(Serialize)]
struct NodeOwners {
    agent_id: String,
    hostname: String,
    owners: Vec<OwnerRecord>,
}

pub(crate) async fn owners(
    args: &OwnersArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let nodes = match &args.node {
        Some(name) => vec![agents::find(name, client).await?],
        None => client.cluster_and_owners().await?.agents,
    };
    print(&nodes, output)
}

pub(crate) fn print(nodes: &[AgentState], output: Output) -> Result<(), Failure> {
    if output.json {
        let of_node = |node: &AgentState| NodeOwners {
            agent_id: node.agent_id.clone(),
            hostname: node.hostname.clone(),
            owners: records(node),
        };
        return output.json(&Listing { nodes: nodes.iter().map(of_node).collect() });
    }
    output.line(page(nodes, table::room(), output))
}

const COLUMNS: [Column; 13] = [
    Column::name("PROGRAM", 16, 0),
    Column::word("KIND", 6),
    Column::name("NODE", 8, 2),
    Column::number("CPUS", 0),
    Column::number("MEMORY", 1),
    Column::number("WAITED", 0),
    Column::number("P99", 9),
    Column::number("LENT FIRST", 10),
    Column::number(HEADINGS[0], 3),
    Column::number(HEADINGS[1], 4),
    Column::number(HEADINGS[2], 8),
    Column::number(HEADINGS[3], 5),
    Column::number(HEADINGS[4], 7),
];

/// The programs of these nodes, the largest first.
pub(crate) fn page(nodes: &[AgentState], room: Option<usize>, output: Output) -> String {
    let of_node = |node: &AgentState| {
        let name = node.hostname.clone();
        records(node).into_iter().map(move |owner| (name.clone(), owner))
    };
    let mut rows: Vec<_> = nodes.iter().flat_map(of_node).collect();
    if rows.is_empty() {
        return "no service was measured yet; `headroom why NODE` says what a node cannot measure"
            .into();
    }
    rows.sort_by(|(_, a), (_, b)| {
        b.used_cpus.unwrap_or(-1.0).total_cmp(&a.used_cpus.unwrap_or(-1.0))
    });
    let has_nodes = nodes.len() > 1;
    let io = io_record::table_cells(rows.iter().map(|(_, owner)| &owner.io));
    let rows = rows.iter().zip(io).map(|((node, owner), io)| {
        let mut row = row(if has_nodes { node } else { "" }, owner);
        row.extend(io.map(|text| (text, Tone::Plain)));
        row
    });
    table::print(&COLUMNS, rows.collect(), room, output)
}

fn row(node: &str, owner: &OwnerRecord) -> Vec<Item> {
    let plain = |text: String| (text, Tone::Plain);
    let waited = owner.wait_ms.zip(owner.used_cpus).map(|(wait_ms, cpus)| waited(wait_ms, cpus));
    vec![
        (owner.name.clone(), Tone::Strong),
        plain(owner.kind.to_owned()),
        plain(node.to_owned()),
        plain(amount::measured(owner.used_cpus, amount::cpus)),
        plain(amount::measured(owner.used_memory_mib, amount::memory)),
        plain(amount::measured(waited, |share| format!("{:.1} %", 100.0 * share))),
        plain(amount::measured(owner.wait_p99_ms, |ms| format!("{ms:.1} ms"))),
        plain(amount::measured(owner.displaced_by_lent, |count| format!("{count:.1}/s"))),
    ]
}

/// Waits as a share of computing and waiting time.
fn waited(wait_ms: f64, cpus: f64) -> f64 {
    let waited = wait_ms / 1e3;
    if waited + cpus > 0.0 { waited / (waited + cpus) } else { 0.0 }
}

/// One line for `status`: what they use together, and how long they waited. `None`: they use no CPU, or
/// that is not measured.
pub(crate) fn summary(nodes: &[AgentState]) -> Option<String> {
    let owners: Vec<_> = nodes.iter().flat_map(records).collect();
    let sum =
        |of: fn(&OwnerRecord) -> Option<f64>| owners.iter().filter_map(of).reduce(|a, b| a + b);
    let cpus = sum(|owner| owner.used_cpus).filter(|cpus| *cpus >= 0.005)?;
    let largest = owners
        .iter()
        .max_by(|a, b| a.used_cpus.unwrap_or(0.0).total_cmp(&b.used_cpus.unwrap_or(0.0)))?;
    // A share of next to nothing would only alarm.
    let is_telling = |wait_ms: &f64| cpus + wait_ms / 1e3 >= 0.01;
    let waits = sum(|owner| owner.wait_ms).filter(is_telling).map(|wait_ms| {
        format!("; they waited {:.1} % of the time for one", 100.0 * waited(wait_ms, cpus))
    });
    Some(format!(
        "others  {} CPUs, most by {}{}",
        amount::cpus_short(cpus),
        largest.name,
        waits.unwrap_or_default()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{Owner, OwnerKind, Owners, Usage};

    fn node() -> AgentState {
        let owner = |name: &str, cpus, wait_ms| Owner {
            name: name.into(),
            kind: OwnerKind::Service.into(),
            usage: Some(Usage { cpus: Some(cpus), memory_mib: Some(512.0) }),
            wait_ms,
            ..Default::default()
        };
        let owners = vec![owner("cron", 0.1, None), owner("postgresql@15-main", 0.9, Some(100.0))];
        let owners = Owners { owners, ..Default::default() };
        AgentState { hostname: "node7".into(), owners: Some(owners), ..Default::default() }
    }

    #[test]
    fn programs_are_listed_with_their_waits() {
        let output = Output { json: false, color: false, color_errors: false };
        let page = page(&[node()], None, output);
        let lines: Vec<_> = page.lines().collect();
        assert!(
            lines[1].starts_with("postgresql@15-main  service") && lines[1].contains("10.0 %"),
            "{page}"
        );
        assert!(!page.contains("node7"), "there is only one node:\n{page}");
        let line = summary(&[node()]).expect("a line");
        assert!(line.contains("1 CPUs, most by postgresql@15-main; they waited 9.1 %"), "{line}");
        assert_eq!(summary(&[]), None);
    }
}
