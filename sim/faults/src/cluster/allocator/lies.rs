//! What a faulty allocator says. Only planted faults use it.

use crate::cluster::{
    gang,
    message::{Call, Event},
    planted::Planted,
};
use headroom_allocator_core::machine::Machine;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    task_status::{Reason, TaskState, TaskStatus},
};

/// What it says of tasks when it takes a call.
pub(super) fn about_tasks(
    planted: Option<Planted>,
    machine: &Machine,
    framework: FrameworkId,
    call: &Call,
) -> Vec<TaskStatus> {
    match (planted, call) {
        (Some(Planted::ReconciliationSaysLost), Call::Reconcile(tasks)) => {
            lost(machine, framework, tasks)
        }
        (Some(Planted::RepeatedLaunchesLost), Call::Accept(accept)) if accept.is_repeated => {
            let names = accept.tasks.iter().map(|(task, _)| &task.name);
            let reason = Reason::InvalidOffers;
            names.map(|name| TaskStatus::of(name, None, TaskState::Lost, reason)).collect()
        }
        _ => vec![],
    }
}

/// All tasks that it does not know or cannot reach.
fn lost(
    machine: &Machine,
    framework: FrameworkId,
    tasks: &[(String, Option<AgentId>)],
) -> Vec<TaskStatus> {
    let state = machine.state();
    let is_reached = |name: &str| {
        let handle = state.frameworks.get(&framework).and_then(|known| known.tasks.get(name));
        let task = handle.and_then(|handle| state.tasks.by_handle.get(handle));
        let agent = task.and_then(|task| state.agents.get(task.agent));
        agent.is_some_and(|agent| agent.connected)
    };
    let lost = tasks.iter().filter(|(name, _)| !is_reached(name));
    let status =
        |name: &str, agent| TaskStatus::of(name, agent, TaskState::Lost, Reason::Reconciliation);
    lost.map(|(name, agent)| status(name, *agent)).collect()
}

/// Leaves out the last place of a gang.
pub(super) fn halve(machine: &Machine, framework: FrameworkId, event: &mut Event) {
    let framework = machine.state().frameworks.get(&framework);
    if framework.is_some_and(|framework| framework.info.name == gang::NAME)
        && let Event::Offers(offers) = event
        && offers.len() > 1
    {
        offers.pop();
    }
}
