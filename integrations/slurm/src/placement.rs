//! Chooses a job's partition, its layout, and the nodes on which it may run.

use crate::{
    directories::{InHome, Needs},
    error::Error,
    layout::{
        job::{self, JobLayout},
        shape::Size,
    },
    request::Request,
    selection::Selection,
    spec::partition,
};
use headroom_client::directories::{self, grant_lines, with_proofs};
use headroom_proto::{
    jobs::MAX_DIRECTORY_NODES,
    v1::{ClientDirectory, DirectoryAccess, JobNode, LaterNodes, ListJobNodesResponse, Resources},
};
use std::{collections::BTreeSet, time::Duration};

const MAX_NAMED_NODES: usize = 5;
/// Agents try to reconnect every second.
const RETURN_TIME: Duration = Duration::from_secs(3);
const UNAVAILABLE: &str =
    "Batch job submission failed: Requested node configuration is not available";

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Placement {
    pub(crate) is_lent: bool,
    pub(crate) layout: JobLayout,
    pub(crate) hostnames: Vec<String>,
    /// The value of `GRANTS_VARIABLE`.
    pub(crate) grants: String,
    pub(crate) home_grants: String,
    pub(crate) later_nodes: Option<LaterNodes>,
    pub(crate) warnings: Vec<String>,
}

fn named_count(request: &Request, nodes: &[JobNode]) -> u32 {
    nodes.iter().filter(|node| request.nodes.contains(&node.hostname)).count() as u32
}

/// `Unreachable`: a node that may do has not answered, and the caller should ask again. `waited`: since the first
/// answer of the allocator.
pub(crate) fn choose(
    request: &Request,
    cluster: &ListJobNodesResponse,
    (needs, asked): (&Needs, &[ClientDirectory]),
    waited: Duration,
) -> Result<Placement, Error> {
    if cluster.nodes.is_empty() {
        return Err(Error::Unreachable("the cluster has no nodes".into()));
    }
    let placement = Selection::of(request, cluster).and_then(|selection| {
        let placement = choose_among_known(request, &selection, cluster, needs)?;
        let later_nodes = later_nodes(request, &selection, (needs, asked), &placement, cluster);
        Ok(Placement { later_nodes, ..placement })
    });
    // An allocator that has restarted knows only the name of a node until that is back.
    let is_awaited = |node: &&JobNode| node.total.as_ref().is_none_or(|it| it.cpus == 0.0);
    match cluster.nodes.iter().filter(|node| !node.connected).find(is_awaited) {
        Some(JobNode { hostname, .. }) if placement.is_err() || waited < RETURN_TIME => {
            Err(Error::Unreachable(format!("the node {hostname} has not reconnected yet")))
        }
        _ => placement,
    }
}

/// The nodes that may be added after the submission. `None`: there are none, or the allocator cannot add them.
fn later_nodes(
    request: &Request,
    selection: &Selection<'_>,
    (needs, asked): (&Needs, &[ClientDirectory]),
    placement: &Placement,
    cluster: &ListJobNodesResponse,
) -> Option<LaterNodes> {
    let directories = with_proofs(asked, &cluster.nodes)?;
    let is_selected = |node: &JobNode| request.nodes.contains(&node.hostname);
    let allowed = &selection.nodes;
    let only = match selection.needs_features {
        _ if placement.layout.is_pinned => placement.hostnames.clone(),
        _ if cluster.nodes.iter().any(is_selected) => allowed
            .iter()
            .filter(|node| is_selected(node))
            .map(|node| node.hostname.clone())
            .collect(),
        true => allowed.iter().map(|node| node.hostname.clone()).collect(),
        false => Vec::new(),
    };
    let callback = needs.calls_back_to.iter().filter(|_| placement.is_lent);
    let chosen = BTreeSet::from_iter(&placement.hostnames);
    let has_it = |node: &&&JobNode| node.directory.as_ref().is_some_and(|it| it.problem.is_empty());
    let unfit = allowed.iter().filter(has_it).map(|node| &node.hostname);
    let unfit = unfit.filter(|hostname| !chosen.contains(hostname)).take(MAX_DIRECTORY_NODES);
    let except = request.excluded.iter().chain(callback).chain(unfit).cloned().collect();
    Some(LaterNodes { directories, needs_home: needs.in_home.is_some(), only, except })
}

