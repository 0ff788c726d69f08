//! Samples the cluster in each step, for the charts. It has the last hour of each node: what was reserved, used,
//! expected and lent.

use super::{
    bars,
    day::{self, Day},
    owners::wait_ms,
    series::{Mean, Series, curves},
    task_usage::{self, TaskUsages},
};
use headroom_allocator_core::{agents::Agent, machine::State};
use headroom_allocator_service::{
    config::Config,
    convert::millis,
    driver::Driver,
    state::{history::now_ms, state_file},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    resources::Amounts,
};
use std::{
    collections::{BTreeMap, VecDeque},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{MissedTickBehavior, interval};
use tracing::debug;

/// A restart loses these steps of the last day.
const STEPS_PER_SAVE: u32 = 60;
/// Points of an hour.
const POINTS: usize = 120;
/// The time that a point stands for: the mean of its steps.
const POINT: Duration = Duration::from_secs(3_600 / POINTS as u64);
/// Nodes with a history: at most. It takes 5 KB each.
const MAX_NODES: usize = 20_000;
/// With more tasks, their use and the waits of owners are not looked up: that would delay decisions.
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

impl Hours {
    /// Takes one step in. Nodes that are not among these are forgotten.
    fn add(&mut self, step: Vec<(AgentId, Values)>) {
        let mut before = std::mem::take(&mut self.nodes);
        for (agent, values) in step.into_iter().take(MAX_NODES) {
            let mut curves = before.remove(&agent).unwrap_or_default();
            curves.now.iter_mut().zip(values).for_each(|(mean, value)| mean.add(value));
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
            curves.points.push_back(now.map(|mean| mean.value().unwrap_or(f32::NAN)));
        }
    }

    fn of(&self, agent: AgentId) -> Series {
        let Some(Curves { points, now }) = self.nodes.get(&agent) else { return Series::default() };
        let points =
            points.iter().map(|point| point.map(|value| (!value.is_nan()).then_some(value)));
        let curves = curves(NAMES, points.chain([now.map(Mean::value)]));
        Series { until_ms: now_ms(), point_ms: millis(POINT), curves }
    }
}

#[derive(Debug, Default)]
struct Charts {
    hours: Hours,
    day: Day,
    tasks: TaskUsages,
}

#[derive(Clone, Debug)]
pub(super) struct Shared(Arc<Mutex<Charts>>);

impl Shared {
    pub(super) fn start(driver: Driver, config: &Config) -> Self {
        let file = config.state_dir.join(day::FILE);
        let charts =
            Charts { day: state_file::read(&file).unwrap_or_default(), ..Charts::default() };
        let shared = Self(Arc::new(Mutex::new(charts)));
        tokio::spawn(shared.clone().run(driver, config.step, file));
        shared
    }

    pub(super) fn hour(&self, agent: AgentId) -> Series {
        self.lock().hours.of(agent)
    }

    pub(super) fn day(&self) -> Series {
        self.lock().day.series(now_ms())
    }

    pub(super) fn task(&self, handle: TaskHandle) -> Option<Series> {
        self.lock().tasks.of(handle)
    }

    fn lock(&self) -> MutexGuard<'_, Charts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes each step in until the allocator ends.
    async fn run(self, driver: Driver, step: Duration, file: PathBuf) {
        let mut saves = interval(step * STEPS_PER_SAVE);
        let (mut steps, mut points) = (interval(step), interval(POINT));
        steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        points.reset();
        saves.reset();
        loop {
            tokio::select! {
                _ = points.tick() => self.lock().hours.turn(),
                _ = saves.tick() => {
                    let day = self.lock().day.clone();
                    state_file::write(&file, &day).await.unwrap_or_else(|problem| debug!("{problem}"));
                }
                _ = steps.tick() => if self.sample(&driver, step).await.is_none() {
                    return;
                },
            }
        }
    }

    async fn sample(&self, driver: &Driver, step: Duration) -> Option<()> {
        // A copy of all tables would cost more.
        let read = driver.peek(|machine, _| {
            let (state, is_small) =
                (machine.state(), machine.state().tasks.by_handle.len() <= MAX_TASKS);
            (
                values(state, is_small),
                if is_small { task_usage::samples(state) } else { Vec::new() },
            )
        });
        let (nodes, tasks) = read.await.ok()?;
        let sums = day::NAMES.map(|name| {
            let at = NAMES.iter().position(|own| *own == name)?;
            nodes.iter().filter_map(|(_, values)| values[at]).reduce(|a, b| a + b)
        });
        let mut charts = self.lock();
        charts.day.add(now_ms(), sums);
        charts.tasks.add(now_ms(), millis(step), tasks);
        charts.hours.add(nodes);
        Some(())
    }
}

fn values(state: &State, scans_tasks: bool) -> Vec<(AgentId, Values)> {
    let of = |agent: &Agent| {
        let wait = scans_tasks.then(|| longest_wait(state, agent)).flatten();
        let of_services = agent.report.owner_waits.as_ref().map(|waits| waits.longest_ms);
        (agent.id, values_of(agent, wait.into_iter().chain(of_services).reduce(f64::max)))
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
