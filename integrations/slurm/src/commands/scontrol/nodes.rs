//! `scontrol show node` and `scontrol show partition`.

use crate::{
    commands::sinfo::Group,
    error::{Error, print},
    layout::job::MAX_NODES,
    spec::partition,
};
use headroom_proto::v1::ListJobNodesResponse;

/// The lines of each node with one of these names, or of all.
pub(super) fn nodes(
    cluster: &ListJobNodesResponse,
    names: &[String],
) -> Result<Vec<Vec<String>>, Error> {
    let all = cluster.nodes.iter().map(|node| {
        let own = Group { is_lent: node.lends_only, is_default: false, nodes: vec![node.clone()] };
        let [name, cpus, memory, features, gres, state] =
            ['N', 'c', 'm', 'f', 'G', 'T'].map(|it| own.field(it));
        let lines = vec![
            format!("NodeName={name}"),
            format!("CPUAlloc={} CPUEfctv={cpus} CPUTot={cpus}", node.held_cpus.ceil()),
            format!("AvailableFeatures={features}"),
            format!("ActiveFeatures={features}"),
            format!("Gres={gres}"),
            format!("NodeAddr={name} NodeHostName={name}"),
            format!("RealMemory={memory}"),
            format!("State={}", state.to_uppercase()),
            format!("Partitions={}lent", if node.lends_only { "" } else { "guaranteed," }),
            format!("CfgTRES=cpu={cpus},mem={memory}M"),
        ];
        (name, lines)
    });
    select("Node", all.collect(), names)
}

/// The same for partitions.
pub(super) fn partitions(
    cluster: &ListJobNodesResponse,
    names: &[String],
) -> Result<Vec<Vec<String>>, Error> {
    let all = [false, true].map(|is_lent| Group::partition(cluster, is_lent));
    let all = all.iter().filter(|group| !group.nodes.is_empty()).map(|group| {
        let name = partition(group.is_lent);
        let cpus: f64 = group.nodes.iter().map(|node| group.size_of(node).cpus.floor()).sum();
        let lines = vec![
            format!("PartitionName={name}"),
            "AllowGroups=ALL AllowAccounts=ALL AllowQos=ALL".to_owned(),
            format!("Default={}", if group.is_default { "YES" } else { "NO" }),
            format!("DefaultTime=NONE MaxNodes={MAX_NODES} MaxTime=UNLIMITED"),
            format!("Nodes={}", group.field('N')),
            format!("PreemptMode={}", if group.is_lent { "REQUEUE" } else { "OFF" }),
            format!("State=UP TotalCPUs={cpus} TotalNodes={}", group.nodes.len()),
        ];
        (name.to_owned(), lines)
    });
    select("Partition", all.collect(), names)
}

fn select(
    kind: &str,
    all: Vec<(String, Vec<String>)>,
    names: &[String],
) -> Result<Vec<Vec<String>>, Error> {
    if let Some(unknown) = names.iter().find(|name| !all.iter().any(|(known, _)| known == *name)) {
        print(&format!("{kind} {unknown} not found\n"))?;
        return Err(Error::Exit(1));
    }
    Ok(all
        .into_iter()
        .filter(|(name, _)| names.is_empty() || names.contains(name))
        .map(|(_, lines)| lines)
        .collect())
}
