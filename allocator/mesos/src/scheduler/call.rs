//! Converts frameworks' calls to the core's commands.

use super::{
    framework::framework_in,
    group::{MAX_GROUP, group_in},
    table::{call_refusal, operation_refusal},
    task::{launch_in, span_ms},
};
use crate::resources::resources_in;
use headroom_allocator_core::{
    accept::{AcceptActions, MAX_OPERATIONS, Placed},
    command::{Caller, Command, ExpectedAgent},
    feedback::OperationId,
    frameworks::MAX_TASKS,
    inverse::Answer,
    machine::DEFAULT_REFUSAL,
};
use headroom_allocator_service::convert::{MAX_NAME_BYTES, plain, scheduler::MAX_NAMED};
use headroom_proto::mesos::v1::{
    self, Filters, Resource,
    offer::{self, operation::Type as OperationType},
    scheduler::{Call, call::Type},
};
use headroom_types::{
    ids::{AgentId, InverseOfferId, OfferId},
    reservation::{Operation, Parts},
};
use prost::Message as _;
use std::time::Duration;
use thiserror::Error;

/// The reason why a call is refused before it reaches the core.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum InvalidCall {
    /// The call is invalid (status 400).
    #[error("{0}")]
    Wrong(String),
    /// The call is not supported (status 501).
    #[error("{0}")]
    Unsupported(String),
}

fn wrong(why: impl Into<String>) -> InvalidCall {
    InvalidCall::Wrong(why.into())
}

/// Converts a call to commands, in order. There are none if the call has no effect.
pub(super) fn commands_in(caller: Caller, call: Call) -> Result<Vec<Command>, InvalidCall> {
    let missing = |what: &str| wrong(format!("Expecting '{what}' to be present"));
    let call_type = call.r#type();
    if let Some(why) = call_refusal(call_type) {
        let name = call_type.as_str_name();
        return Err(InvalidCall::Unsupported(format!("{name} is not supported: {why}")));
    }
    let framework = call.framework_id.map(|id| id.value).unwrap_or_default();
    Ok(vec![match call_type {
        Type::Subscribe | Type::Unknown => return Err(wrong("unexpected call")),
        Type::Teardown => Command::Unregister(caller),
        Type::Accept => {
            let accept = call.accept.ok_or_else(|| missing("accept"))?;
            let refusal = refusal(accept.filters);
            let offers = offers_in(&accept.offer_ids)?;
            if accept.operations.is_empty() {
                Command::Decline { caller, offers, refusal }
            } else {
                let actions = actions_in(&framework, &accept.operations)?;
                Command::Accept { caller, offers, actions, refusal }
            }
        }
        Type::Decline => {
            let decline = call.decline.ok_or_else(|| missing("decline"))?;
            let offers = offers_in(&decline.offer_ids)?;
            Command::Decline { caller, offers, refusal: refusal(decline.filters) }
        }
        Type::Revive => {
            let roles = call.revive.map(|revive| revive.roles).unwrap_or_default();
            Command::Revive(caller, roles)
        }
        Type::Suppress => {
            let roles = call.suppress.map(|suppress| suppress.roles).unwrap_or_default();
            Command::Suppress(caller, roles)
        }
        Type::Kill => {
            let kill = call.kill.ok_or_else(|| missing("kill"))?;
            let grace = kill.kill_policy.and_then(|policy| policy.grace_period);
            let grace = span_ms("kill_policy.grace_period", grace.as_ref()).map_err(wrong)?;
            let grace = grace.map(Duration::from_millis);
            let agent = expected_in(kill.agent_id);
            Command::Kill { caller, task: kill.task_id.value, agent, grace }
        }
        Type::Shutdown => {
            let shutdown = call.shutdown.ok_or_else(|| missing("shutdown"))?;
            let agent = agent_in(&shutdown.agent_id)?;
            Command::EndExecutor { caller, agent, executor: shutdown.executor_id.value }
        }
        Type::Acknowledge => {
            let acknowledge = call.acknowledge.ok_or_else(|| missing("acknowledge"))?;
            let uuid = <[u8; 16]>::try_from(&acknowledge.uuid[..]);
            let uuid = uuid.map_err(|_| wrong("'acknowledge.uuid' is not 16 bytes long"))?;
            Command::Acknowledge { caller, task: acknowledge.task_id.value, uuid }
        }
        Type::Reconcile => {
            let reconcile = call.reconcile.ok_or_else(|| missing("reconcile"))?;
            // Some frameworks name all their tasks in one call.
            if reconcile.tasks.len() > MAX_TASKS {
                let count = reconcile.tasks.len();
                return Err(wrong(format!(
                    "'reconcile.tasks': {count} are too many, at most {MAX_TASKS}"
                )));
            }
            let tasks = reconcile.tasks.into_iter();
            let named = tasks.map(|task| (task.task_id.value, expected_in(task.agent_id)));
            Command::Reconcile(caller, named.collect())
        }
        Type::Message => {
            let message = call.message.ok_or_else(|| missing("message"))?;
            let agent = agent_in(&message.agent_id)?;
            Command::ToExecutor {
                caller,
                agent,
                executor: message.executor_id.value,
                data: message.data.into(),
            }
        }
        Type::AcceptInverseOffers => {
            let accept = call.accept_inverse_offers;
            let accept = accept.ok_or_else(|| missing("accept_inverse_offers"))?;
            let ids = inverse_offers_in(&accept.inverse_offer_ids)?;
            Command::AnswerInverse {
                caller,
                offers: ids,
                answer: Answer::Accepted,
                refusal: refusal(accept.filters),
            }
        }
        Type::DeclineInverseOffers => {
            let decline = call.decline_inverse_offers;
            let decline = decline.ok_or_else(|| missing("decline_inverse_offers"))?;
            let ids = inverse_offers_in(&decline.inverse_offer_ids)?;
            Command::AnswerInverse {
                caller,
                offers: ids,
                answer: Answer::Declined,
                refusal: refusal(decline.filters),
            }
        }
        Type::AcknowledgeOperationStatus => {
            let acknowledge = call.acknowledge_operation_status;
            let acknowledge = acknowledge.ok_or_else(|| missing("acknowledge_operation_status"))?;
            let uuid = <[u8; 16]>::try_from(&acknowledge.uuid[..]);
            let why = "'acknowledge_operation_status.uuid' is not 16 bytes long";
            let uuid = uuid.map_err(|_| wrong(why))?;
            Command::AcknowledgeOperation {
                caller,
                operation: acknowledge.operation_id.value,
                uuid,
            }
        }
        Type::ReconcileOperations => {
            let reconcile = call.reconcile_operations;
            let reconcile = reconcile.ok_or_else(|| missing("reconcile_operations"))?;
            at_most("reconcile_operations.operations", reconcile.operations.len())?;
            let named = reconcile.operations.into_iter().map(|one| {
                // An id that cannot be parsed is that of another cluster's agent.
                let agent = one.agent_id.and_then(|id| id.value.parse().ok());
                (one.operation_id.value, agent)
            });
            Command::ReconcileOperations(caller, named.collect())
        }
        // Mesos' allocator ignores this call too.
        Type::Request => return Ok(Vec::new()),
        Type::UpdateFramework => {
            let update = call.update_framework.ok_or_else(|| missing("update_framework"))?;
            let info = framework_in(&update.framework_info, update.offer_constraints.as_ref());
            Command::UpdateFramework {
                caller,
                info: info.map_err(wrong)?,
                suppressed: update.suppressed_roles,
            }
        }
    }])
}

