//! Chooses a job's partition, and the nodes on which it may run.

use crate::{error::Error, request::Request, spec::partition};
use headroom_proto::v1::{JobNode, ListJobNodesResponse, Resources};
use std::{collections::BTreeMap, time::Duration};

/// Their names are stored with the job.
const MAX_ALLOWED_NODES: usize = 1_000;
const MAX_NAMED_NODES: usize = 5;
/// Agents try to reconnect every second.
const RETURN_TIME: Duration = Duration::from_secs(3);
const UNAVAILABLE: &str =
    "Batch job submission failed: Requested node configuration is not available";

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) is_lent: bool,
    pub(crate) hostnames: Vec<String>,
    /// The value of `GRANTS_VARIABLE`.
    pub(crate) grants: String,
}

/// The names and values of a node's attributes are its features.
fn has_feature(node: &JobNode, feature: &str) -> bool {
    node.attributes.iter().any(|(name, value)| name == feature || value == feature)
}

/// Keeps the nodes that `--nodelist`, `--exclude` and `--constraint` allow. Names that this cluster does not know come
/// from a script for another one.
fn select<'a>(request: &mut Request, nodes: &'a [JobNode]) -> Result<Vec<&'a JobNode>, Error> {
    let mut selected: Vec<_> =
        nodes.iter().filter(|node| !request.excluded.contains(&node.hostname)).collect();
    match nodes.iter().filter(|node| request.nodes.contains(&node.hostname)).count() {
        0 if request.nodes.is_empty() => {}
        0 => request.ignore("nodelist", &request.nodes.join(",")),
        _ => selected.retain(|node| request.nodes.contains(&node.hostname)),
    }
    let constraint = request.constraint.clone();
    let mut features = constraint.split(|it| "&,|[]()*".contains(it)).filter(|it| !it.is_empty());
    let is_known = |feature: &str| nodes.iter().any(|node| has_feature(node, feature));
    if constraint.contains(['[', '(', '*']) && features.any(is_known) {
        return Err(crate::request::refused("constraint with brackets or counts"));
    }
    for alternatives in constraint.split(['&', ',']).filter(|it| !it.is_empty()) {
        match alternatives.split('|').any(is_known) {
            true => selected.retain(|node| alternatives.split('|').any(|it| has_feature(node, it))),
            false => request.ignore("constraint", alternatives),
        }
    }
    Ok(selected)
}

/// `Unreachable`: a node that may do has not answered, and the caller should ask again. `waited`: since the first
/// answer of the allocator.
pub(crate) fn choose(
    request: &mut Request,
    cluster: &ListJobNodesResponse,
    directory: &str,
    waited: Duration,
) -> Result<Placement, Error> {
    let placement = choose_among_known(request, cluster, directory);
    // An allocator that has restarted knows only the name of a node until that is back.
    let is_awaited = |node: &&JobNode| node.total.as_ref().is_none_or(|it| it.cpus == 0.0);
    match cluster.nodes.iter().filter(|node| !node.connected).find(is_awaited) {
        Some(JobNode { hostname, .. }) if placement.is_err() || waited < RETURN_TIME => {
            Err(Error::Unreachable(format!("the node {hostname} has not reconnected yet")))
        }
        _ => placement,
    }
}

fn choose_among_known(
    request: &mut Request,
    cluster: &ListJobNodesResponse,
    directory: &str,
) -> Result<Placement, Error> {
    let unavailable = |why: String| Error::Failed(format!("{why}\n{UNAVAILABLE}"));
    if cluster.nodes.is_empty() {
        return Err(Error::Unreachable("the cluster has no nodes".into()));
    }
    let is_lent = request.is_lent.unwrap_or(cluster.is_lent_default && request.gpus == 0);
    if is_lent && request.gpus > 0 {
        return Err(unavailable("GPUs are not lent; use --partition=guaranteed".into()));
    }
    let mut nodes = select(request, &cluster.nodes)?;
    nodes.retain(|node| is_lent || !node.lends_only);
    if nodes.is_empty() {
        let name = partition(is_lent);
        return Err(unavailable(format!(
            "the partition {name} has no node that the options allow; see `sinfo -N`"
        )));
    }
    let size = |node: &JobNode| {
        if is_lent { &node.max_lent } else { &node.total }.clone().unwrap_or_default()
    };
    type Amount = fn(&Resources) -> f64;
    let needs: [(f64, Amount, _); 3] = [
        (request.cpus.into(), |it| it.cpus, "CPUs"),
        (request.memory_mib() as f64, |it| it.memory_mib, "MiB of memory"),
        (request.gpus.into(), |it| it.gpus, "GPUs"),
    ];
    for (needed, amount, unit) in needs {
        let most = nodes.iter().map(|node| amount(&size(node))).fold(0.0, f64::max).floor();
        nodes.retain(|node| amount(&size(node)) >= needed);
        if nodes.is_empty() {
            let verb = if is_lent { "lends" } else { "has" };
            let gang = if request.tasks > Some(1) {
                "; `headroom gang` runs tasks on several nodes"
            } else {
                ""
            };
            return Err(unavailable(format!(
                "the job needs {needed} {unit}, and no node {verb} more than {most}{gang}"
            )));
        }
    }
    with_directory(&nodes, is_lent, directory).map_err(|error| match error {
        Error::Failed(why) => unavailable(why),
        other => other,
    })
}

