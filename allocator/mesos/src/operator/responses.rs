//! Builds the responses to calls that read the state.

use super::{
    framework_info::Description,
    metrics::{ProcessMetrics, metrics},
    snapshot::{AgentView, FrameworkView, OfferView, RoleView, Snapshot, TaskView},
};
use crate::operation::operation_status_out;
use crate::{attribute::attribute, node::domain_out};
use crate::{
    master::{AGENT_CAPABILITIES, AGENT_PORT, Master},
    resources::{Style, resources_out},
};
use headroom_allocator_core::{
    executor::Kind,
    feedback::Told,
    quota::{Quota, limit_units},
    roles::WEIGHT_ONE,
};
use headroom_allocator_service::convert::{mesos::master::VERSION, task_metadata};
use headroom_proto::mesos::v1::{
    self, AgentInfo, ExecutorId, ExecutorInfo, Resource, TaskId, agent_info, executor_info,
    master::response::{
        GetAgents, GetExecutors, GetFrameworks, GetMetrics, GetOperations, GetQuota, GetRoles,
        GetState, GetTasks, GetWeights, get_agents, get_executors, get_frameworks,
    },
    offer,
    quota::{QuotaConfig, QuotaInfo, QuotaStatus},
    resource::AllocationInfo,
    value,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    kind::ResourceKind,
    reservation::Parts,
    resources::{Amounts, Resources},
};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};

pub(super) fn agent_id(id: AgentId) -> v1::AgentId {
    v1::AgentId { value: id.to_string() }
}

pub(super) fn framework_id(id: &str) -> v1::FrameworkId {
    v1::FrameworkId { value: id.to_owned() }
}

const REFINED: Style<'static> = Style { allocated_to: None, refined: true, revocable: false };

fn entries(promised: &Resources, reserved: &Parts, lent: Amounts) -> Vec<Resource> {
    let mut all = resources_out(promised, reserved, REFINED);
    let style = Style { revocable: true, ..REFINED };
    all.extend(resources_out(&lent.into(), &Parts::default(), style));
    all
}

fn time(ms: u64) -> v1::TimeInfo {
    v1::TimeInfo { nanoseconds: i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000_000) }
}

pub(super) fn agent(view: &AgentView, master: &Master) -> get_agents::Agent {
    let node = &*view.node;
    let total = entries(&view.total, view.kept.all(), view.lendable);
    let capability = |kind: &agent_info::capability::Type| agent_info::Capability {
        r#type: Some((*kind).into()),
    };
    get_agents::Agent {
        agent_info: AgentInfo {
            hostname: node.hostname.clone(),
            port: Some(master.agent_address(view.id).map_or(AGENT_PORT, |at| at.port()).into()),
            resources: total.clone(),
            attributes: node.attributes.iter().map(attribute).collect(),
            id: Some(agent_id(view.id)),
            domain: node.domain.as_ref().map(domain_out),
        },
        active: view.is_active(),
        deactivated: Some(!view.standing.is_active()),
        drain_info: view.drain_info(),
        registered_time: view.times.registered_ms.map(time),
        reregistered_time: view.times.reregistered_ms.map(time),
        version: VERSION.to_owned(),
        pid: Some(master.agent_pid(view.id, &node.hostname)),
        total_resources: total,
        allocated_resources: entries(&view.held, view.kept.held(), view.lent),
        offered_resources: entries(&view.offered, view.kept.offered(), view.lent_offered),
        capabilities: AGENT_CAPABILITIES.iter().map(capability).collect(),
        ..get_agents::Agent::default()
    }
}

pub(super) fn agents(snapshot: &Snapshot, master: &Master) -> GetAgents {
    let agents = snapshot.agents.iter().map(|view| agent(view, master)).collect();
    GetAgents { agents, recovered_agents: Vec::new() }
}

fn holding(task: &TaskView) -> Vec<Resource> {
    let style = Style { allocated_to: Some(&task.role), revocable: task.revocable, refined: true };
    resources_out(&task.request, &task.reserved, style)
}