/// The agent on which a framework expects a task. An id that cannot be parsed is one of another cluster.
fn expected_in(agent: Option<v1::AgentId>) -> ExpectedAgent {
    let Some(v1::AgentId { value }) = agent.filter(|id| !id.value.is_empty()) else {
        return ExpectedAgent::Any;
    };
    value.parse().map_or_else(|_| ExpectedAgent::Foreign(value.into()), ExpectedAgent::Own)
}

fn at_most(what: &str, count: usize) -> Result<(), InvalidCall> {
    if count > MAX_NAMED {
        return Err(wrong(format!("'{what}': {count} are too many, at most {MAX_NAMED}")));
    }
    Ok(())
}

/// Reads the ids of offers. An id that cannot be parsed is treated as that of an ended offer.
fn offers_in(ids: &[v1::OfferId]) -> Result<Vec<OfferId>, InvalidCall> {
    at_most("offer_ids", ids.len())?;
    let unknown = OfferId::from_number(0);
    Ok(ids.iter().map(|id| id.value.parse().unwrap_or(unknown)).collect())
}

/// Reads the ids of inverse offers, as [`offers_in`] does.
fn inverse_offers_in(ids: &[v1::OfferId]) -> Result<Vec<InverseOfferId>, InvalidCall> {
    at_most("inverse_offer_ids", ids.len())?;
    let unknown = InverseOfferId::from_number(0);
    Ok(ids.iter().map(|id| id.value.parse().unwrap_or(unknown)).collect())
}

