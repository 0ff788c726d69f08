//! Time from an event to the offer it makes possible, inside the core: no sockets, no threads.

use crate::{
    cluster::{self, Cluster, SLOTS, Shape, finished, slot},
    error::BenchError,
    latency::{Latencies, Latency},
};
use headroom_allocator_core::{
    command::{Caller, Command, RequestedTask},
    machine::DEFAULT_REFUSAL,
};
use headroom_types::{ids::OfferId, resources::Amounts};
use serde::Serialize;
use std::time::Duration;

/// The sizes of Mesos' own allocator benchmark, and one with more frameworks.
pub const SHAPES: [Shape; 4] = [
    Shape { agents: 100, frameworks: 10 },
    Shape { agents: 1_000, frameworks: 100 },
    Shape { agents: 1_000, frameworks: 1_000 },
    Shape { agents: 10_000, frameworks: 1_000 },
];
/// Before the timing starts, a tenth of the samples is run for warming up.
const WARM_UP_PART: usize = 10;
/// Frameworks per framework that can use the freed resources, in [`Case::FreedBehindBacklog`].
/// Whole roles are chosen.
const EAGER_PART: usize = 10;

/// The event from which the time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Case {
    /// A task ends on a full cluster; every framework wants resources of its size.
    Freed,
    /// As [`Case::Freed`], but nine of ten frameworks want more than is free, and all of them are
    /// ahead of the others in the order.
    FreedBehindBacklog,
    /// A framework requests resources; the agents are filled at random.
    Requested,
    /// A framework declines an offer; every other framework wants the same resources.
    Declined,
    /// An agent registers; every framework accepts any resources.
    Joined,
}

pub const CASES: [Case; 5] =
    [Case::Freed, Case::FreedBehindBacklog, Case::Requested, Case::Declined, Case::Joined];

/// The result of one case at one size.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub case: Case,
    pub agents: usize,
    pub frameworks: usize,
    /// Time from passing the command to the core until the core returns the offer.
    #[serde(flatten)]
    pub latency: Latency,
}

/// Times all cases at all sizes; `quick` takes a tenth of the samples.
///
/// # Errors
/// The core's answer did not fit the workload.
pub fn measure(quick: bool) -> Result<Vec<Measured>, BenchError> {
    let mut all = Vec::new();
    for shape in SHAPES {
        let samples = if shape.agents >= 10_000 { 10_000 } else { 20_000 };
        let samples = if quick { samples / 10 } else { samples };
        for case in CASES {
            let latency = measure_case(case, shape, samples)?;
            let Shape { agents, frameworks } = shape;
            all.push(Measured { case, agents, frameworks, latency });
        }
    }
    Ok(all)
}

fn measure_case(case: Case, shape: Shape, samples: usize) -> Result<Latency, BenchError> {
    match case {
        Case::Joined => joined(shape, samples),
        Case::Requested => {
            let mut cluster =
                Cluster::occupied(shape, |cluster| cluster.below(SLOTS as usize + 1) as u64)?;
            collect(samples, || requested(&mut cluster))
        }
        Case::Freed | Case::FreedBehindBacklog | Case::Declined => {
            let mut cluster = Cluster::occupied(shape, |_| SLOTS)?;
            let callers = cluster.frameworks.clone();
            let eager = match case {
                Case::FreedBehindBacklog => callers.len().div_ceil(EAGER_PART),
                _ => callers.len(),
            };
            for (at, caller) in callers.into_iter().enumerate() {
                let wanted = if at < eager { slot() } else { too_large() };
                let command = cluster.one_more(caller, wanted);
                cluster.apply(command)?;
            }
            if case == Case::Declined {
                collect(samples, || declined(&mut cluster))
            } else {
                collect(samples, || freed(&mut cluster))
            }
        }
    }
}

/// Calls `once` to warm up, then times it.
fn collect(
    samples: usize,
    mut once: impl FnMut() -> Result<Duration, BenchError>,
) -> Result<Latency, BenchError> {
    for _ in 0..samples / WARM_UP_PART {
        once()?;
    }
    let mut latencies = Latencies::default();
    for _ in 0..samples {
        latencies.record(once()?);
    }
    Ok(latencies.summary())
}

fn too_large() -> Amounts {
    Amounts(slot().0.map(|amount| amount * 2))
}

/// Ends a task. The framework that is offered its resources launches a task there and requests
/// resources for the next.
fn freed(cluster: &mut Cluster) -> Result<Duration, BenchError> {
    let at = end_a_task(cluster)?;
    let (took, offer, to) = at.1;
    acknowledge(cluster, at.0)?;
    take(cluster, at.0, to, offer)?;
    Ok(took)
}

