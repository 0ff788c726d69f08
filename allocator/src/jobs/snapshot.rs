//! What a controller reads of the core besides its events.

use super::dependencies;
use crate::job_table::JobTable;
use headroom_allocator_core::{
    agent_status::Standing,
    command::TaskUsage,
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, State},
    resources::Amounts,
    tasks::TaskState,
};
use headroom_proto::v1::EarlierJob;
use std::sync::Arc;

/// What a controller wants to know.
#[derive(Debug)]
pub struct Question {
    pub(super) id: FrameworkId,
    pub(super) earlier: Vec<EarlierJob>,
    /// Whether a task has got more memory than it asked for.
    pub(super) has_grown: bool,
}

#[derive(Debug, Default)]
pub struct CoreSnapshot {
    /// The earlier jobs that have not ended well yet.
    pub(super) pending: Vec<EarlierJob>,
    /// The memory of the largest node, if a task has grown.
    pub(super) most_memory_mib: Option<f64>,
    pub(super) tasks: Vec<SeenTask>,
    pub(super) handed_over: Vec<HandedOver>,
    /// Whether its offers can be lent resources.
    pub(super) may_borrow: bool,
    /// The number of [`Machine::next_handle`].
    pub(super) next_handle: u64,
}

/// A launch that has given up its task's ID, and has not exited.
#[derive(Debug)]
pub(super) struct HandedOver {
    pub(super) name: Arc<str>,
    pub(super) handle: TaskHandle,
}

/// A task that starts or runs.
#[derive(Debug)]
pub(super) struct SeenTask {
    pub(super) name: Arc<str>,
    pub(super) handle: TaskHandle,
    pub(super) runs: bool,
    pub(super) held: Amounts,
    pub(super) usage: TaskUsage,
    pub(super) place: Place,
    pub(super) is_drained: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) agent: AgentId,
    pub(super) hostname: String,
    pub(super) ip: String,
}

impl Question {
    #[must_use]
    pub fn answer(mut self, machine: &Machine, jobs: &JobTable) -> CoreSnapshot {
        let state = machine.state();
        self.earlier.retain(|one| !dependencies::is_met(state, jobs, one));
        let handles = state.frameworks.get(&self.id).into_iter().flat_map(|own| own.tasks.values());
        let nodes = state.agents.iter().take_while(|_| self.has_grown);
        let most_memory_mib = nodes.map(|agent| agent.total.amounts.memory_mib()).reduce(f64::max);
        let given_up = state.frameworks.get(&self.id).into_iter().flat_map(|own| &own.handed_over);
        let given_up = given_up.filter_map(|handle| state.tasks.by_handle.get(handle));
        let handed_over = given_up
            .filter(|task| task.state.holds_resources())
            .map(|task| HandedOver { name: Arc::clone(&task.name), handle: task.handle });
        let may_borrow = state.frameworks.get(&self.id).is_none_or(|own| {
            state.seats.of(own).any(|seat| own.takes(true, state.roles.is_opportunistic(seat.role)))
        });
        CoreSnapshot {
            may_borrow,
            next_handle: machine.next_handle().number(),
            handed_over: handed_over.collect(),
            pending: self.earlier,
            most_memory_mib,
            tasks: handles.filter_map(|handle| seen(state, *handle)).collect(),
        }
    }
}

fn seen(state: &State, handle: TaskHandle) -> Option<SeenTask> {
    let task = state.tasks.by_handle.get(&handle)?;
    let agent = state.agents.get(task.agent)?;
    let (hostname, ip) = (agent.node.hostname.clone(), agent.node.ip.clone());
    matches!(task.state, TaskState::Staging | TaskState::Running).then(|| SeenTask {
        name: Arc::clone(&task.name),
        handle,
        runs: task.state == TaskState::Running,
        held: task.request.amounts,
        usage: task.usage,
        place: Place { agent: agent.id, hostname, ip },
        is_drained: matches!(agent.standing, Standing::Draining(_)),
    })
}