pub(super) fn task(view: &TaskView, executors: &HashMap<TaskHandle, &TaskView>) -> v1::Task {
    let executor_id = view.executor_id(executors);
    let executor_id = executor_id.map(|id| ExecutorId { value: id.to_owned() });
    let state = view.wire_state().into();
    let about = task_metadata::task(view.about());
    v1::Task {
        name: if about.name.is_empty() { view.name.to_string() } else { about.name.clone() },
        task_id: TaskId { value: view.name.to_string() },
        framework_id: framework_id(&view.framework_id),
        executor_id,
        agent_id: agent_id(view.agent),
        state,
        resources: holding(view),
        statuses: view.wire_statuses(),
        ..about
    }
}

pub(super) fn tasks(snapshot: &Snapshot) -> GetTasks {
    let executors = snapshot.executors();
    GetTasks {
        tasks: snapshot.without_executors().map(|view| task(view, &executors)).collect(),
        completed_tasks: snapshot.completed().map(|view| task(view, &executors)).collect(),
        unreachable_tasks: snapshot.unreachable().map(|view| task(view, &executors)).collect(),
        ..GetTasks::default()
    }
}

pub(super) fn executors(snapshot: &Snapshot) -> GetExecutors {
    let all = snapshot.tasks.iter().filter(|task| task.kind.is_executor());
    let executors = all.map(|view| get_executors::Executor {
        executor_info: executor(view),
        agent_id: agent_id(view.agent),
    });
    GetExecutors { executors: executors.collect(), orphan_executors: Vec::new() }
}

fn executor(view: &TaskView) -> ExecutorInfo {
    ExecutorInfo {
        r#type: Some(executor_type(view.kind).into()),
        executor_id: ExecutorId { value: view.name.to_string() },
        framework_id: Some(framework_id(&view.framework_id)),
        resources: holding(view),
        ..task_metadata::executor(view.about())
    }
}

pub(super) const fn executor_type(kind: Kind) -> executor_info::Type {
    match kind {
        Kind::Executor { is_default: true, .. } => executor_info::Type::Default,
        _ => executor_info::Type::Custom,
    }
}

/// Holdings and offers of one framework.
#[derive(Default)]
struct Own<'a> {
    held: (Resources, Parts, Amounts),
    offers: Vec<&'a OfferView>,
}

pub(super) fn framework(view: &FrameworkView) -> get_frameworks::Framework {
    get_frameworks::Framework {
        framework_info: Description::of(view).info,
        active: view.connected,
        connected: view.connected,
        recovered: view.is_recovered(),
        registered_time: view.times.registered_ms.map(time),
        reregistered_time: view.times.reregistered_ms.map(time),
        unregistered_time: view.times.unregistered_ms.map(time),
        ..get_frameworks::Framework::default()
    }
}

pub(super) fn frameworks(snapshot: &Snapshot) -> GetFrameworks {
    let mut own: HashMap<FrameworkId, Own<'_>> = HashMap::new();
    for task in snapshot.tasks.iter().filter(|task| !task.state.is_terminal()) {
        let (promised, reserved, lent) = &mut own.entry(task.framework).or_default().held;
        if task.revocable {
            *lent = lent.plus(task.request.amounts);
        } else {
            *promised = promised.plus(&task.request);
            if !task.reserved.is_empty() {
                *reserved = reserved.plus(&task.reserved);
            }
        }
    }
    for offer in &snapshot.offers {
        own.entry(offer.framework).or_default().offers.push(offer);
    }
    let frameworks = snapshot.frameworks.iter().map(|view| {
        let own = own.remove(&view.id).unwrap_or_default();
        let (promised, reserved, lent) = &own.held;
        let offers: Vec<_> = own.offers.iter().map(|offer| offer_out(offer)).collect();
        get_frameworks::Framework {
            offered_resources: offers.iter().flat_map(|offer| offer.resources.clone()).collect(),
            offers,
            allocated_resources: entries(promised, reserved, *lent),
            ..framework(view)
        }
    });
    GetFrameworks {
        frameworks: frameworks.collect(),
        completed_frameworks: snapshot.gone.iter().map(framework).collect(),
        ..GetFrameworks::default()
    }
}

