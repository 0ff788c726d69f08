//! What each call needs before it is carried out. What depends on the object that a request names is
//! asked again where the object is known ([`super::commands`], [`super::Rights::own`]).

use crate::convert::mesos::operator_table::PATHS;
use headroom_authorization::{Action, Object, acls::Act};

/// What the caller of a method needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// Nothing: it shows names, addresses and amounts, and of tasks what the caller may see.
    Nothing,
    /// To see the tasks and frameworks of others.
    ViewScope,
    /// To own what the request names, or to have a right for it, which the method itself checks.
    Ownership,
    /// To read what only Mesos' rules can refuse.
    Reading(Act),
    /// To be an operator, or to have this right by Mesos' rules: for everything, or for what the request
    /// names.
    Operator(Act, Object<'static>),
    /// To be an operator, whatever Mesos' rules say.
    Admission,
    /// To be a node.
    Link,
    /// An invitation or a ticket, which the method itself checks.
    Invitation,
}

impl Need {
    /// What to ask about the caller before the call. `None`: the call itself does.
    pub(super) const fn action(self) -> Option<Action<'static>> {
        match self {
            Self::Nothing | Self::Ownership => Some(Action::ViewCluster),
            Self::ViewScope => Some(Action::See),
            Self::Reading(act) => Some(Action::Read(act, Object::All)),
            Self::Operator(act, object) => Some(Action::Operate(act, object)),
            Self::Admission => Some(Action::Admit),
            Self::Link => Some(Action::Link),
            Self::Invitation => None,
        }
    }

    /// Whether the call may change something.
    pub(super) const fn is_change(self) -> bool {
        !matches!(self, Self::ViewScope | Self::Reading(_))
    }
}

const OURS: &str = "/headroom.v1.";
/// What has no action in Mesos is for those who may change every quota.
const OTHER: Need = all(Act::UpdateQuotas);

const fn all(act: Act) -> Need {
    Need::Operator(act, Object::All)
}

const fn some(act: Act) -> Need {
    Need::Operator(act, Object::Some)
}

/// All methods of `headroom.v1`.
const METHODS: [(&str, Need); 89] = [
    ("AgentLink/Connect", Need::Link),
    ("AgentLink/Attach", Need::Link),
    ("Access/Join", Need::Invitation),
    ("Access/GetAuthority", Need::Nothing),
    ("Access/Invite", Need::Admission),
    ("Access/CreateToken", Need::Admission),
    ("Access/Revoke", Need::Admission),
    ("Access/SetGrant", Need::Admission),
    ("Access/GetAccess", Need::Admission),
    ("Access/Secure", Need::Admission),
    ("Events/ListEvents", Need::Nothing),
    ("Inputs/PutInput", Need::Ownership),
    ("Inputs/PutFile", Need::Ownership),
    ("Inputs/PutResult", Need::Invitation),
    ("Inputs/ReturnFile", Need::Link),
    ("Inputs/CopyFile", OTHER),
    ("Inputs/GetInput", Need::Link),
    ("Inputs/ListInputs", Need::Link),
    ("NodeImages/AwaitImage", Need::Link),
    ("Jobs/SubmitJob", Need::Ownership),
    ("Jobs/GetJob", Need::Nothing),
    ("Jobs/ListJobs", Need::Nothing),
    ("Jobs/ListJobTasks", Need::Nothing),
    ("Jobs/ListJobNodes", Need::Nothing),
    ("Jobs/WaitJob", Need::Nothing),
    ("Jobs/WatchJob", Need::Nothing),
    ("Jobs/CancelJob", Need::Ownership),
    ("Jobs/CancelJobs", Need::Ownership),
    ("Jobs/UpdateJob", Need::Ownership),
    ("Jobs/RetryJob", Need::Ownership),
    ("Jobs/DeleteJob", Need::Ownership),
    ("Jobs/PauseJob", Need::Ownership),
    ("Jobs/ReadJobLog", Need::Ownership),
    ("Jobs/ReadResult", Need::Ownership),
    ("Jobs/DeleteResult", Need::Ownership),
    ("Jobs/ListNodeResults", Need::Nothing),
    ("Limits/SetLimit", OTHER),
    ("Limits/RemoveLimit", OTHER),
    ("Limits/ListLimits", Need::Nothing),
    ("NodeDocker/Ask", Need::Ownership),
    ("Operator/GetCluster", Need::Nothing),
    ("Operator/GetMaintenance", Need::Reading(Act::GetMaintenanceSchedules)),
    ("Operator/Why", Need::Nothing),
    ("Operator/GetQueue", Need::Nothing),
    ("Operator/GetUsageReport", Need::Nothing),
    ("Operator/GetDefaultUser", Need::Nothing),
    ("Operator/ListTaskStarts", Need::Ownership),
    ("Operator/FindTask", Need::Nothing),
    ("Operator/GetEnded", Need::Nothing),
    ("Operator/GetLendingReport", Need::Nothing),
    ("Operator/KillTask", Need::Ownership),
    ("Operator/SignalTask", Need::Ownership),
    ("Operator/TeardownFramework", Need::Ownership),
    ("Operator/ReadLog", Need::Ownership),
    ("Operator/ReadLogs", Need::Ownership),
    ("Operator/Exec", Need::Ownership),
    ("Operator/CompareJob", Need::Ownership),
    ("Operator/SetRole", some(Act::UpdateWeights)),
    ("Operator/ResetRole", some(Act::UpdateWeights)),
    ("Operator/SetQuota", some(Act::UpdateQuotas)),
    ("Operator/SetLending", OTHER),
    ("Operator/ForgetCpuPeaks", OTHER),
    ("Operator/ObserveOwners", OTHER),
    ("Operator/RecordTrial", OTHER),
    ("Operator/Reserve", Need::Ownership),
    ("Operator/DeactivateAgent", all(Act::DeactivateAgents)),
    ("Operator/DrainAgent", all(Act::DrainAgents)),
    ("Operator/ReactivateAgent", all(Act::ReactivateAgents)),
    ("Operator/MarkAgentGone", all(Act::MarkAgentsGone)),
    ("Operator/SetMaintenance", all(Act::UpdateMaintenanceSchedules)),
    ("Operator/StartMaintenance", all(Act::StartMaintenances)),
    ("Operator/StopMaintenance", all(Act::StopMaintenances)),
    ("Operator/CopyRegistry", OTHER),
    ("Scheduler/Subscribe", Need::Ownership),
    ("Scheduler/Request", Need::Ownership),
    ("Scheduler/Accept", Need::Ownership),
    ("Scheduler/Promote", Need::Ownership),
    ("Scheduler/Decline", Need::Ownership),
    ("Scheduler/Revive", Need::Ownership),
    ("Scheduler/Suppress", Need::Ownership),
    ("Scheduler/UpdateFramework", Need::Ownership),
    ("Scheduler/Kill", Need::Ownership),
    ("Scheduler/Acknowledge", Need::Ownership),
    ("Scheduler/Reconcile", Need::Ownership),
    ("Scheduler/AnswerInverseOffers", Need::Ownership),
    ("Scheduler/Teardown", Need::Ownership),
    ("Secrets/SetSecret", Need::Ownership),
    ("Secrets/ListSecrets", Need::Nothing),
    ("Secrets/DeleteSecret", Need::Ownership),
];

