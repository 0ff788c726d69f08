//! The bugs that can be planted between the engine, the core and the registry.

use crate::{BAD, NOTICED, Planted};
use headroom_allocator_core::{
    command::Command,
    effect::{Effect, Fact},
    machine::Machine,
    record::Record,
};
use headroom_jobs::{
    checkpoint::EXIT_CODE,
    context::Now,
    engine::{Engine, Returned},
    task::Phase,
};
use headroom_proto::v1::ContainerStatus;
use headroom_types::{
    ids::AgentId,
    task_status::{Reason, TaskState, TaskStatus},
};
use prost::Message as _;
use std::{sync::Arc, time::Duration};

/// Whether a command of the engine does not reach the core.
pub(super) fn withholds(
    planted: Option<Planted>,
    now: Duration,
    machine: &Machine,
    command: &Command,
) -> bool {
    match (planted, command) {
        (Some(Planted::NoKills), Command::Kill { .. } | Command::OperatorKill(..))
        | (Some(Planted::NoResizes), Command::Resize(..)) => true,
        (Some(Planted::NeverTriedAgain), Command::Accept { offers, .. }) => {
            let mut offers = offers.iter().filter_map(|id| machine.state().offers.get(*id));
            now >= NOTICED && offers.any(|offer| is_on(machine, offer.made.agent, BAD))
        }
        _ => false,
    }
}

fn is_on(machine: &Machine, agent: AgentId, hostname: &str) -> bool {
    machine.state().agents.get(agent).is_some_and(|agent| agent.node.hostname == hostname)
}

/// Whether a record is not durable.
pub(super) fn loses(planted: Option<Planted>, record: &Record) -> bool {
    match planted {
        Some(Planted::NothingStored) => record.key().starts_with("job_tasks/"),
        Some(Planted::ResultsNotStored) => record.key().starts_with("job_results/"),
        Some(Planted::AttemptsNotStored) => record.key().starts_with("job_attempts/"),
        _ => false,
    }
}

/// What the leader makes of an agent's update.
pub(super) fn misread(
    planted: Option<Planted>,
    machine: &Machine,
    mut command: Command,
) -> Command {
    let Command::Status { agent, status, .. } = &mut command else { return command };
    match planted {
        Some(Planted::StartsCharged) if status.reason == Reason::LaunchFailed => {
            status.reason = Reason::CommandFailed;
        }
        Some(Planted::PreemptionsCharged) if status.reason == Reason::Preempted => {
            status.reason = Reason::CommandFailed;
        }
        Some(Planted::EmptyCheckpointFails) if status.exit_code == Some(EXIT_CODE) => {
            status.state = TaskState::Failed;
            status.reason = Reason::CommandFailed;
        }
        Some(Planted::FactsIgnored) => {
            let container =
                ContainerStatus::decode(status.container.as_deref().unwrap_or_default());
            let container =
                ContainerStatus { disk_was_full: false, ..container.unwrap_or_default() };
            status.container = Some(container.encode_to_vec().into());
        }
        Some(Planted::FailuresOverlooked)
            if status.state == TaskState::Failed && is_on(machine, *agent, BAD) =>
        {
            status.state = TaskState::Finished;
        }
        _ => {}
    }
    command
}

/// Has each exit seem to come from another node.
pub(super) fn rename_nodes(effects: &mut [Effect]) {
    for effect in effects {
        if let Effect::Note(Fact::Ended(ended)) = effect {
            Arc::make_mut(ended).hostname = ended.task.handle.to_string();
        }
    }
}

/// Takes all launches for lost, although their nodes have had no time to return.
pub(super) fn give_up_launches(engine: &mut Engine, now: Now, machine: &Machine) {
    let mut launches = Vec::new();
    for job in engine.unfinished_below(u64::MAX) {
        for (position, task) in job.tasks.detailed(0) {
            if let (Some(id), Phase::Launched { handle, agent }) = (job.framework, &task.phase) {
                launches.push((id, *handle, *agent, job.spec().task_id(position)));
            }
        }
    }
    for (framework, handle, agent, name) in launches {
        let lost = TaskStatus::of(&name, None, TaskState::Lost, Reason::AgentLost);
        let returned = Returned { framework, handle, agent, since_ms: None, newest: Some(&lost) };
        engine.returned(now, machine, returned);
    }
}
