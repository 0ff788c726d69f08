//! Resolves the names in a request: partitions, QOS, reservations, features and nodes. A name that the cluster does not
//! have is refused as in Slurm, unless the operator has defined an alias for it.

use crate::{
    error::Error,
    request::{Request, refused},
    spec::partition,
};
use headroom_proto::v1::{JobNode, ListJobNodesResponse, SlurmAlias, SlurmAliases};
use std::collections::BTreeMap;

/// Every Slurm cluster has it.
const DEFAULT_QOS: &str = "normal";
const MAX_LISTED_NAMES: usize = 20;

/// Where a request allows its job to run.
#[derive(Debug)]
pub(crate) struct Selection<'a> {
    /// `None`: the cluster's default.
    pub(crate) is_lent: Option<bool>,
    pub(crate) nodes: Vec<&'a JobNode>,
    /// Whether features have chosen them. Those of a node that is yet to join are not known.
    pub(crate) needs_features: bool,
}

/// The names and values of a node's attributes are its features.
fn has_feature(node: &JobNode, feature: &str) -> bool {
    node.attributes.iter().any(|(name, value)| name == feature || value == feature)
}

/// `a&b|c` means `a`, and one of `b` and `c`.
fn satisfies(constraint: &str, has: impl Fn(&str) -> bool) -> bool {
    let mut terms = constraint.split(['&', ',']).filter(|term| !term.is_empty());
    terms.all(|alternatives| alternatives.split('|').any(&has))
}

fn features(constraint: &str) -> impl Iterator<Item = &str> {
    constraint.split(['&', ',', '|']).filter(|feature| !feature.is_empty())
}

/// `cause` and `summary` begin with Slurm's words.
fn unknown(cause: &str, next: &str, summary: &str) -> Error {
    Error::Failed(format!("{cause}; {next}\nBatch job submission failed: {summary}"))
}

/// What a user can do about a name that is not among `known`. `table`: the one of `[slurm_aliases]`.
fn next_step<'a>(known: impl Iterator<Item = &'a String>, table: &str) -> String {
    let known: Vec<_> = known.take(MAX_LISTED_NAMES).map(String::as_str).collect();
    let choice = if known.is_empty() {
        "remove the option".to_owned()
    } else {
        format!("use one of {}", known.join(", "))
    };
    format!("{choice}, or ask the operator to add it to slurm_aliases.{table}")
}

/// The cluster's own partitions and the operator's names for them.
pub(crate) fn partitions(cluster: &ListJobNodesResponse) -> BTreeMap<String, SlurmAlias> {
    let aliases = cluster.slurm_aliases.iter().flat_map(|aliases| aliases.partitions.clone());
    let own = [false, true].map(|is_lent| {
        let alias = SlurmAlias { is_lent: Some(is_lent), constraint: String::new() };
        (partition(is_lent).to_owned(), alias)
    });
    aliases.chain(own).collect()
}

/// What the request's partition, QOS and reservation stand for. Of several partitions it takes the first.
fn resolve(
    request: &Request,
    cluster: &ListJobNodesResponse,
    aliases: &SlurmAliases,
) -> Result<Vec<SlurmAlias>, Error> {
    let partitions = partitions(cluster);
    if let Some(name) = request.partitions.iter().find(|name| !partitions.contains_key(*name)) {
        return Err(unknown(
            &format!("invalid partition specified: {}", name.escape_debug()),
            &next_step(partitions.keys(), "partitions"),
            "Invalid partition name specified",
        ));
    }
    let qos = aliases.qos.get(&request.qos);
    if qos.is_none() && !["", DEFAULT_QOS].contains(&request.qos.as_str()) {
        return Err(unknown(
            &format!("invalid --qos specified: {}", request.qos.escape_debug()),
            &next_step(aliases.qos.keys(), "qos"),
            "Invalid qos specification",
        ));
    }
    let reservation = aliases.reservations.get(&request.reservation);
    if reservation.is_none() && !request.reservation.is_empty() {
        return Err(unknown(
            &format!("invalid --reservation specified: {}", request.reservation.escape_debug()),
            &next_step(aliases.reservations.keys(), "reservations"),
            "Requested reservation is invalid",
        ));
    }
    let partition = request.partitions.first().and_then(|name| partitions.get(name));
    Ok([partition, qos, reservation].into_iter().flatten().cloned().collect())
}

fn check_nodes(request: &Request, cluster: &ListJobNodesResponse) -> Result<(), Error> {
    let is_known = |name: &String| cluster.nodes.iter().any(|node| node.hostname == *name);
    let named = request.nodes.iter().find(|name| !is_known(name));
    let excluded = request
        .excluded
        .iter()
        .find(|name| !is_known(name) && !cluster.lost_hostnames.contains(name));
    let (option, name) = match (named, excluded) {
        (Some(name), _) => ("nodelist", name),
        (None, Some(name)) => ("exclude", name),
        (None, None) => return Ok(()),
    };
    Err(unknown(
        &format!("--{option} has {}, which is not a node of this cluster", name.escape_debug()),
        "`sinfo -N` lists the nodes",
        "Invalid node name specified",
    ))
}

