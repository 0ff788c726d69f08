//! Converts calls that change something to commands.

use super::{MesosOperatorApi, maintenance};
use crate::resources::resources_in;
use axum::{http::StatusCode, response::Response};
use headroom_allocator_core::{
    agent_status::Drain,
    command::Command,
    machine::Refusal,
    quota::{Quota, UNLIMITED},
};
use headroom_allocator_service::{
    access::rights::{Rights, owners},
    config::weight_milli,
    convert::{refusal::refuse, scheduler::MAX_NAMED},
    driver::{CallError, Driver},
};
use headroom_authorization::{Denied, Thing};
use headroom_proto::mesos::v1::{
    self, Resource, WeightInfo, master::Call, master::call::Type, quota::QuotaConfig, value::Scalar,
};
use headroom_server::log::AUDIT;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    kind::ResourceKind,
    reservation::{Operation, Parts},
    resources::Amounts,
    role_names::is_role_name,
};
use std::{collections::BTreeMap, time::Duration};
use tracing::info;

/// Mesos' error for an unknown agent.
const NO_AGENT: &str = "No agent found with specified ID";

type Refused = Box<Response>;

fn wrong(why: impl Into<String>) -> Refused {
    refuse(StatusCode::BAD_REQUEST, why)
}

/// Converts an error of the core to Mesos' status code.
pub(super) fn refused(error: &CallError) -> Refused {
    let code = match error {
        CallError::Refused(Refusal::Reservation(..)) => StatusCode::CONFLICT,
        CallError::Refused(_) => StatusCode::BAD_REQUEST,
        CallError::NotDurable(_) | CallError::Unreadable(_) | CallError::Stopped => {
            StatusCode::SERVICE_UNAVAILABLE
        }
    };
    refuse(code, error.to_string())
}