fn offer_out(offer: &OfferView) -> v1::Offer {
    let made = &*offer.made;
    let style = Style { allocated_to: Some(&made.role), refined: true, revocable: offer.revocable };
    v1::Offer {
        id: v1::OfferId { value: made.offer.to_string() },
        framework_id: framework_id(&offer.framework_id),
        agent_id: agent_id(made.agent),
        hostname: made.node.hostname.clone(),
        resources: resources_out(&made.resources, &made.reserved, style),
        allocation_info: Some(AllocationInfo { role: Some(made.role.to_string()) }),
        ..v1::Offer::default()
    }
}

pub(super) fn state(snapshot: &Snapshot, master: &Master) -> GetState {
    GetState {
        get_tasks: Some(tasks(snapshot)),
        get_executors: Some(executors(snapshot)),
        get_frameworks: Some(frameworks(snapshot)),
        get_agents: Some(agents(snapshot, master)),
    }
}

/// Completed operations that the framework has not acknowledged. Operations complete at once, so
/// there are no pending ones.
pub(super) fn operations(snapshot: &Snapshot) -> GetOperations {
    let of = |view: &FrameworkView, told: &Told| {
        let status = operation_status_out(told.status.clone());
        Some(v1::Operation {
            framework_id: Some(framework_id(&view.shown_id())),
            agent_id: status.agent_id.clone(),
            // The framework's Mesos API encoded this message.
            info: offer::Operation::decode(&told.payload[..]).ok()?,
            uuid: status.uuid.clone()?,
            statuses: vec![status.clone()],
            latest_status: status,
        })
    };
    let frameworks = snapshot.frameworks.iter();
    let all = frameworks.flat_map(|view| view.operations.iter().filter_map(|told| of(view, told)));
    GetOperations { operations: all.collect() }
}

pub(super) fn roles(snapshot: &Snapshot) -> GetRoles {
    let role = |view: &RoleView| v1::Role {
        name: view.name.to_string(),
        weight: view.weight(),
        frameworks: view.frameworks.iter().map(|id| framework_id(id)).collect(),
        resources: resources_out(&view.promised.into(), &Parts::default(), REFINED),
    };
    GetRoles { roles: snapshot.roles.iter().map(role).collect() }
}

pub(super) fn weights(snapshot: &Snapshot) -> GetWeights {
    let special = snapshot.roles.iter().filter(|role| role.weight_milli != WEIGHT_ONE);
    let weight_infos = special
        .map(|role| v1::WeightInfo { weight: role.weight(), role: Some(role.name.to_string()) });
    GetWeights { weight_infos: weight_infos.collect() }
}

fn scalars(named: impl Iterator<Item = (&'static str, f64)>) -> BTreeMap<String, value::Scalar> {
    named.map(|(name, value)| (name.to_owned(), value::Scalar { value })).collect()
}

pub(super) fn quota(snapshot: &Snapshot) -> GetQuota {
    let special = || snapshot.roles.iter().filter(|role| role.quota != Quota::default());
    let info = |role: &RoleView| QuotaInfo {
        role: Some(role.name.to_string()),
        principal: None,
        guarantee: resources_out(&role.quota.guarantee.into(), &Parts::default(), REFINED),
    };
    let config = |role: &RoleView| {
        let guarantees = ResourceKind::NAMES.into_iter().zip(role.quota.guarantee.units());
        let limits = ResourceKind::NAMES.into_iter().zip(limit_units(role.quota.limit));
        QuotaConfig {
            role: role.name.to_string(),
            guarantees: scalars(guarantees.filter(|(_, amount)| *amount > 0.0)),
            limits: scalars(limits.filter_map(|(name, limit)| Some((name, limit?)))),
        }
    };
    let status = QuotaStatus {
        infos: special().map(info).collect(),
        configs: special().map(config).collect(),
    };
    GetQuota { status }
}

pub(super) fn metrics_out(snapshot: &Snapshot, process_metrics: &ProcessMetrics) -> GetMetrics {
    let metrics = metrics(snapshot, process_metrics).into_iter();
    let metric = |(name, value)| v1::Metric { name, value: Some(value) };
    GetMetrics { metrics: metrics.map(metric).collect() }
}
