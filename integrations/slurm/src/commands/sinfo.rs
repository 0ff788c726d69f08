//! `sinfo`: lists the two partitions and their nodes.

use super::common;
use crate::{
    cluster::Cluster,
    error::{Error, print},
    selection,
    spec::partition,
    syntax::{
        columns::{Field, Format},
        hostlist,
        options::{Operands, Options, Table},
        time,
    },
};
use headroom_proto::v1::{JobNode, ListJobNodesResponse, Resources};
use std::ffi::OsString;

const USAGE: &str = "sinfo [OPTIONS]";
const OPTIONS: Table = "
    partition,p= nodes,n= Node,N format,o= Format,O= summarize,s noheader,h all,a exact,e
    long,l states,t= clusters,M=
    help,usage version,V";
/// The fields that sum nodes up. Nodes that differ in another one get rows of their own.
const SUMS: &str = "DNCF";

/// Nodes of one partition.
pub(super) struct Group {
    pub(super) is_lent: bool,
    pub(super) is_default: bool,
    pub(super) nodes: Vec<JobNode>,
}

impl Group {
    pub(super) fn partition(cluster: &ListJobNodesResponse, is_lent: bool) -> Self {
        let nodes =
            cluster.nodes.iter().filter(|node| is_lent || !node.lends_only).cloned().collect();
        Self { is_lent, is_default: is_lent == cluster.is_lent_default, nodes }
    }

    /// The value of the field with this letter.
    pub(super) fn field(&self, letter: char) -> String {
        FIELDS
            .iter()
            .filter(|field| field.letter == letter)
            .map(|field| (field.value)(self))
            .collect()
    }

    /// Without any state, all nodes are.
    fn is_in_states(&self, node: &JobNode, states: &[&str]) -> bool {
        let (short, long) = self.state_of(node);
        states.is_empty()
            || states.iter().any(|state| {
                [short.trim_end_matches('*'), long, "all"]
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case(state))
            })
    }

    /// The most that one job can get of a node.
    pub(super) fn size_of(&self, node: &JobNode) -> Resources {
        if self.is_lent { &node.max_lent } else { &node.total }.clone().unwrap_or_default()
    }

    fn size(&self) -> Resources {
        self.nodes.first().map(|node| self.size_of(node)).unwrap_or_default()
    }

    /// The short and the long name.
    fn state_of(&self, node: &JobNode) -> (&'static str, &'static str) {
        match node.held_cpus {
            _ if !node.connected => ("down*", "down*"),
            _ if node.is_closed => ("drain", "drained"),
            ..=0.0 => ("idle", "idle"),
            held if held < self.size_of(node).cpus.floor() => ("mix", "mixed"),
            _ => ("alloc", "allocated"),
        }
    }

    fn state(&self) -> (&'static str, &'static str) {
        self.nodes.first().map_or(("n/a", "n/a"), |node| self.state_of(node))
    }

    /// Allocated, idle, other and total. `amounts` gives what a node holds and has.
    fn sums(&self, amounts: impl Fn(&JobNode) -> (f64, f64)) -> String {
        let [mut held, mut idle, mut other] = [0.0; 3];
        for node in &self.nodes {
            let (own, total) = amounts(node);
            let own = own.ceil().min(total);
            held += own;
            *if node.connected && !node.is_closed { &mut idle } else { &mut other } += total - own;
        }
        format!("{held}/{idle}/{other}/{}", held + idle + other)
    }

    fn hostnames(&self) -> String {
        self.nodes.iter().map(|node| node.hostname.as_str()).collect::<Vec<_>>().join(",")
    }
}

const fn field(
    letter: char,
    name: &'static str,
    header: &'static str,
    value: fn(&Group) -> String,
) -> Field<Group> {
    Field { letter, name, header, value }
}

