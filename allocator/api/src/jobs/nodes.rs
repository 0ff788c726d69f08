//! `ListJobNodes`: the sizes of the nodes, and whether they see a client's directory.

use super::{JobService, later_nodes};
use crate::agents::Directory;
use headroom_allocator_core::{agent_status::Standing, machine::State};
use headroom_allocator_service::{
    access::rights::{Rights, RightsError},
    config::Partition,
    convert::{Wrong, amounts::amounts_out, at_most, millis, wrong},
};
use headroom_proto::{
    jobs::{MARKER_PREFIX, MAX_OTHER_DIRECTORIES},
    v1,
};
use headroom_types::ids::AgentId;
use std::time::Duration;
use tokio::{task::JoinSet, time::timeout};
use tonic::Status;

/// Maximum number of nodes that one call waits for at once.
const MAX_OPEN_PROBES: usize = 128;
/// With `skips_slow_nodes`: how long it waits for each further answer.
const SLOW: Duration = Duration::from_millis(200);
const MAX_PATH_BYTES: usize = 4_096;
const MARKER_DIGITS: usize = 32;

/// With any other marker, the call would tell which files a node has.
fn check(v1::ClientDirectory { path, marker, .. }: &v1::ClientDirectory) -> Result<(), Wrong> {
    if !path.starts_with('/') || path.len() > MAX_PATH_BYTES {
        return Err(wrong(
            "directory.path",
            format_args!("is not absolute, or has more than {MAX_PATH_BYTES} bytes"),
        ));
    }
    let is_random =
        |it: &str| it.len() == MARKER_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit());
    if !marker.is_empty() && !marker.strip_prefix(MARKER_PREFIX).is_some_and(is_random) {
        return Err(wrong(
            "directory.marker",
            format_args!("is not {MARKER_PREFIX} and {MARKER_DIGITS} hexadecimal digits"),
        ));
    }
    Ok(())
}

fn nodes(state: &State) -> Vec<(AgentId, v1::JobNode)> {
    let nodes = state.agents.iter().map(|agent| {
        let node = v1::JobNode {
            hostname: agent.node.hostname.clone(),
            connected: agent.connected,
            is_closed: agent.standing != Standing::Active || !agent.report.refusing_work.is_empty(),
            attributes: agent.node.attributes.clone().into_iter().collect(),
            total: Some(amounts_out(agent.total.amounts)),
            max_lent: Some(amounts_out(state.max_lent(agent))),
            lendable: Some(amounts_out(agent.lendable)),
            lends_only: agent.lends_only,
            held_cpus: agent.held.amounts.cpus() + agent.lent.cpus(),
            directory: None,
            other_directories: Vec::new(),
        };
        (agent.id, node)
    });
    nodes.collect()
}

fn only_lends(state: &State, without_nodes: bool) -> bool {
    if state.agents.is_empty() && state.lost.is_empty() {
        without_nodes
    } else {
        state.only_lends()
    }
}

impl JobService {
    /// Whether jobs get lent resources by default.
    pub(super) async fn only_lends(&self) -> Result<bool, Status> {
        let without_nodes = self.first_node_only_lends;
        Ok(self.driver.peek(move |machine, _| only_lends(machine.state(), without_nodes)).await?)
    }

    pub(super) async fn list_nodes(
        &self,
        rights: &Rights,
        v1::ListJobNodesRequest { login, directory, other_directories, skips_slow_nodes }: v1::ListJobNodesRequest,
    ) -> Result<v1::ListJobNodesResponse, Status> {
        let owner = rights.viewer(&login).name;
        let role = rights.some_role().pop().unwrap_or_default();
        let user = rights.default_user(login).await;
        let limited_role = role.clone();
        let without_nodes = self.first_node_only_lends;
        let found = self.driver.peek(move |machine, _| {
            let state = machine.state();
            let lost: Vec<_> = state.lost.values().map(|agent| agent.hostname.clone()).collect();
            let max_time = state.max_time(&owner, &limited_role);
            (nodes(state), lost, only_lends(state, without_nodes), max_time)
        });
        let (mut nodes, lost_hostnames, only_lends, max_time) = found.await?;
        if let Some(directory) = directory {
            at_most("other_directories", other_directories.len(), MAX_OTHER_DIRECTORIES)?;
            let directories = [vec![directory], other_directories].concat();
            directories.iter().try_for_each(check)?;
            rights.may_run_as(&user).await.map_err(RightsError::from)?;
            let probes = directories.into_iter().map(|directory| v1::ProbeDirectory {
                request_id: 0,
                user: user.clone(),
                directory: Some(directory),
                confined: rights.principal.named().is_some(),
                identity: String::new(),
            });
            self.probe(&mut nodes, &probes.collect::<Vec<_>>(), skips_slow_nodes).await;
        }
        let mut nodes: Vec<_> = nodes.into_iter().map(|(_, node)| node).collect();
        nodes.sort_by(|one, other| one.hostname.cmp(&other.hostname));
        let is_lent_default = match self.slurm_partition {
            Some(partition) => partition == Partition::Lent,
            None => nodes.iter().any(|node| node.lends_only),
        };
        Ok(v1::ListJobNodesResponse {
            nodes,
            user,
            role,
            is_lent_default: is_lent_default || rights.is_lent_job(),
            reserves_numbers: true,
            has_gang_layouts: true,
            grows_lent_tasks: true,
            has_pools: true,
            slurm_aliases: Some(self.slurm_aliases.clone()),
            lost_hostnames,
            only_lends: only_lends || rights.is_lent_job(),
            max_time_ms: max_time.map(|(time, _)| millis(time)),
        })
    }

    async fn probe(
        &self,
        nodes: &mut [(AgentId, v1::JobNode)],
        probes: &[v1::ProbeDirectory],
        skips_slow_nodes: bool,
    ) {
        let (mut open, mut next) = (JoinSet::new(), 0);
        let mut max_wait = Duration::MAX;
        loop {
            while open.len() < MAX_OPEN_PROBES
                && let Some(&(agent, _)) = nodes.get(next)
            {
                let answers = probe_node(self.directory.clone(), agent, probes.to_vec());
                open.spawn(async move { (next, answers.await) });
                next += 1;
            }
            let Ok(Some(Ok((at, mut answers)))) = timeout(max_wait, open.join_next()).await else {
                // Each ends by its own timeout, which frees its request.
                return open.detach_all();
            };
            if skips_slow_nodes && answers.first().is_some_and(|it| it.problem.is_empty()) {
                max_wait = SLOW;
            }
            for (answer, probe) in answers.iter_mut().zip(probes) {
                let identity = std::mem::take(&mut answer.identity);
                if let Some(directory) = probe.directory.as_ref().filter(|_| !identity.is_empty()) {
                    answer.proof =
                        later_nodes::sign(&self.cluster_key, &probe.user, directory, &identity);
                }
            }
            let mut answers = answers.into_iter();
            nodes[at].1.directory = answers.next();
            nodes[at].1.other_directories = answers.collect();
        }
    }
}

/// Stops at the first probe without an answer, or if the node cannot work in the first directory.
async fn probe_node(
    agents: Directory,
    agent: AgentId,
    probes: Vec<v1::ProbeDirectory>,
) -> Vec<v1::DirectoryAccess> {
    let mut answers = Vec::new();
    for probe in probes {
        let Some(answer) = agents.probe(agent, probe).await else { break };
        answers.push(answer);
        if !answers[0].problem.is_empty() {
            break;
        }
    }
    answers
}