fn choose_among_known(
    request: &Request,
    selection: &Selection<'_>,
    cluster: &ListJobNodesResponse,
    needs: &Needs,
) -> Result<Placement, Error> {
    let unavailable = |why: String| Error::Failed(format!("{why}\n{UNAVAILABLE}"));
    let least = request.shape.least_size();
    let named = named_count(request, &cluster.nodes);
    let count = request.least_nodes(named)?;
    let is_enough =
        |size: &Option<Resources>| size.as_ref().is_some_and(|it| it.gpus >= least.gpus.into());
    let are_gpus_only_lent =
        cluster.nodes.iter().all(|node| node.lends_only || !is_enough(&node.total));
    let is_lent = selection
        .is_lent
        .unwrap_or(cluster.is_lent_default && (least.gpus == 0 || are_gpus_only_lent));
    let mut nodes = selection.nodes.clone();
    nodes.retain(|node| is_lent || !node.lends_only);
    let has_named = |nodes: &[&JobNode]| {
        nodes.iter().filter(|node| request.nodes.contains(&node.hostname)).count() as u32
            >= named.min(count)
    };
    if nodes.is_empty() || !has_named(&nodes) {
        let name = partition(is_lent);
        return Err(unavailable(format!(
            "the partition {name} has no node that the options allow; see `sinfo -N`"
        )));
    }
    type Amount = fn(Size) -> u64;
    let kinds: [(Amount, _); 3] = [
        (|it| it.cpus.into(), "CPUs"),
        (|it| it.memory_mib, "MiB of memory"),
        (|it| it.gpus.into(), "GPUs"),
    ];
    for (amount, unit) in kinds {
        let needed = amount(least);
        let has = |node: &JobNode| amount(for_layout(node, request, is_lent).most);
        let most = nodes.iter().map(|node| has(node)).max().unwrap_or(0);
        nodes.retain(|node| has(node) >= needed);
        if nodes.is_empty() {
            let verb = if is_lent { "lends" } else { "has" };
            let is_on_one =
                request.shape.tasks > Some(1) && request.shape.nodes.is_some_and(|it| it.1 == 1);
            let hint = if is_on_one { "; --nodes keeps its tasks on one node" } else { "" };
            return Err(unavailable(format!(
                "the job needs {needed} {unit}, and no node {verb} more than {most}{hint}"
            )));
        }
    }
    with_directory(&nodes, request, count as usize, named, is_lent, needs).map_err(|error| {
        match error {
            Error::Failed(why) => unavailable(why),
            other => other,
        }
    })
}

fn for_layout(node: &JobNode, request: &Request, is_lent: bool) -> job::Node {
    let size = |resources: &Option<Resources>| {
        let Resources { cpus, memory_mib, gpus, .. } = resources.clone().unwrap_or_default();
        Size { cpus: cpus as u32, memory_mib: memory_mib as u64, gpus: gpus as u32 }
    };
    let most = size(if is_lent { &node.max_lent } else { &node.total });
    let offered = match &node.lendable {
        _ if !node.connected || node.is_closed => Size::default(),
        Some(_) if is_lent => {
            let now = size(&node.lendable);
            Size {
                cpus: now.cpus.min(most.cpus),
                memory_mib: now.memory_mib.min(most.memory_mib),
                ..most
            }
        }
        _ => most,
    };
    let free_cpus = offered.cpus.saturating_sub(node.held_cpus.ceil() as u32);
    job::Node { most, offered, free_cpus, is_named: request.nodes.contains(&node.hostname) }
}

