//! Tells the nodes of a job where its tasks are, so that they reach one another by name.

use super::{Call, JobController};
use crate::jobs::task_updates;
use headroom_allocator_core::ids::AgentId;
use headroom_jobs::job_state::Stage;
use headroom_proto::v1::{Peer, Peers};
use std::time::Duration;

/// An agent may have been away, or too busy to hear it.
const REPEAT: Duration = Duration::from_secs(5);

/// What the nodes were told last, and when.
#[derive(Debug, Default)]
pub(super) struct Told(Peers, Duration);

impl JobController {
    pub(super) fn peer(&self, at: usize) -> Option<(AgentId, Peer)> {
        let (one, instance) = (&self.job.tasks[at], &self.instances[at]);
        let (place, (key, port)) = (instance.place.as_ref()?, instance.endpoint.as_ref()?);
        let address = match place.ip.as_str() {
            "" => format!("{}:{port}", place.hostname),
            ip if ip.contains(':') => format!("[{ip}]:{port}"),
            ip => format!("{ip}:{port}"),
        };
        let peer = Peer {
            task_id: task_updates::name(one).to_owned(),
            service: one.service.clone(),
            address,
            key: key.clone(),
            is_well: self.progress.stage(self.now, at) == Stage::Healthy,
        };
        Some((place.agent, peer))
    }

    pub(super) fn tell_peers(&mut self) {
        let all = 0..self.job.tasks.len();
        let left = self.left.iter().filter_map(|left| left.peer.clone());
        let left = left.chain(self.replaced.iter().filter_map(|old| old.peer.clone()));
        let (mut agents, peers): (Vec<_>, Vec<_>) =
            all.clone().filter_map(|at| self.peer(at)).chain(left).unzip();
        if peers.is_empty() {
            return;
        }
        let is_unknown = |at: &usize| match self.progress.stage(self.now, *at) {
            Stage::Unknown => true,
            stage => stage.has_place() && stage != Stage::Starting && self.peer(*at).is_none(),
        };
        let unknown =
            all.filter(is_unknown).map(|at| task_updates::name(&self.job.tasks[at]).to_owned());
        let framework_id = self.caller.framework.to_string();
        let told = Peers { epoch: 0, framework_id, peers, unknown_task_ids: unknown.collect() };
        if told == self.told.0 && self.now < self.told.1 + REPEAT {
            return;
        }
        agents.sort_unstable();
        agents.dedup();
        self.calls.extend(agents.into_iter().map(|agent| Call::Peers(agent, told.clone())));
        self.told = Told(told, self.now);
    }
}
