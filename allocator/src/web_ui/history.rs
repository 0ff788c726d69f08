//! The last hour of each node: what was reserved, used, expected and lent.

use super::{bars, owners::wait_ms};
use crate::{driver::Driver, history::now_ms};
use headroom_allocator_core::{agents::Agent, ids::AgentId, machine::State, resources::Amounts};
use serde::Serialize;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{MissedTickBehavior, interval};

/// Points of an hour.
const POINTS: usize = 120;
/// The time that a point stands for: the mean of its steps.
const POINT: Duration = Duration::from_secs(3_600 / POINTS as u64);
/// Nodes with a history: at most. It takes 5 KB each.
const MAX_NODES: usize = 20_000;
/// With more tasks, the waits of owners are not looked up: that would delay decisions.
const MAX_TASKS: usize = 5_000;

/// The curves of a node.
const CURVES: usize = 9;
const NAMES: [&str; CURVES] = [
    "reserved_cpus",
    "used_cpus",
    "forecast_cpus",
    "lent_cpus",
    "reserved_memory_mib",
    "used_memory_mib",
    "forecast_memory_mib",
    "lent_memory_mib",
    "wait_ms",
];

/// One value for each curve; absent ones were not measured.
type Values = [Option<f32>; CURVES];

/// The mean of some values.
#[derive(Clone, Copy, Debug, Default)]
struct Mean {
    sum: f32,
    count: u16,
}

#[derive(Clone, Debug, Default)]
struct Curves {
    /// NaN where nothing was measured.
    points: VecDeque<[f32; CURVES]>,
    /// The point that is still being measured.
    now: [Mean; CURVES],
}

/// The hours of all nodes.
#[derive(Debug, Default)]
pub(super) struct Hours {
    nodes: BTreeMap<AgentId, Curves>,
}

/// The hour of one node, oldest first, for the web UI.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Hour {
    /// When the last point ends: milliseconds since 1970.
    until_ms: u64,
    point_ms: u64,
    curves: BTreeMap<&'static str, Vec<Option<f32>>>,
}

impl Hours {
    /// Takes one step in. Nodes that are not among these are forgotten.
    fn add(&mut self, step: Vec<(AgentId, Values)>) {
        let mut before = std::mem::take(&mut self.nodes);
        for (agent, values) in step.into_iter().take(MAX_NODES) {
            let mut curves = before.remove(&agent).unwrap_or_default();
            for (mean, value) in curves.now.iter_mut().zip(values) {
                if let Some(value) = value {
                    mean.sum += value;
                    mean.count = mean.count.saturating_add(1);
                }
            }
            self.nodes.insert(agent, curves);
        }
    }

    /// Begins the next point.
    fn turn(&mut self) {
        for curves in self.nodes.values_mut() {
            if curves.points.len() == POINTS {
                curves.points.pop_front();
            }
            let now = std::mem::take(&mut curves.now);
            curves.points.push_back(now.map(Mean::value));
        }
    }

    fn of(&self, agent: AgentId) -> Hour {
        let Some(curves) = self.nodes.get(&agent) else { return Hour::default() };
        let now = curves.now.map(Mean::value);
        let curve = |at: usize| {
            let all = curves.points.iter().chain([&now]).map(|point| point[at]);
            all.map(|value| (!value.is_nan()).then_some(value)).collect()
        };
        let curves = NAMES.iter().enumerate().map(|(at, name)| (*name, curve(at))).collect();
        Hour { until_ms: now_ms(), point_ms: crate::convert::millis(POINT), curves }
    }
}

impl Mean {
    fn value(self) -> f32 {
        if self.count == 0 { f32::NAN } else { self.sum / f32::from(self.count) }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Shared(Arc<Mutex<Hours>>);

impl Shared {
    pub(super) fn hour(&self, agent: AgentId) -> Hour {
        self.lock().of(agent)
    }

    fn lock(&self) -> MutexGuard<'_, Hours> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes each step in until the allocator ends.
pub(super) async fn run(driver: Driver, hours: Shared, step: Duration) {
    let (mut steps, mut points) = (interval(step), interval(POINT));
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    points.tick().await;
    loop {
        tokio::select! {
            _ = points.tick() => hours.lock().turn(),
            _ = steps.tick() => {
                // A copy of all tables would cost more.
                match driver.peek(|machine, _| values(machine.state())).await {
                    Ok(values) => hours.lock().add(values),
                    Err(_) => return,
                }
            }
        }
    }
}

fn values(state: &State) -> Vec<(AgentId, Values)> {
    let scans_tasks = state.tasks.by_handle.len() <= MAX_TASKS;
    let of = |agent: &Agent| {
        let wait = scans_tasks.then(|| longest_wait(state, agent)).flatten();
        (agent.id, values_of(agent, wait))
    };
    state.agents.iter().take(MAX_NODES).map(of).collect()
}

fn values_of(agent: &Agent, wait_ms: Option<f64>) -> Values {
    if !agent.connected {
        return Values::default();
    }
    let (reserved, usage) = (bars::reserved(agent), agent.usage());
    let milli = |value: Option<u64>| value.map(|milli| milli as f32 / 1e3);
    [
        Some(reserved.cpus() as f32),
        milli(usage.cpus_milli),
        milli(agent.forecast.map(Amounts::cpus_milli)),
        Some(agent.lent.cpus() as f32),
        Some(reserved.memory_mib() as f32),
        milli(usage.memory_milli_mib),
        milli(agent.forecast.map(Amounts::memory_milli_mib)),
        Some(agent.lent.memory_mib() as f32),
        wait_ms.map(|wait| wait as f32),
    ]
}

/// Of its guaranteed tasks.
fn longest_wait(state: &State, agent: &Agent) -> Option<f64> {
    let tasks = agent.tasks.iter().filter_map(|handle| state.tasks.by_handle.get(handle));
    tasks.filter(|task| !task.revocable).filter_map(|task| wait_ms(&task.usage)).reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_has_gaps_and_a_bound_and_forgets_nodes() {
        let (one, other) = (AgentId::from_number(1), AgentId::from_number(2));
        let measured = |value| [Some(value); CURVES];
        let mut hours = Hours::default();
        hours.add(vec![(one, measured(1.0)), (other, Values::default())]);
        hours.add(vec![(one, measured(3.0)), (other, Values::default())]);
        assert_eq!(hours.of(one).curves["used_cpus"], [Some(2.0)], "the mean so far");
        for _ in 0..POINTS + 5 {
            hours.turn();
        }
        hours.add(vec![(one, measured(4.0))]);
        let curve = &hours.of(one).curves["wait_ms"];
        assert_eq!((curve.len(), curve[0], curve[POINTS]), (POINTS + 1, None, Some(4.0)));
        assert!(hours.of(other).curves.is_empty());
    }
}