fn with_directory(nodes: &[&JobNode], is_lent: bool, directory: &str) -> Result<Placement, Error> {
    let mut placement = Placement { is_lent, ..Placement::default() };
    let (mut grants, mut problems, mut silent) = (BTreeMap::<_, Vec<_>>::new(), Vec::new(), None);
    for JobNode { hostname, directory, .. } in nodes {
        let Some(access) = directory else {
            silent = Some(hostname);
            continue;
        };
        let problem = if access.problem.is_empty() && is_lent {
            &access.lent_problem
        } else {
            &access.problem
        };
        if !problem.is_empty() {
            problems.push(format!("\n{hostname}: {problem}"));
        } else if placement.hostnames.len() < MAX_ALLOWED_NODES {
            placement.hostnames.push(hostname.clone());
            if !access.grant.is_empty() {
                grants.entry(&access.real_path).or_default().push(access.grant.as_str());
            }
        }
    }
    if !placement.hostnames.is_empty() {
        placement.grants =
            grants.iter().map(|(path, all)| format!("{}:{path}\n", all.join(","))).collect();
        return Ok(placement);
    }
    if let Some(hostname) = silent {
        return Err(Error::Unreachable(format!(
            "the node {hostname} does not answer, and no other one can run the job"
        )));
    }
    problems.truncate(MAX_NAMED_NODES);
    Err(Error::Failed(format!(
        "no node can work in {directory}; submit from a directory that the nodes share, or name one with --chdir{}",
        problems.concat()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;
    use headroom_proto::v1::DirectoryAccess;

    fn node(hostname: &str, lends_only: bool, directory: Option<DirectoryAccess>) -> JobNode {
        let size =
            |cpus| Some(Resources { cpus, memory_mib: 4_000.0, gpus: 1.0, ..Resources::default() });
        let (hostname, attributes) =
            (hostname.to_owned(), [("rack".to_owned(), format!("of-{hostname}"))].into());
        JobNode {
            hostname,
            lends_only,
            directory,
            attributes,
            total: size(4.0),
            max_lent: size(3.8),
            ..JobNode::default()
        }
    }

    #[test]
    fn a_job_gets_the_nodes_that_fit_and_see_its_directory() {
        let sees = DirectoryAccess {
            real_path: "/d".into(),
            grant: "G".into(),
            ..DirectoryAccess::default()
        };
        let hides = DirectoryAccess { lent_problem: "hidden".into(), ..DirectoryAccess::default() };
        let nodes = vec![
            node("own", false, Some(hides)),
            node("shop", true, Some(sees)),
            node("away", true, None),
        ];
        let cluster = ListJobNodesResponse {
            nodes,
            is_lent_default: true,
            ..ListJobNodesResponse::default()
        };
        let chosen = |line: &str| match choose(
            &mut request(line).expect("a request"),
            &cluster,
            "/d",
            Duration::ZERO,
        ) {
            Ok(it) => {
                format!("{} {} {}", partition(it.is_lent), it.hostnames.join(","), it.grants)
            }
            Err(error) => error.to_string(),
        };
        for (line, outcome) in [
            ("-w elsewhere -C ib", "lent shop G:/d\n"),
            ("--gpus 1", "guaranteed own "),
            ("-p gpu,guaranteed -c4", "guaranteed own "),
            ("-c4", "no node lends more than 3"),
            ("-C of-own", "own: hidden"),
            ("-x shop", "Unable to contact"),
            ("-p guaranteed -w shop", "has no node"),
            ("-p lent -G1", "not lent"),
        ] {
            assert!(chosen(line).contains(outcome), "{line}: {}", chosen(line));
        }
    }

    #[test]
    fn after_a_restart_of_the_allocator_a_job_waits_for_the_nodes_to_reconnect() {
        let back = JobNode { connected: true, ..node("back", false, Some(Default::default())) };
        let nodes = vec![back, JobNode { hostname: "away".into(), ..JobNode::default() }];
        let cluster = ListJobNodesResponse { nodes, ..ListJobNodesResponse::default() };
        let chosen = |line, waited| choose(&mut request(line).expect(line), &cluster, "/d", waited);
        assert!(matches!(chosen("", Duration::ZERO), Err(Error::Unreachable(_))));
        assert!(chosen("", RETURN_TIME).is_ok_and(|it| it.hostnames == ["back"]));
        assert!(matches!(chosen("-c9", RETURN_TIME), Err(Error::Unreachable(_))));
    }
}
