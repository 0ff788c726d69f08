//! `ListJobNodes`: the sizes of the nodes, and whether they see a client's directory.

use super::JobService;
use crate::{
    config::Partition,
    convert::{Wrong, amounts::amounts_out, wrong},
    rights::{Rights, RightsError},
};
use headroom_allocator_core::{agent_status::Standing, ids::AgentId, machine::State};
use headroom_proto::{jobs::MARKER_PREFIX, v1};
use tokio::task::JoinSet;
use tonic::Status;

/// Maximum number of nodes that one call waits for at once.
const MAX_OPEN_PROBES: usize = 128;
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
            lends_only: agent.lends_only,
            held_cpus: agent.held.amounts.cpus() + agent.lent.cpus(),
            directory: None,
        };
        (agent.id, node)
    });
    nodes.collect()
}

impl JobService {
    pub(super) async fn list_nodes(
        &self,
        rights: &Rights,
        v1::ListJobNodesRequest { login, directory }: v1::ListJobNodesRequest,
    ) -> Result<v1::ListJobNodesResponse, Status> {
        let user = rights.default_user(login).await;
        let mut nodes = self.driver.peek(|machine, _| nodes(machine.state())).await?;
        if let Some(directory) = directory {
            check(&directory)?;
            rights.may_run_as(&user).await.map_err(RightsError::from)?;
            let probe = v1::ProbeDirectory {
                request_id: 0,
                user: user.clone(),
                directory: Some(directory),
            };
            self.probe(&mut nodes, &probe).await;
        }
        let mut nodes: Vec<_> = nodes.into_iter().map(|(_, node)| node).collect();
        nodes.sort_by(|one, other| one.hostname.cmp(&other.hostname));
        let is_lent_default = match self.slurm_partition {
            Some(partition) => partition == Partition::Lent,
            None => nodes.iter().any(|node| node.lends_only),
        };
        let role = rights.some_role().pop().unwrap_or_default();
        Ok(v1::ListJobNodesResponse { nodes, user, role, is_lent_default })
    }

    async fn probe(&self, nodes: &mut [(AgentId, v1::JobNode)], probe: &v1::ProbeDirectory) {
        let (mut open, mut next) = (JoinSet::new(), 0);
        loop {
            while open.len() < MAX_OPEN_PROBES
                && let Some(&(agent, _)) = nodes.get(next)
            {
                let (at, directory, probe) = (next, self.directory.clone(), probe.clone());
                open.spawn(async move { (at, directory.probe(agent, probe).await) });
                next += 1;
            }
            let Some(Ok((at, access))) = open.join_next().await else { return };
            nodes[at].1.directory = access;
        }
    }
}