fn check_features(
    request: &Request,
    nodes: &[JobNode],
    aliases: &SlurmAliases,
) -> Result<(), Error> {
    if request.constraint.contains(['[', '(', '*']) {
        return Err(refused("constraint with brackets or counts"));
    }
    let is_unknown = |feature: &&str| {
        !aliases.features.contains_key(*feature)
            && !nodes.iter().any(|node| has_feature(node, feature))
    };
    let next = "`sinfo -N -o '%N %f'` lists the features, and the operator can add one to slurm_aliases.features";
    if let Some(feature) = features(&request.constraint).find(is_unknown) {
        let cause = format!("no node has the feature {} of --constraint", feature.escape_debug());
        return Err(unknown(&cause, next, "Invalid feature specification"));
    }
    if let Some(kind) = request.gpu_types.iter().map(String::as_str).find(is_unknown) {
        let cause = format!("no node has the GPU type {} as a feature", kind.escape_debug());
        return Err(unknown(&cause, next, "Requested node configuration is not available"));
    }
    Ok(())
}

impl<'a> Selection<'a> {
    pub(crate) fn of(request: &Request, cluster: &'a ListJobNodesResponse) -> Result<Self, Error> {
        let aliases = cluster.slurm_aliases.clone().unwrap_or_default();
        let resolved = resolve(request, cluster, &aliases)?;
        check_nodes(request, cluster)?;
        check_features(request, &cluster.nodes, &aliases)?;
        let of_aliases = resolved.iter().map(|alias| &alias.constraint);
        let constraints: Vec<_> =
            of_aliases.chain([&request.constraint]).chain(&request.gpu_types).collect();
        let is_allowed = |node: &JobNode| {
            let has = |feature: &str| {
                let alias = aliases.features.get(feature);
                has_feature(node, feature)
                    || alias.is_some_and(|it| satisfies(it, |own| has_feature(node, own)))
            };
            constraints.iter().all(|constraint| satisfies(constraint, has))
        };
        let nodes = cluster.nodes.iter().filter(|node| !request.excluded.contains(&node.hostname));
        Ok(Self {
            // If the names contradict each other, the job does not go to other people's servers.
            is_lent: resolved.iter().filter_map(|alias| alias.is_lent).min(),
            nodes: nodes.filter(|node| is_allowed(node)).collect(),
            needs_features: !is_allowed(&JobNode::default()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;

    fn select(line: &str) -> String {
        let node = |hostname: &str, gpu: &str| JobNode {
            hostname: hostname.to_owned(),
            attributes: [("gpu".to_owned(), gpu.to_owned())].into(),
            ..JobNode::default()
        };
        let alias =
            |is_lent, constraint: &str| SlurmAlias { is_lent, constraint: constraint.into() };
        let aliases = SlurmAliases {
            partitions: [("big".into(), alias(Some(true), "a100"))].into(),
            qos: [("high".into(), alias(Some(false), ""))].into(),
            reservations: [("course".into(), alias(None, "t4"))].into(),
            features: [("ib".into(), String::new()), ("ampere".into(), "a100|a40".into())].into(),
        };
        let cluster = ListJobNodesResponse {
            nodes: vec![node("one", "a100"), node("two", "t4")],
            lost_hostnames: vec!["lost".into()],
            slurm_aliases: Some(aliases),
            ..ListJobNodesResponse::default()
        };
        match Selection::of(&request(line).expect(line), &cluster) {
            Ok(Selection { is_lent, nodes, needs_features }) => {
                let nodes: Vec<_> = nodes.iter().map(|node| node.hostname.as_str()).collect();
                format!("{} {} {needs_features}", is_lent.map_or("any", partition), nodes.join(","))
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn names_and_aliases_choose_the_partition_and_the_nodes() {
        for (line, expected) in [
            ("-q normal -C ib -x lost", "any one,two false"),
            ("-p big,guaranteed", "lent one true"),
            ("-p big -q high", "guaranteed one true"),
            ("--reservation=course", "any two true"),
            ("-C ampere&ib", "any one true"),
            ("--gres=gpu:t4:1", "any two true"),
            ("-p lent -x one", "lent two false"),
        ] {
            assert_eq!(select(line), expected, "{line}");
        }
    }

    #[test]
    fn a_name_that_the_cluster_lacks_is_refused() {
        for (line, cause) in [
            ("-p guaranted", "guaranted; use one of big, guaranteed, lent"),
            ("-p lent,private", "invalid partition specified: private"),
            ("-q long", "--qos specified: long"),
            ("--reservation=mine", "--reservation specified: mine"),
            ("-C t4|hipaa", "feature hipaa"),
            ("-C [a&b]", "brackets"),
            ("--gpus=h100:1", "GPU type h100"),
            ("-w one,vault1", "--nodelist has vault1"),
            ("-x tow", "--exclude has tow"),
        ] {
            assert!(select(line).contains(cause), "{line}: {}", select(line));
        }
    }
}
