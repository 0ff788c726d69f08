//! Between the messages of the simulation and the core's commands and effects.

use crate::cluster::{
    gang,
    message::{Accept, Call, Event, Held, Hello, Launch, Order, Report, Task},
};
use headroom_allocator_core::{
    accept::AcceptActions,
    command::{self, AgentHello, Caller, Command, ExpectedAgent, FrameworkInfo, HeldTask, Want},
    effect::{AgentOrder, FrameworkEvent, LaunchOrder, StreamEnd},
    executor::Kind,
    feedback::OperationId,
    gang::Gang,
    machine::Machine,
    volume::VolumeName,
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    task_status::{TaskState, TaskStatus},
};
use std::{sync::Arc, time::Duration};

pub(super) fn hello(hello: Hello) -> Command {
    let Hello { agent, epoch, node, instance, key, total, tasks } = hello;
    let tasks = tasks.into_iter().map(|Held { launch, state }| HeldTask {
        handle: launch.handle,
        framework: launch.framework,
        name: launch.task.name.to_string(),
        role: launch.role,
        request: launch.task.request,
        reserved: launch.reserved,
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state,
        kind: Kind::Alone,
    });
    let (hostname, tasks) = (format!("node{node}"), tasks.collect());
    let hello =
        AgentHello { agent, instance, epoch, key, hostname, total, tasks, ..AgentHello::default() };
    Command::AgentHello(hello)
}

pub(super) fn report(agent: AgentId, report: &Report) -> Vec<Command> {
    match report {
        Report::Hello(_) => vec![],
        Report::Removed(role, id) => {
            let name = VolumeName { role: role.clone(), id: id.clone() };
            vec![Command::VolumeRemoved(agent, name)]
        }
        Report::Stored(task) => vec![Command::LaunchesStored(agent, vec![*task])],
        Report::Step => vec![Command::AgentReport(agent, Box::default())],
        &Report::Update(task, update, newest) => {
            let status = update.map(|update| {
                let status = TaskStatus::of("", Some(agent), update.state, update.reason);
                let status = Box::new(TaskStatus { uuid: update.uuid, ..status });
                Command::Status { agent, task, status }
            });
            let newest = Command::NewestState { agent, task, state: newest };
            status.into_iter().chain([newest]).collect()
        }
    }
}

pub(super) fn subscribe(
    id: Option<FrameworkId>,
    info: FrameworkInfo,
    is_suppressed: bool,
    session: u64,
) -> Command {
    let suppressed = if is_suppressed { info.roles.clone() } else { vec![] };
    Command::Subscribe { framework: id, info, suppressed, session }
}

pub(super) fn call(caller: Caller, call: Call) -> Command {
    match call {
        Call::Subscribe { id, info, is_suppressed } => {
            subscribe(id, *info, is_suppressed, caller.session)
        }
        Call::Gang(places) => want_gang(caller, places),
        Call::Teardown => Command::Unregister(caller),
        Call::Accept(accept) => operate(caller, *accept),
        Call::Decline(offers, refuse_ms) => {
            Command::Decline { caller, offers, refusal: Duration::from_millis(refuse_ms) }
        }
        Call::Revive => Command::Revive(caller, vec![]),
        Call::Suppress => Command::Suppress(caller, vec![]),
        Call::Kill(task) => {
            let agent = ExpectedAgent::Any;
            Command::Kill { caller, task: task.to_string(), agent, grace: None }
        }
        Call::Acknowledge(task, uuid) => Command::Acknowledge { caller, task, uuid },
        Call::Reconcile(tasks) => {
            let tasks = tasks.into_iter().map(|(task, agent)| (task, agent.into()));
            Command::Reconcile(caller, tasks.collect())
        }
        Call::AcknowledgeOperation(operation, uuid) => {
            Command::AcknowledgeOperation { caller, operation, uuid }
        }
    }
}

fn want_gang(caller: Caller, places: usize) -> Command {
    let want =
        |number| Want { name: format!("gang-{number}"), role: None, request: gang::PLACE.into() };
    let gang = Gang { at_least: places, ..Gang::default() };
    Command::WantGang { caller, wants: (0..places).map(want).collect(), gang }
}

fn operate(caller: Caller, accept: Accept) -> Command {
    let Accept { offer, operations, operation, tasks, refuse_ms, is_repeated: _ } = accept;
    let operation_ids = operation.map(|id| OperationId { id, payload: Arc::from([]) });
    let launches = tasks.into_iter().map(|(task, named)| {
        let description = (&*task.name, &task.request, task.seconds, task.flaps);
        let payload = serde_json::to_vec(&description).unwrap_or_default();
        let (name, request) = (task.name.to_string(), task.request);
        (
            command::RequestedTask { name, request, payload, ..command::RequestedTask::default() },
            named,
        )
    });
    let actions = AcceptActions {
        operations,
        launches: launches.collect(),
        operation_ids: operation_ids.into_iter().collect(),
        ..AcceptActions::default()
    };
    let refusal = Duration::from_millis(refuse_ms);
    Command::Accept { caller, offers: vec![offer], actions, refusal }
}

pub(super) fn order(agent: AgentId, order: AgentOrder) -> Vec<Order> {
    match order {
        AgentOrder::Welcome => vec![Order::Welcome(agent)],
        AgentOrder::Launch(order) => launch(&order).into_iter().collect(),
        AgentOrder::LaunchGroup(orders) => orders.iter().filter_map(launch).collect(),
        AgentOrder::Kill { task, reason, .. } => vec![Order::Kill(task, reason)],
        AgentOrder::DestroyVolume { role, volume } => vec![Order::DestroyVolume(role, volume)],
        AgentOrder::Acknowledge { task, uuid } => vec![Order::Acknowledge(task, uuid)],
        AgentOrder::Dismiss(_) => vec![Order::Refused],
        AgentOrder::Heartbeat(_) | AgentOrder::Promote { .. } | AgentOrder::ToExecutor { .. } => {
            vec![]
        }
    }
}

fn launch(order: &LaunchOrder) -> Option<Order> {
    let (name, request, seconds, flaps) =
        serde_json::from_slice::<(String, _, _, _)>(&order.payload).ok()?;
    let task = Task { name: name.into(), request, seconds, flaps };
    let LaunchOrder { handle, framework, role, reserved, .. } = order.clone();
    Some(Order::Launch(Box::new(Launch { handle, framework, role, reserved, task })))
}

/// Whether a framework knows that agents may be cut off and return.
pub(super) fn knows_partitions(machine: &Machine, framework: FrameworkId) -> bool {
    let framework = machine.state().frameworks.get(&framework);
    framework.is_some_and(|framework| framework.info.capabilities.partition_aware)
}

pub(super) fn event(
    framework: FrameworkId,
    event: FrameworkEvent,
    knows_partitions: bool,
) -> Option<Event> {
    Some(match event {
        FrameworkEvent::Subscribed { .. } => Event::Subscribed(framework),
        FrameworkEvent::EndStream { reason: StreamEnd::TornDown, .. } => Event::TornDown,
        FrameworkEvent::Offers(offers) => Event::Offers(offers),
        FrameworkEvent::Rescind { offer, .. } => Event::Rescind(offer),
        // As the allocator tells Mesos' frameworks.
        FrameworkEvent::Update(mut status) => {
            if status.state == TaskState::Unreachable && !knows_partitions {
                status.state = TaskState::Lost;
            }
            Event::Update(status)
        }
        FrameworkEvent::Operation(status) => Event::Operation(status),
        _ => return None,
    })
}
