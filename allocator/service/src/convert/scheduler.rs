//! Converts frameworks' calls.

use super::{MAX_NAME_BYTES, Wrong, amounts, at_most, plain, reserved, spec, task, uuid, wrong};
use crate::convert::task_metadata;
use headroom_allocator_core::{
    accept::{AcceptActions, MAX_OPERATIONS, Placed},
    capability::Capabilities,
    command::{Caller, Command, ExpectedAgent, FrameworkInfo, Promotion, Want},
    constraint::Constraints,
    frameworks::MAX_TASKS,
    gang::Gang,
    machine::DEFAULT_REFUSAL,
    minimum::Minimum,
    request::Request,
    seat::MAX_ROLES_A_FRAMEWORK,
    wants::MAX_WANTED,
};
use headroom_proto::v1;
use headroom_types::{
    ids::{FrameworkId, OfferId},
    role_names::is_role_name,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum number of offers, tasks, operations or roles that a call of any API can name.
pub const MAX_NAMED: usize = 10_000;
/// The rule for role names, used in error messages.
pub const ROLE_RULE: &str = "a role's name is up to 8 names between slashes, at most 255 bytes \
    in all; none is empty, \".\" or \"..\", starts with \"-\", or has white space, control characters or a \
    backslash, and \"*\" stands alone";

/// Why a scheduler's call cannot have a job.
pub const ONLY_FOR_SUBMISSIONS: &str = "is only for Jobs.SubmitJob and Jobs.RetryJob";

pub fn framework_in(
    info: Option<v1::FrameworkInfo>,
) -> Result<(Option<FrameworkId>, FrameworkInfo), Wrong> {
    let info = info.ok_or_else(|| wrong("framework", "is missing"))?;
    let id = match info.framework_id.as_str() {
        "" => None,
        text => Some(text.parse().map_err(|problem| wrong("framework.framework_id", problem))?),
    };
    if info.name.is_empty() {
        return Err(wrong("framework.name", "is empty"));
    }
    let is_job = info.job.is_some();
    let capabilities = capabilities_of(&info);
    let roles = roles_in(info.role, info.roles)?;
    let terms = terms_in(&roles, info.terms, (info.constraints, info.minimum))?;
    let info = FrameworkInfo {
        given_id: String::new(),
        name: plain("framework.name", info.name, MAX_NAME_BYTES)?,
        user: plain("framework.user", info.user, MAX_NAME_BYTES)?,
        // Whoever subscribes has to prove it (`rights`).
        principal: String::new(),
        parent_job: None,
        failover_timeout: Duration::from_millis(info.failover_timeout_ms),
        accepts_revocable: info.accepts_revocable,
        only_revocable: info.only_revocable,
        says_wants: info.says_wants,
        // Who starts a task again hears of its end.
        detached: info.detached && !is_job,
        capabilities,
        constraints: terms.0,
        minimums: terms.1,
        roles,
        person: plain("framework.login", info.login, MAX_NAME_BYTES)?,
        queue_priority: None,
        terms: Default::default(),
        payload: Vec::new(),
        is_job,
        hands_over: false,
    };
    Ok((id, info))
}

const fn capabilities_of(info: &v1::FrameworkInfo) -> Capabilities {
    let v1::FrameworkInfo { gpu_resources, region_aware, partition_aware, .. } = *info;
    let leaves_results = !info.outputs.is_empty();
    Capabilities {
        gpu_resources,
        region_aware,
        partition_aware,
        task_killing: true,
        leaves_results,
    }
}

/// One role, or several; none named: "*".
fn roles_in(role: String, roles: Vec<String>) -> Result<Vec<String>, Wrong> {
    if roles.is_empty() {
        let role = if role.is_empty() { "*".to_owned() } else { role };
        let named = is_role_name(&role).then(|| vec![role]);
        return named.ok_or_else(|| wrong("framework.role", ROLE_RULE));
    }
    if !role.is_empty() {
        return Err(wrong("framework.role", "is said beside framework.roles: name one there"));
    }
    at_most("framework.roles", roles.len(), MAX_ROLES_A_FRAMEWORK)?;
    if let Some(at) = roles.iter().position(|role| !is_role_name(role)) {
        return Err(wrong(format_args!("framework.roles[{at}]"), ROLE_RULE));
    }
    Ok(roles)
}

type Terms = (BTreeMap<String, Constraints>, BTreeMap<String, Minimum>);

/// What it takes in each role: as said for that one, or else as said for all.
fn terms_in(
    roles: &[String],
    own: BTreeMap<String, v1::Terms>,
    all: (Vec<v1::ConstraintGroup>, Option<v1::Minimum>),
) -> Result<Terms, Wrong> {
    let field = |role: &str| format!("framework.terms[{role:?}]");
    if let Some(stray) = own.keys().find(|name| !roles.contains(name)) {
        return Err(wrong(field(stray), "is not one of the framework's roles"));
    }
    let constraints = reserved::constraints_in("framework.constraints", all.0)?;
    let minimum = reserved::minimum_in("framework.minimum", all.1)?;
    let mut terms = Terms::default();
    for role in roles.iter().filter(|role| !own.contains_key(*role)) {
        terms.0.insert(role.clone(), constraints.clone());
        terms.1.extend(minimum.clone().map(|minimum| (role.clone(), minimum)));
    }
    for (role, of) in own {
        let constraints =
            reserved::constraints_in(&format!("{}.constraints", field(&role)), of.constraints)?;
        let minimum = reserved::minimum_in(&format!("{}.minimum", field(&role)), of.minimum)?;
        terms.1.extend(minimum.map(|minimum| (role.clone(), minimum)));
        terms.0.insert(role, constraints);
    }
    Ok(terms)
}

pub fn update_in(request: v1::UpdateFrameworkRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    let (id, info) = framework_in(request.framework)?;
    if id.is_some_and(|id| id != caller.framework) {
        return Err(wrong("framework.framework_id", "is another than the caller's"));
    }
    if info.is_job {
        return Err(wrong("framework.job", ONLY_FOR_SUBMISSIONS));
    }
    at_most("suppressed_roles", request.suppressed_roles.len(), MAX_ROLES_A_FRAMEWORK)?;
    Ok(Command::UpdateFramework { caller, info, suppressed: request.suppressed_roles })
}

/// The roles that a call is for.
pub fn named_in(
    caller: Option<v1::Caller>,
    roles: Vec<String>,
) -> Result<(Caller, Vec<String>), Wrong> {
    at_most("roles", roles.len(), MAX_ROLES_A_FRAMEWORK)?;
    Ok((caller_in(caller)?, roles))
}

pub fn caller_in(caller: Option<v1::Caller>) -> Result<Caller, Wrong> {
    let caller = caller.ok_or_else(|| wrong("caller", "is missing"))?;
    let framework = caller.framework_id.parse();
    let framework = framework.map_err(|problem| wrong("caller.framework_id", problem))?;
    let session = u64::from_str_radix(&caller.session, 16);
    let session = session.map_err(|_| wrong("caller.session", "is none that Subscribed gave"))?;
    Ok(Caller { framework, session })
}

pub fn want_in(request: v1::RequestRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    at_most("wanted", request.wanted.len(), MAX_WANTED)?;
    let ports_each = request.gang.as_ref().map_or(0, |gang| gang.ports);
    let wanted = request.wanted.into_iter().enumerate().map(|(at, wanted)| {
        let resources = amounts::resources_in(
            format_args!("wanted[{at}].resources"),
            wanted.resources.as_ref(),
        )?;
        let name = task::task_name(format_args!("wanted[{at}].name"), wanted.name)?;
        if resources.is_empty() {
            return Err(wrong(format_args!("wanted[{at}].resources"), "ask for something"));
        }
        let role = Some(wanted.role).filter(|role| !role.is_empty());
        let any_ports = wanted.ports.saturating_add(ports_each);
        Ok(Want { name, role, request: Request { any_ports, ..resources.into() } })
    });
    let wants: Vec<_> = wanted.collect::<Result<_, _>>()?;
    let Some(gang) = request.gang else { return Ok(Command::Want(caller, wants)) };
    let at_least = if gang.at_least == 0 { wants.len() } else { gang.at_least as usize };
    let gang = Gang {
        at_least,
        per_agent: (gang.per_agent > 0).then_some(gang.per_agent as usize),
        within: Some(gang.within).filter(|name| !name.is_empty()),
    };
    Ok(Command::WantGang { caller, wants, gang })
}

pub fn accept_in(request: v1::AcceptRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    let offers = offers_in(&request.offer_ids)?;
    at_most("tasks", request.tasks.len(), MAX_NAMED)?;
    let launches = request.tasks.into_iter().enumerate().map(|(at, info)| launch_in(at, info));
    let launches = launches.collect::<Result<Vec<_>, Wrong>>()?;
    let mut names = BTreeSet::new();
    for (launch, _) in &launches {
        if !names.insert(launch.name.as_str()) {
            return Err(wrong("tasks", format_args!("{:?} appears twice", launch.name)));
        }
    }
    at_most("operations", request.operations.len(), MAX_OPERATIONS)?;
    let operations = request.operations.into_iter().enumerate();
    let operations = operations
        .map(|(at, one)| reserved::operation_in(format_args!("operations[{at}]"), one))
        .collect::<Result<_, _>>()?;
    let actions = AcceptActions { operations, launches, ..AcceptActions::default() };
    Ok(Command::Accept { caller, offers, actions, refusal: refusal(request.refuse_ms) })
}

pub fn launch_in(at: usize, mut info: v1::TaskInfo) -> Result<Placed, Wrong> {
    let reserved = std::mem::take(&mut info.reserved);
    let reserved = (!reserved.is_empty())
        .then(|| reserved::parts_in(format_args!("tasks[{at}].reserved"), reserved));
    info.about = task_metadata::of_plain_task(&info);
    // Only Mesos' API has executors.
    info.mesos = None;
    let name = std::mem::take(&mut info.task_id);
    let name = task::task_name(format_args!("tasks[{at}].task_id"), name)?;
    let field = format_args!("task {name:?}, resources");
    let request = amounts::resources_in(field, info.resources.as_ref())?;
    Ok((spec::task(name, request, info)?, reserved.transpose()?))
}

pub fn promote_in(request: v1::PromoteRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    let offers = offers_in(&request.offer_ids)?;
    let promotion = Promotion {
        name: task::task_name("task_id", request.task_id)?,
        request: amounts::resources_in("resources", request.resources.as_ref())?,
    };
    Ok(Command::Promote { caller, offers, promotion, refusal: refusal(request.refuse_ms) })
}

pub fn decline_in(request: v1::DeclineRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    Ok(Command::Decline {
        caller,
        offers: offers_in(&request.offer_ids)?,
        refusal: refusal(request.refuse_ms),
    })
}

fn offers_in(ids: &[String]) -> Result<Vec<OfferId>, Wrong> {
    if ids.is_empty() {
        return Err(wrong("offer_ids", "names none"));
    }
    at_most("offer_ids", ids.len(), MAX_NAMED)?;
    ids.iter().map(|id| id.parse().map_err(|problem| wrong("offer_ids", problem))).collect()
}

pub(crate) fn refusal(refuse_ms: Option<u64>) -> Duration {
    refuse_ms.map_or(DEFAULT_REFUSAL, Duration::from_millis)
}

pub fn kill_in(request: v1::KillRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    let name = task::task_name("task_id", request.task_id)?;
    let grace = task::grace_in("grace_ms", request.grace_ms)?;
    Ok(Command::Kill { caller, task: name, agent: ExpectedAgent::Any, grace })
}

pub fn acknowledge_in(request: v1::AcknowledgeRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    let name = task::task_name("task_id", request.task_id)?;
    let uuid = uuid("uuid", &request.uuid)?;
    let uuid = uuid.ok_or_else(|| wrong("uuid", "is empty: such an update needs no answer"))?;
    Ok(Command::Acknowledge { caller, task: name, uuid })
}

pub fn reconcile_in(request: v1::ReconcileRequest) -> Result<Command, Wrong> {
    let caller = caller_in(request.caller)?;
    at_most("task_ids", request.task_ids.len(), MAX_TASKS)?;
    let names = request.task_ids.into_iter().enumerate();
    let named = names.map(|(at, name)| task::task_name(format_args!("task_ids[{at}]"), name));
    let named = named.map(|name| Ok((name?, ExpectedAgent::Any)));
    Ok(Command::Reconcile(caller, named.collect::<Result<_, Wrong>>()?))
}