static FIELDS: [Field<Group>; 26] = [
    field('s', "size", "JOB_SIZE", |_| "1".into()),
    field('r', "root", "ROOT", |_| "no".into()),
    field('h', "oversubscribe", "OVERSUBSCRIBE", |_| "NO".into()),
    field('g', "groups", "GROUPS", |_| "all".into()),
    field('z', "socketcorethread", "S:C:T", |it| format!("{}:1:1", it.size().cpus.floor())),
    field('d', "disk", "TMP_DISK", |_| "0".into()),
    field('w', "weight", "WEIGHT", |_| "1".into()),
    field('E', "reason", "REASON", |it| {
        if it.nodes.iter().all(|node| node.connected) { "none" } else { "Not responding" }.into()
    }),
    field('P', "partition", "PARTITION", |it| {
        format!("{}{}", partition(it.is_lent), if it.is_default { "*" } else { "" })
    }),
    field('R', "partitionname", "PARTITION", |it| partition(it.is_lent).into()),
    field('a', "available", "AVAIL", |_| "up".into()),
    field('l', "time", "TIMELIMIT", |_| "infinite".into()),
    field('L', "defaulttime", "DEFAULTTIME", |_| "n/a".into()),
    field('p', "prioritytier", "PRIO_TIER", |_| "1".into()),
    field('D', "nodes", "NODES", |it| it.nodes.len().to_string()),
    field('N', "nodelist", "NODELIST", Group::hostnames),
    field('n', "nodehost", "HOSTNAMES", Group::hostnames),
    field('o', "nodeaddr", "NODE_ADDR", Group::hostnames),
    field('t', "statecompact", "STATE", |it| it.state().0.into()),
    field('T', "statelong", "STATE", |it| it.state().1.into()),
    field('c', "cpus", "CPUS", |it| it.size().cpus.floor().to_string()),
    field('m', "memory", "MEMORY", |it| it.size().memory_mib.floor().to_string()),
    field('G', "gres", "GRES", |it| {
        if it.size().gpus < 1.0 { "(null)".into() } else { format!("gpu:{}", it.size().gpus) }
    }),
    field('f', "features", "AVAIL_FEATURES", |it| {
        let attributes = it.nodes.iter().take(1).flat_map(|node| &node.attributes);
        let features: Vec<_> =
            attributes.flat_map(|(name, value)| [name.as_str(), value]).collect();
        if features.is_empty() { "(null)".into() } else { features.join(",") }
    }),
    field('C', "cpusstate", "CPUS(A/I/O/T)", |it| {
        it.sums(|node| (node.held_cpus, it.size_of(node).cpus.floor()))
    }),
    field('F', "nodeaiot", "NODES(A/I/O/T)", |it| it.sums(|node| (node.held_cpus, 1.0))),
];

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    common::no_operands(&options)?;
    let (named, partitions) =
        (hostlist::expand(options.get("nodes").unwrap_or_default())?, options.list("partition"));
    let states = options.list("states");
    let mut answer = cluster.nodes().await?;
    answer.nodes.retain(|node| named.is_empty() || named.contains(&node.hostname));
    let format =
        format(&options, answer.nodes.iter().map(|node| node.hostname.len()).fold(8, usize::max))?;
    let mut groups: Vec<(Vec<String>, Group)> = Vec::new();
    let known = selection::partitions(&answer);
    let wanted = partitions.iter().filter_map(|name| known.get(*name));
    let wanted: Vec<_> = wanted.map(|it| it.is_lent.unwrap_or(answer.is_lent_default)).collect();
    for is_lent in
        [false, true].into_iter().filter(|it| partitions.is_empty() || wanted.contains(it))
    {
        let all = Group::partition(&answer, is_lent);
        let mut shown: Vec<_> = all
            .nodes
            .iter()
            .filter(|node| all.is_in_states(node, &states))
            .map(|node| vec![node.clone()])
            .collect();
        if shown.is_empty() && !all.nodes.is_empty() && !options.has("Node") && format.has("PR") {
            shown.push(Vec::new());
        }
        for nodes in shown {
            let mut own = Group { nodes, ..all };
            let columns =
                format.columns.iter().filter(|column| !SUMS.contains(column.field.letter));
            let key: Vec<_> = columns.map(|column| (column.field.value)(&own)).collect();
            match groups.iter_mut().find(|(other, _)| !options.has("Node") && *other == key) {
                Some((_, group)) if group.nodes.iter().any(|it| it.hostname == own.hostnames()) => {
                }
                Some((_, group)) => group.nodes.append(&mut own.nodes),
                None => groups.push((key, own)),
            }
        }
    }
    let mut out = String::new();
    if !options.has("noheader") {
        out.extend(options.has("long").then(|| time::heading() + "\n"));
        format.header(&mut out);
    }
    groups.iter().for_each(|(_, group)| format.row(&mut out, group));
    print(&out).map(|()| 0)
}

fn format(options: &Options, host_width: usize) -> Result<Format<Group>, Error> {
    match (options.get("format"), options.get("Format")) {
        (Some(format), _) => Format::parse(format, &FIELDS),
        (_, Some(long)) => Format::parse_long(long, &FIELDS),
        _ if options.has("Node") && options.has("long") => Format::parse(
            &format!("%{}N %.6D %.11P %.11T %4c %.8z %.6m %.8d %.6w %.8f %20E", host_width.max(9)),
            &FIELDS,
        ),
        _ if options.has("long") => {
            Format::parse("%11P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %N", &FIELDS)
        }
        _ if options.has("Node") => {
            Format::parse(&format!("%{host_width}N %.6D %.11P %6t"), &FIELDS)
        }
        _ if options.has("summarize") => Format::parse("%11P %.5a %.10l %.16F %N", &FIELDS),
        _ => Format::parse("%11P %.5a %.10l %.6D %.6t %N", &FIELDS),
    }
}