type Offered = (Duration, OfferId, Caller);

/// Ends a running task chosen at random. Returns its index, the time the core took, and the offer
/// of its resources.
fn end_a_task(cluster: &mut Cluster) -> Result<(usize, Offered), BenchError> {
    let at = cluster.below(cluster.running.len());
    let task = cluster.running[at].clone();
    let status = Box::new(finished(&task));
    let took = cluster.timed(Command::Status { agent: task.agent, task: task.handle, status })?;
    let (to, offer) = cluster.offered()?;
    let (offer, to) = (offer.offer, cluster.caller(to)?);
    Ok((at, (took, offer, to)))
}

fn acknowledge(cluster: &mut Cluster, at: usize) -> Result<(), BenchError> {
    let task = cluster.running[at].clone();
    cluster.apply(Command::Acknowledge { caller: task.owner, task: task.name, uuid: [7; 16] })
}

/// Framework `to` launches a task on the offer, in place of the task at index `at`, and requests
/// resources for the next.
fn take(cluster: &mut Cluster, at: usize, to: Caller, offer: OfferId) -> Result<(), BenchError> {
    let state = cluster.machine().state();
    let framework = state.frameworks.get(&to.framework);
    let name = framework.and_then(|framework| {
        let mut wanted = state.seats.wanted_by(framework);
        wanted.find_map(|wanted| wanted.all().map(|(name, _)| &**name).next()).map(str::to_owned)
    });
    let name = name.ok_or_else(|| BenchError::Core("an offer to one that wants nothing".into()))?;
    let launch =
        RequestedTask { name: name.clone(), request: slot().into(), ..RequestedTask::default() };
    cluster.apply(Command::Accept {
        caller: to,
        offers: vec![offer],
        actions: vec![launch].into(),
        refusal: DEFAULT_REFUSAL,
    })?;
    let handle = cluster.launched()?;
    let task = &mut cluster.running[at];
    (task.handle, task.owner, task.name) = (handle, to, name);
    let command = cluster.one_more(to, slot());
    cluster.apply(command)
}

/// Ends a task. The first framework that is offered its resources declines, the second accepts.
fn declined(cluster: &mut Cluster) -> Result<Duration, BenchError> {
    let (at, (_, offer, first)) = end_a_task(cluster)?;
    let took = cluster.timed(Command::Decline {
        caller: first,
        offers: vec![offer],
        refusal: DEFAULT_REFUSAL,
    })?;
    let (to, offer) = cluster.offered()?;
    let (offer, second) = (offer.offer, cluster.caller(to)?);
    acknowledge(cluster, at)?;
    take(cluster, at, second, offer)?;
    cluster.apply(Command::Revive(first, Vec::new()))?;
    Ok(took)
}

/// A framework requests resources for one task, is offered them, and gives up both the request and
/// the offer.
fn requested(cluster: &mut Cluster) -> Result<Duration, BenchError> {
    let caller = cluster.any_framework();
    let command = cluster.one_more(caller, slot());
    let took = cluster.timed(command)?;
    let offer = cluster.offered()?.1.offer;
    cluster.apply(Command::Want(caller, Vec::new()))?;
    cluster.apply(Command::Decline { caller, offers: vec![offer], refusal: Duration::ZERO })?;
    // A decline lasts for a step at least, and no step passes here.
    cluster.apply(Command::Revive(caller, Vec::new()))?;
    Ok(took)
}

/// Fills as many clusters as the number of samples needs; the first one only warms up.
fn joined(shape: Shape, samples: usize) -> Result<Latency, BenchError> {
    let mut latencies = Latencies::default();
    for round in 0..=samples.div_ceil(shape.agents) {
        let mut cluster = Cluster::without_agents(shape)?;
        for at in 0..shape.agents {
            let took = cluster.timed(Command::AgentHello(cluster::hello(at)))?;
            cluster.offered()?;
            if round > 0 {
                latencies.record(took);
            }
        }
    }
    Ok(latencies.summary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_ends_in_an_offer() {
        for case in CASES {
            let shape = Shape { agents: 20, frameworks: 20 };
            let latency = measure_case(case, shape, 60).unwrap();
            assert_eq!(latency.count, 60, "{case:?}");
            assert!(latency.max_us > 0.0, "{case:?}");
        }
    }

    #[test]
    fn a_framework_can_request_more_often_than_there_are_agents() {
        let latency = measure_case(Case::Requested, Shape { agents: 5, frameworks: 1 }, 30);
        assert_eq!(latency.unwrap().count, 30);
    }
}
