//! What the calls of Mesos' operator API ask about their caller. Roles, principals and frameworks that a
//! change names are asked about in `writes`.

use super::MesosOperatorApi;
use axum::{
    extract::{FromRequestParts, Request},
    http::{StatusCode, request::Parts},
    middleware::Next,
    response::Response,
};
use headroom_allocator_service::{access::rights::Rights, convert::refusal::refuse};
use headroom_authorization::{Action, Object, acls::Act};
use headroom_proto::mesos::v1::master::call::Type;
use std::{convert::Infallible, sync::Arc};

/// The API with the rights of a request's caller.
pub(super) struct Api(pub(super) MesosOperatorApi);

impl FromRequestParts<MesosOperatorApi> for Api {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        api: &MesosOperatorApi,
    ) -> Result<Self, Infallible> {
        let rights = parts.extensions.get::<Rights>().cloned();
        Ok(Self(MesosOperatorApi(Arc::clone(&api.0), rights)))
    }
}

/// What a call asks. Everybody may look, and answers leave out what the caller may not see.
pub(super) fn action_of(call: Type) -> Action<'static> {
    let all = Object::All;
    match call {
        Type::Unknown
        | Type::GetHealth
        | Type::GetVersion
        | Type::GetMaster
        | Type::GetLoggingLevel
        | Type::GetState
        | Type::GetAgents
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetRoles
        | Type::GetWeights
        | Type::GetQuota
        // It asks whose the framework is.
        | Type::Teardown => Action::ViewCluster,
        Type::GetFlags => Action::Read(Act::ViewFlags, all),
        Type::GetMetrics => endpoint("/metrics/snapshot"),
        Type::GetMaintenanceStatus => Action::Read(Act::GetMaintenanceStatuses, all),
        Type::GetMaintenanceSchedule => Action::Read(Act::GetMaintenanceSchedules, all),
        Type::SetLoggingLevel => Action::Operate(Act::SetLogLevel, all),
        Type::ListFiles | Type::ReadFile => Action::Operate(Act::AccessMesosLogs, all),
        change => action_of_change(change),
    }
}

fn action_of_change(call: Type) -> Action<'static> {
    let (all, some) = (Object::All, Object::Some);
    match call {
        // The stream has everything of everybody.
        Type::Subscribe => Action::Operate(Act::ViewTasks, all),
        Type::UpdateWeights => Action::Operate(Act::UpdateWeights, some),
        Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => {
            Action::Operate(Act::UpdateQuotas, some)
        }
        Type::ReserveResources => Action::Operate(Act::ReserveResources, some),
        Type::UnreserveResources => Action::Operate(Act::UnreserveResources, some),
        Type::CreateVolumes | Type::GrowVolume | Type::ShrinkVolume => {
            Action::Operate(Act::CreateVolumes, some)
        }
        Type::DestroyVolumes => Action::Operate(Act::DestroyVolumes, some),
        Type::UpdateMaintenanceSchedule => Action::Operate(Act::UpdateMaintenanceSchedules, all),
        Type::StartMaintenance => Action::Operate(Act::StartMaintenances, all),
        Type::StopMaintenance => Action::Operate(Act::StopMaintenances, all),
        Type::DrainAgent => Action::Operate(Act::DrainAgents, all),
        Type::DeactivateAgent => Action::Operate(Act::DeactivateAgents, all),
        Type::ReactivateAgent => Action::Operate(Act::ReactivateAgents, all),
        Type::MarkAgentGone => Action::Operate(Act::MarkAgentsGone, all),
        // Only operators may do what has no rule.
        _ => Action::Admit,
    }
}

const fn endpoint(path: &str) -> Action<'_> {
    Action::Read(Act::GetEndpoints, Object::One(path))
}

/// What a legacy endpoint asks. Those that change the cluster become calls, which ask as such.
pub(super) fn action_at(path: &str, has_query: bool) -> Action<'static> {
    let all = Object::All;
    match path.trim_end_matches('/') {
        "/files/debug" => Action::Operate(Act::GetEndpoints, Object::One("/files/debug")),
        path if path.starts_with("/files/") => Action::Operate(Act::AccessMesosLogs, all),
        "/logging/toggle" if !has_query => endpoint("/logging/toggle"),
        path if path.starts_with("/logging/") => Action::Operate(Act::SetLogLevel, all),
        "/metrics/snapshot" => endpoint("/metrics/snapshot"),
        "/flags" => Action::Read(Act::ViewFlags, all),
        "/maintenance/schedule" => Action::Read(Act::GetMaintenanceSchedules, all),
        "/maintenance/status" => Action::Read(Act::GetMaintenanceStatuses, all),
        _ => Action::ViewCluster,
    }
}

pub(super) async fn check(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let action =
        action_at(path.strip_prefix("/master").unwrap_or(path), request.uri().query().is_some());
    // Whoever comes without rights asks for what everybody may have, such as `/health`.
    let rights = request.extensions().get::<Rights>();
    match rights.map_or(Ok(()), |rights| rights.principal.may(action)) {
        Ok(()) => next.run(request).await,
        Err(denied) => *refuse(StatusCode::FORBIDDEN, denied.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_service::convert::mesos::operator_table::CALLS;
    use headroom_authorization::{Principal, User};

    #[test]
    fn what_changes_something_is_for_operators() {
        let user = Principal::User(User { uid: 1, ..User::default() });
        for (call, _) in CALLS {
            let reads = call.as_str_name().starts_with("GET_") || call == Type::Teardown;
            assert_eq!(user.may(action_of(call)).is_ok(), reads, "{call:?}");
            assert!(Principal::Operator.may(action_of(call)).is_ok());
        }
    }
}