fn agent_in(id: &v1::AgentId) -> Result<AgentId, InvalidCall> {
    id.value.parse().map_err(|problem| wrong(format!("'agent_id': {problem}")))
}

/// The time for which unused resources are not offered again. As in Mesos, an invalid value is replaced
/// by the default.
fn refusal(filters: Option<Filters>) -> Duration {
    let seconds = filters.map(|filters| filters.refuse_seconds());
    let span = seconds.and_then(|seconds| match seconds {
        large if large > 1e12 => Some(Duration::MAX),
        other => Duration::try_from_secs_f64(other).ok(),
    });
    span.unwrap_or(DEFAULT_REFUSAL)
}

/// Marks the tasks of a launch operation as invalid if the operation has an id. As in Mesos, the only
/// feedback on launches is their tasks' status updates.
fn without_id(operation: &offer::Operation, placed: &mut [Placed]) {
    if operation.id.is_some() {
        let name = operation.r#type().as_str_name();
        let fault = format!("The `id` field cannot be set on {name} operations");
        placed.iter_mut().for_each(|(launch, _)| launch.fault = Some(fault.clone()));
    }
}

fn plain_id(id: &str) -> Result<String, InvalidCall> {
    let id = plain("operation.id", id.to_owned(), MAX_NAME_BYTES);
    id.map_err(|problem| wrong(problem.to_string()))
}

fn actions_in(
    framework: &str,
    operations: &[offer::Operation],
) -> Result<AcceptActions, InvalidCall> {
    at_most("accept.operations", operations.len())?;
    // As in Mesos, a task that needs what an impossible operation would have made gets TASK_ERROR.
    let mut actions = AcceptActions { goes_on: true, ..AcceptActions::default() };
    for operation in operations {
        let missing = || wrong(format!("{:?} has no body", operation.r#type()));
        let parts = |resources: &[Resource]| -> Result<Parts, InvalidCall> {
            Ok(resources_in(resources).map_err(wrong)?.parts)
        };
        let change = match operation.r#type() {
            OperationType::Launch => {
                let launch = operation.launch.as_ref().ok_or_else(missing)?;
                at_most("launch.task_infos", launch.task_infos.len())?;
                let mut placed: Vec<_> =
                    launch.task_infos.iter().map(|info| launch_in(framework, info)).collect();
                without_id(operation, &mut placed);
                actions.launches.extend(placed);
                continue;
            }
            OperationType::LaunchGroup => {
                let group = operation.launch_group.as_ref().ok_or_else(missing)?;
                let tasks = group.task_group.tasks.len();
                if tasks == 0 || tasks > MAX_GROUP {
                    return Err(wrong(format!(
                        "'launch_group.task_group.tasks': a group has 1 to {MAX_GROUP} tasks, not {tasks}"
                    )));
                }
                let mut placed = group_in(framework, group);
                without_id(operation, &mut placed);
                actions.groups.push(placed);
                continue;
            }
            OperationType::Reserve => {
                let reserve = operation.reserve.as_ref().ok_or_else(missing)?;
                if !reserve.source.is_empty() {
                    let why = "RESERVE with `source` is not supported: unreserve first";
                    return Err(InvalidCall::Unsupported(why.to_owned()));
                }
                Operation::Reserve(parts(&reserve.resources)?)
            }
            OperationType::Unreserve => {
                let unreserve = operation.unreserve.as_ref().ok_or_else(missing)?;
                Operation::Unreserve(parts(&unreserve.resources)?)
            }
            OperationType::Create => {
                let create = operation.create.as_ref().ok_or_else(missing)?;
                Operation::Create(parts(&create.volumes)?)
            }
            OperationType::Destroy => {
                let destroy = operation.destroy.as_ref().ok_or_else(missing)?;
                Operation::Destroy(parts(&destroy.volumes)?)
            }
            other => {
                let why = operation_refusal(other).unwrap_or("it is not known");
                let name = other.as_str_name();
                let why = format!("the operation {name} is not supported: {why}");
                return Err(InvalidCall::Unsupported(why));
            }
        };
        actions.operations.push(change);
        if let Some(id) = operation.id.as_ref().filter(|id| !id.value.is_empty()) {
            let payload = operation.encode_to_vec().into();
            actions.operation_ids.push(OperationId { id: plain_id(&id.value)?, payload });
        }
    }
    if actions.operations.len() > MAX_OPERATIONS {
        return Err(wrong(format!("at most {MAX_OPERATIONS} operations are allowed in one call")));
    }
    Ok(actions)
}