/// `count`: the fewest nodes of the job. `named`: how many of the cluster's `--nodelist` has.
fn with_directory(
    nodes: &[&JobNode],
    request: &Request,
    count: usize,
    named: u32,
    is_lent: bool,
    needs: &Needs,
) -> Result<Placement, Error> {
    let mut usable = Vec::new();
    let mut problems = Vec::new();
    let mut silent = None;
    let mut has_directory = false;
    for node @ JobNode { hostname, directory, .. } in nodes {
        let Some(access) = directory else {
            silent = Some(hostname);
            continue;
        };
        let problem = directories::problem(access, is_lent);
        if !problem.is_empty() {
            problems.push(format!("\n{hostname}: {problem}"));
            continue;
        }
        has_directory = true;
        let obstacles = if is_lent { obstacles(node, needs) } else { Vec::new() };
        match obstacles.iter().find(|it| it.effect == Effect::Excludes) {
            Some(obstacle) => problems.push(format!("\n{}", obstacle.sentence(hostname))),
            None => usable.push(*node),
        }
    }
    // The nodes whose isolation would make the job fail are left out, unless it does not fit without them.
    let is_fit = |node: &&JobNode| {
        !is_lent || obstacles(node, needs).iter().all(|it| it.effect == Effect::Warns)
    };
    for nodes in [usable.iter().copied().filter(is_fit).collect(), usable.clone()] {
        let sizes: Vec<_> = nodes.iter().map(|node| for_layout(node, request, is_lent)).collect();
        let has_named = sizes.iter().filter(|it| it.is_named).count() >= count.min(named as usize);
        if has_named && let Some(layout) = job::lay_out(&request.shape, &sizes) {
            return Ok(on_allowed(&nodes, layout, is_lent, needs));
        }
    }
    if let Some(hostname) = silent {
        return Err(Error::Unreachable(format!(
            "the node {hostname} does not answer, and no other one can run the job"
        )));
    }
    problems.truncate(MAX_NAMED_NODES);
    if usable.len() >= count {
        let sizes = usable.iter().map(|node| for_layout(node, request, is_lent).most);
        let Size { cpus, memory_mib, gpus } = sizes.fold(Size::default(), Size::max);
        return Err(Error::Failed(format!(
            "{} does not fit on the {} nodes that can run the job, with at most {cpus} CPUs, {memory_mib} MiB and \
             {gpus} GPUs each; see `sinfo -N`{}",
            request.shape.text,
            usable.len(),
            problems.concat()
        )));
    }
    if !usable.is_empty() {
        return Err(Error::Failed(format!(
            "the job needs {count} nodes, and only {} can run it; see `sinfo -N`{}",
            usable.len(),
            problems.concat()
        )));
    }
    if has_directory {
        return Err(Error::Failed(format!(
            "no node has all that the job needs{}",
            problems.concat()
        )));
    }
    let directory = &needs.directory;
    Err(Error::Failed(format!(
        "no node can work in {directory}; submit from a directory that the nodes share, or name one with --chdir{}",
        problems.concat()
    )))
}

fn on_allowed(nodes: &[&JobNode], layout: JobLayout, is_lent: bool, needs: &Needs) -> Placement {
    let nodes: Vec<_> =
        layout.allowed.iter().take(MAX_DIRECTORY_NODES).map(|at| nodes[*at]).collect();
    let warnings = nodes.iter().filter(|_| is_lent).map(|node| {
        Vec::from_iter(obstacles(node, needs).iter().map(|it| it.sentence(&node.hostname)))
    });
    Placement {
        is_lent,
        layout,
        hostnames: nodes.iter().map(|node| node.hostname.clone()).collect(),
        grants: grant_lines(nodes.iter().flat_map(|node| &node.directory)),
        home_grants: grant_lines(
            nodes
                .iter()
                .filter(|_| needs.home.is_some())
                .filter_map(|node| node.other_directories.first()),
        ),
        later_nodes: None,
        warnings: warnings.max_by_key(Vec::len).unwrap_or_default(),
    }
}

/// Something that a job would lack because its node isolates it.
struct Obstacle {
    text: String,
    effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// Most jobs do without it.
    Warns,
    /// The job would probably fail, so it takes this node only if there is no other.
    Avoids,
    /// The job could succeed without its output, or with other packages.
    Excludes,
}

impl Obstacle {
    fn sentence(&self, hostname: &str) -> String {
        format!("{hostname} isolates lent jobs, and this one {}", self.text)
    }
}

