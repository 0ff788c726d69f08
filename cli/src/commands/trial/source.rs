//! Whom a trial asks: the allocator, or the node's own agent.

use std::time::Duration;

use headroom_agent::daemon::control::Call;
use headroom_proto::v1::{AgentState, Cluster, ObserveOwners, ObserveOwnersRequest, TaskState};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::io_record::IoRecord;
use crate::{commands::agents, duration, this_machine};

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Allocator(&'a Client),
    Node(&'a Node),
}

impl Source<'_> {
    /// The time between two reports of an agent.
    pub(super) async fn step(self) -> Result<Duration, Failure> {
        let step_ms = match self {
            Self::Allocator(client) => step_ms_of(&client.cluster(false).await?),
            // One report may come a little early.
            Self::Node(node) => {
                Some(node.state().await?.step_ms + 50).filter(|ms| *ms > 50).unwrap_or(1_000)
            }
        };
        Ok(rounded_down(step_ms))
    }

    /// Without a name, this machine.
    pub(super) async fn find(self, name: Option<&str>) -> Result<AgentState, Failure> {
        match (self, name) {
            (Self::Allocator(client), Some(name)) => agents::find(name, client).await,
            (Self::Allocator(client), None) => this_machine::find(client).await,
            (Self::Node(node), _) => Ok(node.state().await?.agent),
        }
    }

    pub(super) async fn observe(
        self,
        of: &AgentState,
        time: Duration,
        pause_lent: bool,
    ) -> Result<(), Failure> {
        let for_ms = duration::millis(time);
        match self {
            Self::Node(node) => node
                .call(Call::Observe(ObserveOwners { for_ms, pause_lent, epoch: 0 }))
                .await
                .map(drop),
            Self::Allocator(client) => {
                let request =
                    ObserveOwnersRequest { agent_id: of.agent_id.clone(), for_ms, pause_lent };
                let answer = client.operator().observe_owners(request).await;
                answer.map(drop).map_err(|e| {
                    client.failure("cannot run the trial", &e, Subject::Node(&of.hostname))
                })
            }
        }
    }

    /// The node, and the I/O of each lent task that runs there.
    pub(super) async fn sample(
        self,
        of: &AgentState,
    ) -> Result<(AgentState, Vec<IoRecord>), Failure> {
        let cluster = match self {
            Self::Allocator(client) => client.cluster_and_owners().await?,
            Self::Node(node) => {
                let mut state = node.state().await?;
                // A task that has just started is in no report yet.
                let is_unmeasured = state.tasks.iter().all(|task| task.cpu_seconds.is_none());
                if is_unmeasured && node.tasks()?.iter().any(|task| task.is_lent) {
                    tokio::time::sleep(self.step().await? * 2).await;
                    state = node.state().await?;
                }
                // Reports have the CPU time of lent tasks only.
                let lent = state.tasks.iter().filter(|task| task.cpu_seconds.is_some());
                return Ok((
                    state.agent,
                    lent.map(|task| IoRecord::of(task.io.as_ref())).collect(),
                ));
            }
        };
        let lent = cluster.tasks.iter().filter(|task| {
            task.agent_id == of.agent_id && task.revocable && task.state() == TaskState::Running
        });
        let lent = lent.map(|task| IoRecord::of(task.io.as_ref())).collect();
        let node =
            cluster.agents.into_iter().find(|node| node.agent_id == of.agent_id && node.connected);
        let away = || Failure::Call {
            action: "cannot run the trial",
            message: format!("node {} does not answer", of.hostname),
        };
        Ok((node.ok_or_else(away)?, lent))
    }
}

/// A little too short: the uptime includes a part of the next step, and steps begin a little late.
fn step_ms_of(cluster: &Cluster) -> u64 {
    cluster.uptime_ms / cluster.step.saturating_add(1)
}

fn rounded_down(step_ms: u64) -> Duration {
    Duration::from_millis((step_ms / 100).max(1) * 100)
}

#[cfg(test)]
mod tests {
    use super::super::{SHORTEST, STEPS};
    use super::*;

    #[test]
    fn a_step_of_a_second_allows_a_trial_of_30_seconds() {
        for (step, uptime_ms) in [(0, 900), (3, 3_950), (1_000, 1_001_700)] {
            let step = rounded_down(step_ms_of(&Cluster { step, uptime_ms, ..Cluster::default() }));
            assert!(step * STEPS <= SHORTEST && step.as_millis() >= 700, "{step:?}");
        }
    }
}