/// Executes a call that changes something. If any part of the call is invalid, nothing is changed.
pub(super) async fn write(api: &MesosOperatorApi, call: Call) -> Result<StatusCode, Refused> {
    let (kind, driver) = (call.r#type(), &api.0.driver);
    let rights = api.1.as_ref();
    let rights =
        rights.ok_or_else(|| refuse(StatusCode::FORBIDDEN, Denied::Unknown.to_string()))?;
    let is_forced = is_forced(&call);
    let (code, commands) = match call.teardown {
        Some(teardown) if kind == Type::Teardown => {
            let id = own_framework(rights, driver, teardown.framework_id.value).await?;
            (StatusCode::OK, vec![Command::Teardown(id)])
        }
        _ => commands_in(call)?,
    };
    for command in commands {
        let denied = |denied: Denied| refuse(StatusCode::FORBIDDEN, denied.to_string());
        rights.check(&command).map_err(denied)?;
        if let Command::SetQuotas { quotas, .. } = &command
            && !is_forced
        {
            let quotas = quotas.clone();
            let overpromise = driver.query(move |machine, _| machine.overpromise(&quotas)).await;
            if let Some(why) = overpromise.map_err(|error| refused(&error))? {
                return Err(refuse(StatusCode::CONFLICT, format!("{why}; `force` sets it anyway")));
            }
        }
        let (is_gone, change) = (matches!(command, Command::MarkGone(_)), format!("{command:?}"));
        let decided = match command {
            Command::MarkGone(id) => {
                driver.change_jobs(move |jobs, core| jobs.mark_gone(core, id, false)).await
            }
            command => driver.call(command).await.map(drop),
        };
        decided.map_err(|error| match error {
            CallError::Refused(Refusal::UnknownAgent(_)) if is_gone => {
                refuse(StatusCode::NOT_FOUND, NO_AGENT)
            }
            error => refused(&error),
        })?;
        info!(target: AUDIT, call = kind.as_str_name(), change, "an operator sent a call of the Mesos API");
    }
    Ok(code)
}

/// The framework of this id, if the caller may end it.
async fn own_framework(
    rights: &Rights,
    driver: &Driver,
    text: String,
) -> Result<FrameworkId, Refused> {
    let (ours, wanted) = (text.parse().ok(), text.clone());
    // It may have given itself its id.
    let known = driver.query(move |machine, _| {
        let state = machine.state();
        let id = state.frameworks.find(&wanted).or(ours)?;
        Some((id, owners::of_framework(state, id)))
    });
    let known = known.await.map_err(|error| refused(&error))?;
    let (id, owner) = known.ok_or_else(|| wrong("No framework found with specified ID"))?;
    if let Some(owner) = owner.filter(|_| !rights.are_all()) {
        let owned = rights.own(Thing::Framework(&text), &owner).await;
        owned.map_err(|error| refuse(StatusCode::FORBIDDEN, error.to_string()))?;
    }
    Ok(id)
}

/// Whether a quota may guarantee more than the cluster has.
fn is_forced(call: &Call) -> bool {
    let update = call.update_quota.as_ref().and_then(|update| update.force);
    let set = call.set_quota.as_ref().and_then(|set| set.quota_request.force);
    update.or(set).unwrap_or_default()
}

fn commands_in(call: Call) -> Result<(StatusCode, Vec<Command>), Refused> {
    let missing = |what: &str| wrong(format!("Expecting '{what}' to be present"));
    let kind = call.r#type();
    let ok = StatusCode::OK;
    Ok(match kind {
        Type::UpdateWeights => {
            let infos = call.update_weights.ok_or_else(|| missing("update_weights"))?;
            (ok, vec![weights_in(infos.weight_infos)?])
        }
        Type::UpdateQuota => {
            let update = call.update_quota.ok_or_else(|| missing("update_quota"))?;
            (ok, vec![quotas_in(update.quota_configs)?])
        }
        Type::SetQuota => {
            let request = call.set_quota.ok_or_else(|| missing("set_quota"))?.quota_request;
            let role = role_in(request.role.unwrap_or_default())?;
            let asked = resources_in(&request.guarantee).map_err(wrong)?;
            let quotas = vec![(role, Some(guaranteed(asked.resources.amounts)))];
            (ok, vec![Command::SetQuotas { quotas, only_if: Some(false) }])
        }
        Type::RemoveQuota => {
            let role = call.remove_quota.ok_or_else(|| missing("remove_quota"))?.role;
            let role = role_in(role)?;
            (ok, vec![Command::SetQuotas { quotas: vec![(role, None)], only_if: Some(true) }])
        }
        Type::ReserveResources => {
            let reserve = call.reserve_resources.ok_or_else(|| missing("reserve_resources"))?;
            if !reserve.source.is_empty() {
                let why =
                    "'source' is not supported; unreserve the resources first, then reserve them";
                return Err(refuse(StatusCode::NOT_IMPLEMENTED, why));
            }
            operation(&reserve.agent_id.value, Operation::Reserve, &reserve.resources)?
        }
        Type::UnreserveResources => {
            let named = call.unreserve_resources.ok_or_else(|| missing("unreserve_resources"))?;
            operation(&named.agent_id.value, Operation::Unreserve, &named.resources)?
        }
        Type::CreateVolumes => {
            let named = call.create_volumes.ok_or_else(|| missing("create_volumes"))?;
            operation(&named.agent_id.value, Operation::Create, &named.volumes)?
        }
        Type::DestroyVolumes => {
            let named = call.destroy_volumes.ok_or_else(|| missing("destroy_volumes"))?;
            operation(&named.agent_id.value, Operation::Destroy, &named.volumes)?
        }
        Type::DeactivateAgent => {
            let deactivate = call.deactivate_agent.ok_or_else(|| missing("deactivate_agent"))?;
            (ok, vec![Command::Deactivate(agent_in(&deactivate.agent_id)?)])
        }
        Type::DrainAgent => {
            let asked = call.drain_agent.ok_or_else(|| missing("drain_agent"))?;
            let grace = asked.max_grace_period.map(Duration::try_from).transpose();
            let wrong_grace = |_| wrong("'drain_agent.max_grace_period' is negative");
            let max_grace = grace.map_err(wrong_grace)?;
            let drain = Drain { max_grace, mark_gone: asked.mark_gone() };
            (ok, vec![Command::Drain(agent_in(&asked.agent_id)?, drain)])
        }
        Type::ReactivateAgent => {
            let reactivate = call.reactivate_agent.ok_or_else(|| missing("reactivate_agent"))?;
            (ok, vec![Command::Reactivate(agent_in(&reactivate.agent_id)?)])
        }
        Type::MarkAgentGone => {
            let mark = call.mark_agent_gone.ok_or_else(|| missing("mark_agent_gone"))?;
            let id = mark.agent_id.value.parse::<AgentId>();
            let not_found = || refuse(StatusCode::NOT_FOUND, NO_AGENT);
            (ok, vec![Command::MarkGone(id.map_err(|_| not_found())?)])
        }
        Type::UpdateMaintenanceSchedule => {
            let update = call.update_maintenance_schedule;
            let update = update.ok_or_else(|| missing("update_maintenance_schedule"))?;
            (ok, vec![Command::SetSchedule(maintenance::windows_in(update.schedule))])
        }
        Type::StartMaintenance => {
            let start = call.start_maintenance.ok_or_else(|| missing("start_maintenance"))?;
            (ok, vec![Command::StartMaintenance(maintenance::machines_in(&start.machines))])
        }
        Type::StopMaintenance => {
            let stop = call.stop_maintenance.ok_or_else(|| missing("stop_maintenance"))?;
            (ok, vec![Command::StopMaintenance(maintenance::machines_in(&stop.machines))])
        }
        Type::Teardown => return Err(missing("teardown")),
        other => {
            let why = format!("{} is not supported", other.as_str_name());
            return Err(refuse(StatusCode::NOT_IMPLEMENTED, why));
        }
    })
}

fn operation(
    agent: &str,
    kind: impl FnOnce(Parts) -> Operation,
    entries: &[Resource],
) -> Result<(StatusCode, Vec<Command>), Refused> {
    let agent: AgentId = agent.parse().map_err(|_| wrong(NO_AGENT))?;
    let parts = resources_in(entries).map_err(wrong)?.parts;
    Ok((StatusCode::ACCEPTED, vec![Command::Reserve(agent, kind(parts))]))
}

fn agent_in(id: &v1::AgentId) -> Result<AgentId, Refused> {
    id.value.parse().map_err(|_| wrong(NO_AGENT))
}

fn role_in(name: String) -> Result<String, Refused> {
    if is_role_name(&name) { Ok(name) } else { Err(wrong(format!("{name:?} is not a role name"))) }
}

fn at_most(count: usize) -> Result<(), Refused> {
    if count > MAX_NAMED {
        return Err(wrong(format!("{count} roles exceed the maximum of {MAX_NAMED}")));
    }
    Ok(())
}

fn weights_in(infos: Vec<WeightInfo>) -> Result<Command, Refused> {
    at_most(infos.len())?;
    let weights = infos.into_iter().map(|info| {
        let role = role_in(info.role.unwrap_or_default())?;
        let milli = weight_milli(info.weight);
        let milli = milli.map_err(|problem| wrong(format!("role {role}: weight {problem}")))?;
        Ok((role, milli))
    });
    Ok(Command::SetWeights(weights.collect::<Result<_, Refused>>()?))
}

fn quotas_in(configs: Vec<QuotaConfig>) -> Result<Command, Refused> {
    at_most(configs.len())?;
    let quotas = configs.into_iter().map(|config| {
        let role = role_in(config.role)?;
        let guarantee = amounts(&config.guarantees, Amounts::ZERO)?;
        let quota = Quota { guarantee, limit: amounts(&config.limits, UNLIMITED)? };
        Ok((role, Some(quota).filter(|quota| *quota != Quota::default())))
    });
    Ok(Command::SetQuotas { quotas: quotas.collect::<Result<_, Refused>>()?, only_if: None })
}

/// Parses amounts by resource name. Missing resources have the value in `otherwise`.
fn amounts(named: &BTreeMap<String, Scalar>, otherwise: Amounts) -> Result<Amounts, Refused> {
    let mut amounts = otherwise;
    for (name, scalar) in named {
        let Some(kind) = ResourceKind::named(name) else {
            return Err(wrong(format!("{name:?} is not a resource of this cluster")));
        };
        let one = Amounts::one(kind, scalar.value).map_err(|problem| wrong(problem.to_string()))?;
        amounts.0[kind as usize] = one.0[kind as usize];
    }
    Ok(amounts)
}

/// SET_QUOTA uses the guarantee also as the limit, for the resources that it names.
fn guaranteed(guarantee: Amounts) -> Quota {
    let limit = |milli| if milli == 0 { u64::MAX } else { milli };
    Quota { guarantee, limit: Amounts(guarantee.0.map(limit)) }
}