fn obstacles(node: &JobNode, needs: &Needs) -> Vec<Obstacle> {
    let mut found = Vec::new();
    if !node.directory.as_ref().is_some_and(|access| access.isolates) {
        return found;
    }
    let problem = |access: &DirectoryAccess| directories::problem(access, true).to_owned();
    let mut answers = node.other_directories.iter();
    if let Some(home) = needs.home.as_ref() {
        let problem = answers.next().map_or("it does not answer".to_owned(), problem);
        if !problem.is_empty() {
            let text = format!("does not get your home {home} there: {problem}");
            found.push(match &needs.in_home {
                Some(InHome::Output(dir)) => Obstacle {
                    text: format!("{text}; move its output from {dir} to its working directory"),
                    effect: Effect::Excludes,
                },
                Some(InHome::Environment(dir)) => Obstacle {
                    text: format!(
                        "{text}; move the environment {dir} to its working directory, or deactivate it"
                    ),
                    effect: Effect::Excludes,
                },
                Some(InHome::WorkingDirectory) => Obstacle { text, effect: Effect::Avoids },
                None => Obstacle { text, effect: Effect::Warns },
            });
        }
    }
    for (dir, access) in needs.output_dirs.iter().zip(answers.by_ref()) {
        if !problem(access).is_empty() || !access.grant.is_empty() {
            found.push(Obstacle {
                text: format!(
                    "cannot write to your {dir} there; keep its output in its working directory"
                ),
                effect: Effect::Excludes,
            });
        }
    }
    if let Some((dir, access)) = needs.environment_dir.as_ref().zip(answers.next())
        && !access.lent_problem.is_empty()
    {
        let text = format!("would run without your environment {dir}: {}", access.lent_problem);
        found.push(Obstacle { text, effect: Effect::Excludes });
    }
    if needs.calls_back_to.as_ref() == Some(&node.hostname) {
        let text =
            "cannot connect to your processes there, except on its allowed_host_ports".to_owned();
        found.push(Obstacle { text, effect: Effect::Avoids });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;

    fn in_d() -> Needs {
        Needs { directory: "/d".into(), ..Needs::default() }
    }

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
            &request(line).expect("a request"),
            &cluster,
            (&in_d(), &[]),
            Duration::ZERO,
        ) {
            Ok(it) => {
                format!("{} {} {}", partition(it.is_lent), it.hostnames.join(","), it.grants)
            }
            Err(error) => error.to_string(),
        };
        for (line, outcome) in [
            ("-w shop -C rack", "lent shop G:/d\n"),
            ("--gpus 1", "guaranteed own "),
            ("-p guaranteed,lent -c4", "guaranteed own "),
            ("-c4", "no node lends more than 3"),
            ("-C of-own", "own: hidden"),
            ("-x shop", "Unable to contact"),
            ("-p guaranteed -w shop", "has no node"),
            ("-p lent --gres=gpu:2", "2 GPUs, and no node lends more than 1"),
            ("-n4 -x away", "--ntasks=4 --exclude=away does not fit on the 1 nodes"),
            ("-N2 -x away", "needs 2 nodes, and only 1"),
        ] {
            assert!(chosen(line).contains(outcome), "{line}: {}", chosen(line));
        }
    }

    #[test]
    fn after_a_restart_of_the_allocator_a_job_waits_for_the_nodes_to_reconnect() {
        let back = JobNode { connected: true, ..node("back", false, Some(Default::default())) };
        let nodes = vec![back, JobNode { hostname: "away".into(), ..JobNode::default() }];
        let cluster = ListJobNodesResponse { nodes, ..ListJobNodesResponse::default() };
        let chosen =
            |line, waited| choose(&request(line).expect(line), &cluster, (&in_d(), &[]), waited);
        assert!(matches!(chosen("", Duration::ZERO), Err(Error::Unreachable(_))));
        assert!(chosen("", RETURN_TIME).is_ok_and(|it| it.hostnames == ["back"]));
        assert!(matches!(chosen("-c9", RETURN_TIME), Err(Error::Unreachable(_))));
    }
}
