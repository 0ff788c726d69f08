//! Agents in the format of the legacy endpoints.

use super::{as_text::AsText, short_resources::ShortResources};
use crate::{
    attribute::legacy_value,
    master::{AGENT_CAPABILITIES, AGENT_PORT, Master},
    operator::{
        seconds,
        snapshot::{AgentView, Snapshot, TaskView},
    },
    resources::{Style, resources_out},
};
use headroom_allocator_service::convert::mesos::master::VERSION;
use headroom_proto::mesos::{json::MesosJson, v1};
use headroom_types::{ids::AgentId, reservation::Parts, resources::Resources};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};

#[derive(Serialize)]
pub(super) struct Slave<'a> {
    id: AsText<AgentId>,
    hostname: &'a str,
    port: u16,
    attributes: BTreeMap<&'a str, serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<Domain<'a>>,
    pid: String,
    registered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    resources: ShortResources,
    used_resources: ShortResources,
    offered_resources: ShortResources,
    reserved_resources: BTreeMap<&'a str, ShortResources>,
    unreserved_resources: ShortResources,
    active: bool,
    deactivated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<MesosJson<v1::DrainInfo>>,
    version: &'static str,
    capabilities: Vec<&'static str>,
    #[serde(flatten)]
    full: Option<Full<'a>>,
}

#[derive(Serialize)]
struct Domain<'a> {
    fault_domain: FaultDomain<'a>,
}

#[derive(Serialize)]
struct FaultDomain<'a> {
    region: Named<'a>,
    zone: Named<'a>,
}

#[derive(Serialize)]
struct Named<'a> {
    name: &'a str,
}

/// Resources with all details of reservations and volumes, as operators need them to remove one.
#[derive(Serialize)]
struct Full<'a> {
    reserved_resources_full: BTreeMap<&'a str, Vec<MesosJson<v1::Resource>>>,
    unreserved_resources_full: Vec<MesosJson<v1::Resource>>,
    used_resources_full: Vec<MesosJson<v1::Resource>>,
    offered_resources_full: Vec<MesosJson<v1::Resource>>,
}

impl<'a> Slave<'a> {
    pub(super) fn of(agent: &'a AgentView, master: &Master) -> Self {
        let node = &*agent.node;
        let mut by_role: BTreeMap<&str, ShortResources> = BTreeMap::new();
        for (tag, part) in agent.kept.all().iter() {
            by_role.entry(tag.role().unwrap_or("*")).or_default().add(part, false);
        }
        let unreserved = agent.total.minus(&agent.kept.all().sum());
        let name = |name| Named { name };
        let attributes =
            node.attributes.iter().map(|(name, text)| (name.as_str(), legacy_value(text)));
        Self {
            id: AsText(agent.id),
            hostname: &node.hostname,
            port: master.agent_address(agent.id).map_or(AGENT_PORT, |address| address.port()),
            attributes: attributes.collect(),
            domain: node.domain.as_ref().map(|domain| {
                let (region, zone) = (name(&domain.region), name(&domain.zone));
                Domain { fault_domain: FaultDomain { region, zone } }
            }),
            pid: master.agent_pid(agent.id, &node.hostname),
            registered_time: seconds(agent.times.registered_ms),
            reregistered_time: agent.times.reregistered_ms.map(|at| seconds(Some(at))),
            resources: ShortResources::both(&agent.total, agent.lendable),
            used_resources: ShortResources::both(&agent.held, agent.lent),
            offered_resources: ShortResources::both(&agent.offered, agent.lent_offered),
            reserved_resources: by_role,
            unreserved_resources: ShortResources::both(&unreserved, agent.lendable),
            active: agent.is_active(),
            deactivated: !agent.standing.is_active(),
            drain_info: agent.drain_info().map(MesosJson),
            version: VERSION,
            capabilities: AGENT_CAPABILITIES.iter().map(|kind| kind.as_str_name()).collect(),
            full: None,
        }
    }

    fn with_full(self, agent: &'a AgentView) -> Self {
        let kept = agent.kept.all();
        let mut reserved: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (tag, part) in kept.iter() {
            let one = [(tag.clone(), part.clone())].into_iter().collect();
            let entries = full(part, &one, false);
            reserved.entry(tag.role().unwrap_or("*")).or_default().extend(entries);
        }
        let none = Parts::default();
        let lent = |amounts| full(&Resources::from(amounts), &none, true);
        let mut used = full(&agent.held, agent.kept.held(), false);
        used.extend(lent(agent.lent));
        let mut offered = full(&agent.offered, agent.kept.offered(), false);
        offered.extend(lent(agent.lent_offered));
        let mut unreserved = full(&agent.total.minus(&kept.sum()), &none, false);
        unreserved.extend(lent(agent.lendable));
        let full = Full {
            reserved_resources_full: reserved,
            unreserved_resources_full: unreserved,
            used_resources_full: used,
            offered_resources_full: offered,
        };
        Self { full: Some(full), ..self }
    }
}

fn full(resources: &Resources, reserved: &Parts, revocable: bool) -> Vec<MesosJson<v1::Resource>> {
    let style = Style { revocable, refined: true, allocated_to: None };
    let entries = resources_out(resources, reserved, style).into_iter();
    entries.map(|entry| MesosJson(both_forms(entry))).collect()
}

/// Adds the old format of reservations, where it can express them.
fn both_forms(mut entry: v1::Resource) -> v1::Resource {
    match &entry.reservations[..] {
        [] => entry.role = Some("*".to_owned()),
        [one] => {
            entry.role.clone_from(&one.role);
            if one.r#type() == v1::resource::reservation_info::Type::Dynamic {
                let old = v1::resource::ReservationInfo { r#type: None, role: None, ..one.clone() };
                entry.reservation = Some(old);
            }
        }
        _ => {}
    }
    entry
}

#[derive(Serialize)]
pub(super) struct Slaves<'a> {
    slaves: Vec<Slave<'a>>,
    recovered_slaves: [(); 0],
}

impl<'a> Slaves<'a> {
    /// All agents, or only `wanted`.
    pub(super) fn of(snapshot: &'a Snapshot, master: &Master, wanted: Option<AgentId>) -> Self {
        let agents = snapshot.agents.iter();
        let agents = agents.filter(|agent| wanted.is_none_or(|wanted| agent.id == wanted));
        let slaves = agents.map(|agent| Slave::of(agent, master).with_full(agent)).collect();
        Self { slaves, recovered_slaves: [] }
    }
}

/// Numbers of tasks by state, for an agent or a framework.
#[derive(Clone, Default)]
pub(super) struct TaskCounts(HashMap<&'static str, usize>);

impl TaskCounts {
    pub(super) fn add(&mut self, task: &TaskView) {
        *self.0.entry(task.wire_state().as_str_name()).or_default() += 1;
    }
}

impl Serialize for TaskCounts {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use v1::TaskState as State;
        let states = [
            State::TaskStaging,
            State::TaskStarting,
            State::TaskRunning,
            State::TaskKilling,
            State::TaskFinished,
            State::TaskKilled,
            State::TaskFailed,
            State::TaskLost,
            State::TaskError,
            State::TaskUnreachable,
        ];
        let named = states.iter().map(|state| state.as_str_name());
        serializer.collect_map(named.map(|name| (name, self.0.get(name).copied().unwrap_or(0))))
    }
}