/// Pages that show only sums, and the APIs of jobs and of Mesos, which check each call. Longer paths are below them.
const PAGES: [&str; 13] = [
    "/metrics",
    "/page",
    "/api/v1",
    "/v1/events",
    "/v1/jobs",
    "/v1/inputs",
    "/v1/nodes",
    "/v1/pools",
    "/v1/queue",
    "/v1/usage",
    "/v1/why",
    "/grpc.reflection",
    "/grpc.health",
];

/// The web UI's calls that change something, each with the method whose rule it has.
pub const ACTIONS: [(&str, &str); 3] = [
    ("/page/lending", "Operator/SetLending"),
    ("/page/drain", "Operator/DrainAgent"),
    ("/page/reactivate", "Operator/ReactivateAgent"),
];

/// Where a browser's sign-in link leads.
pub(crate) const SIGN_IN_PATH: &str = "/sign-in/";

/// What a path needs.
pub(super) fn need(path: &str) -> Need {
    if path.starts_with(SIGN_IN_PATH)
        || ["/v1/sign-in", "/sign-out"].contains(&path)
        || is_at(path, "/v1/workers")
    {
        return Need::Invitation;
    }
    let action = ACTIONS.iter().find(|(own, _)| *own == path).map(|(_, method)| *method);
    let Some(method) = action.or_else(|| path.strip_prefix(OURS)) else {
        let mut pages = PAGES.into_iter().chain(PATHS.iter().map(|(path, _)| *path));
        let is_page = path == "/" || pages.any(|page| is_at(path, page));
        // There is nothing else.
        return if is_page { Need::Nothing } else { Need::ViewScope };
    };
    let known = METHODS.iter().find(|(name, _)| *name == method);
    known.map_or(Need::Admission, |(_, need)| *need)
}

fn is_at(path: &str, page: &str) -> bool {
    path.strip_prefix(page).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '.']))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[derive(Clone, PartialEq, prost::Message)]
    struct Files {
        #[prost(message, repeated, tag = "1")]
        files: Vec<File>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct File {
        #[prost(message, repeated, tag = "6")]
        services: Vec<Service>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct Service {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(message, repeated, tag = "2")]
        methods: Vec<Method>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct Method {
        #[prost(string, tag = "1")]
        name: String,
    }

    #[test]
    fn every_method_has_a_rule() {
        let files = Files::decode(headroom_proto::FILE_DESCRIPTOR_SET).unwrap().files;
        let services = files.iter().flat_map(|file| &file.services);
        let methods = services.flat_map(|service| {
            service.methods.iter().map(|method| format!("{}/{}", service.name, method.name))
        });
        let mut methods: Vec<_> = methods.collect();
        let mut ruled = METHODS.map(|(name, _)| name.to_owned()).to_vec();
        methods.sort();
        ruled.sort();
        assert_eq!(methods, ruled);
    }

    #[test]
    fn an_unknown_method_is_for_operators() {
        assert_eq!(need("/headroom.v1.Operator/New"), Need::Admission);
        assert_eq!(need("/headroom.v1.Operator/GetCluster"), Need::Nothing);
        assert_eq!(need("/grpc.health.v1.Health/Check"), Need::Nothing);
        assert_eq!(need("/api/v1/scheduler/"), Need::Nothing);
        assert_eq!(need("/stately"), Need::ViewScope);
    }
}
