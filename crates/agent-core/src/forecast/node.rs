//! The forecast of one node: CPU and memory of all guaranteed tasks and the system together.
//!
//! Tasks seldom peak at the same time. Their joint peak is therefore smaller than the sum of their
//! own peaks, and it is all that an agent must keep free. The agent uses [`Headroom`] through this
//! module; the allocator decides how much to lend.

use super::{
    Headroom, HeadroomSettings, Predictor as _, Step, TaskSample, digest::SYSTEM, quality::quality,
    risk::risk_milli,
};
use headroom_types::{
    forecast::{DayPeak, Quality, Resource, Warmup},
    ids::TaskHandle,
    report::Usage,
    resources::Amounts,
    time::Time,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The usage of a guaranteed task in one step.
#[derive(Clone, Copy, Debug)]
pub struct NodeTask {
    pub task: TaskHandle,
    pub request: Amounts,
    pub usage: Usage,
}

/// The forecast of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ResourceForecast {
    #[serde(rename = "expert")]
    predictor: Headroom,
    /// Whether the system's usage was measured in the last step. Without it there is no forecast.
    known: bool,
    #[serde(skip)]
    present: SampleBuffer,
}

/// A buffer for the samples of a step. It is reused to avoid allocations, and empty between steps.
#[derive(Clone, Debug, Default)]
struct SampleBuffer(Vec<TaskSample>);

impl PartialEq for SampleBuffer {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl ResourceForecast {
    fn new(settings: &HeadroomSettings) -> Self {
        Self { predictor: Headroom::new(settings), known: false, present: SampleBuffer::default() }
    }

    /// `tasks`: handle, request and usage of each task.
    fn observe(
        &mut self,
        now: Time,
        tasks: impl Iterator<Item = (TaskHandle, u64, Option<u64>)>,
        (total, system): (u64, Option<u64>),
    ) {
        self.known = system.is_some();
        let Some(system) = system else { return };
        let present = &mut self.present.0;
        present.extend(tasks.filter_map(|(task, request, used)| {
            let used = used?;
            // A task may exceed its request for a while. The higher usage then counts as its limit.
            Some(TaskSample { task, limit: request.max(used) as f64, used: used as f64 })
        }));
        present.sort_unstable_by_key(|present| present.task);
        present.dedup_by_key(|present| present.task);
        let limit = total.max(system) as f64;
        present.push(TaskSample { task: SYSTEM, limit, used: system as f64 });
        self.predictor.observe(&Step { now, present });
        present.clear();
    }

    fn peak(&self, horizon: Duration) -> Option<u64> {
        self.known.then(|| self.predictor.peak(horizon).ceil() as u64)
    }

    fn own_peak(&self, task: TaskHandle) -> Option<u64> {
        let own = self.known.then(|| self.predictor.machine().own_peak(task)).flatten();
        own.map(|peak| peak.ceil() as u64)
    }

    /// `tasks`: handle and request of each task.
    fn warmup(&self, tasks: impl Iterator<Item = (TaskHandle, u64)>) -> Warmup {
        let machine = self.predictor.machine();
        let shortest = self.predictor.calibrations().all().first();
        let needed = shortest.map(|calibration| calibration.needed_history()).unwrap_or_default();
        let young = tasks.filter_map(|(task, request)| Some((request, machine.young_for(task)?)));
        let (young_requested, oldest_young) = young
            .reduce(|(sum, soonest), (request, left)| (sum + request, soonest.min(left)))
            .unwrap_or_default();
        Warmup { node: needed.saturating_sub(machine.history()), young_requested, oldest_young }
    }

    fn qualities(&self, resource: Resource) -> impl Iterator<Item = Quality> + '_ {
        let calibrations = self.predictor.calibrations().all().iter().enumerate();
        calibrations.map(move |(number, calibration)| {
            let known = self.predictor.machine().is_predictable(number);
            quality(resource, calibration, self.peak(calibration.horizon()), known)
        })
    }
}

/// The forecasts for CPU and memory. Their serialized form is the agent's checkpoint.
///
/// `now` should come from the wall clock, so that daily patterns are recognised after a restart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeForecast {
    cpus: ResourceForecast,
    memory: ResourceForecast,
}

impl NodeForecast {
    /// A forecast without data.
    #[must_use]
    pub fn new(cpus: &HeadroomSettings, memory: &HeadroomSettings) -> Self {
        Self { cpus: ResourceForecast::new(cpus), memory: ResourceForecast::new(memory) }
    }

    /// Changes the settings after loading a checkpoint.
    pub fn adapt(&mut self, cpus: &HeadroomSettings, memory: &HeadroomSettings) {
        self.cpus.predictor.adapt(cpus);
        self.memory.predictor.adapt(memory);
    }

    /// Records a step: the guaranteed tasks, and the system's usage of the node's `total`. Tasks
    /// without measurements are left out: the allocator counts them with their request.
    pub fn observe(&mut self, now: Time, tasks: &[NodeTask], system: Usage, total: Amounts) {
        let cpus = tasks.iter().map(|of| (of.task, of.request.cpus_milli(), of.usage.cpus_milli));
        self.cpus.observe(now, cpus, (total.cpus_milli(), system.cpus_milli));
        let memory = tasks
            .iter()
            .map(|of| (of.task, of.request.memory_milli_mib(), of.usage.memory_milli_mib));
        self.memory.observe(now, memory, (total.memory_milli_mib(), system.memory_milli_mib));
    }

    /// The joint peak of all measured tasks and the system, which the node must keep free. CPU can be
    /// reclaimed at once, so the shortest horizon is enough. Memory can only be reclaimed by
    /// killing tasks, so the longest predictable horizon applies.
    #[must_use]
    pub fn peak_to_keep_free(&self) -> Usage {
        let memory =
            self.memory.predictor.machine().longest_predictable_horizon().unwrap_or_default();
        Usage {
            cpus_milli: self.cpus.peak(Duration::ZERO),
            memory_milli_mib: self.memory.peak(memory),
        }
    }

    /// The highest usage expected of one task alone, or its request while it is young. The sum over
    /// all tasks exceeds their joint peak, because tasks seldom peak at the same time.
    #[must_use]
    pub fn own_peak(&self, task: TaskHandle) -> Usage {
        Usage { cpus_milli: self.cpus.own_peak(task), memory_milli_mib: self.memory.own_peak(task) }
    }

    /// The highest usage expected of the system alone.
    #[must_use]
    pub fn system_peak(&self) -> Usage {
        self.own_peak(SYSTEM)
    }

    /// The highest CPU usage of the last day, in thousandths of a CPU. Absent if the system is not
    /// measured.
    #[must_use]
    pub fn cpu_day_peak(&self) -> Option<DayPeak> {
        self.cpus.known.then(|| self.cpus.predictor.machine().day_peak(SYSTEM)).flatten()
    }

    /// The risk that owners need lent resources back, on a node of this size. Absent if the system is not measured.
    #[must_use]
    pub fn risk_milli(&self, total: Amounts) -> Option<u16> {
        let [cpus, memory] =
            [&self.cpus, &self.memory].map(|it| it.predictor.machine().half_hours());
        self.cpus
            .known
            .then(|| risk_milli([(cpus, total.cpus_milli()), (memory, total.memory_milli_mib())]))
    }

    /// What has no forecast yet, of CPUs and of memory. `tasks` are those of the last step.
    #[must_use]
    pub fn warmups(&self, tasks: &[NodeTask]) -> [Warmup; 2] {
        [
            self.cpus.warmup(tasks.iter().map(|of| (of.task, of.request.cpus_milli()))),
            self.memory.warmup(tasks.iter().map(|of| (of.task, of.request.memory_milli_mib()))),
        ]
    }

    /// Forecasts CPU usage from the next step on as if there had been no peak.
    pub fn forget_cpu_peaks(&mut self) {
        self.cpus.predictor.forget_peaks();
    }

    /// Accuracy of recent forecasts, by resource and horizon.
    pub fn qualities(&self) -> impl Iterator<Item = Quality> + '_ {
        self.cpus.qualities(Resource::Cpus).chain(self.memory.qualities(Resource::Memory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_secs(600);
    const LONG: Duration = Duration::from_secs(86_400);
    const TOTAL: Amounts = Amounts::of(16_000, 64_000_000);

    impl NodeForecast {
        fn peak(&self, horizon: Duration) -> Usage {
            Usage {
                cpus_milli: self.cpus.peak(horizon),
                memory_milli_mib: self.memory.peak(horizon),
            }
        }
    }

    fn task(number: u64, cpus_milli: Option<u64>) -> NodeTask {
        NodeTask {
            task: TaskHandle::from_number(number),
            request: Amounts::of(4_000, 1_000_000),
            usage: Usage { cpus_milli, memory_milli_mib: Some(1) },
        }
    }

    fn minutes(number: u64) -> Time {
        Time::from_millis(number * 60_000)
    }

    #[test]
    fn the_joint_peak_is_below_the_sum_and_excludes_unmeasured_tasks() {
        let settings = HeadroomSettings { horizons: vec![SHORT], ..HeadroomSettings::default() };
        let mut node = NodeForecast::new(&settings, &settings);
        let system = Usage { cpus_milli: Some(300), memory_milli_mib: None };
        for minute in 0..3_000_u64 {
            // Two tasks that take turns.
            let (one, two) = if minute % 2 == 0 { (2_000, 200) } else { (200, 2_000) };
            let tasks = [task(2, Some(two)), task(1, Some(one))];
            node.observe(minutes(minute), &tasks, system, TOTAL);
        }
        let peak = node.peak(SHORT);
        assert!((2_500..4_000).contains(&peak.cpus_milli.unwrap()), "{peak:?}");
        assert_eq!(peak.memory_milli_mib, None, "the system's memory was not measured");
        let tasks = [task(1, Some(2_000)), task(2, Some(200)), task(3, None)];
        node.observe(minutes(3_000), &tasks, system, TOTAL);
        assert!(node.peak(SHORT).cpus_milli < Some(4_000), "the third is the caller's to count");
        let own = |number| node.own_peak(TaskHandle::from_number(number)).cpus_milli;
        assert_eq!((own(1), own(2), own(3)), (Some(2_000), Some(2_000), None));
        assert_eq!(node.system_peak(), Usage { cpus_milli: Some(300), memory_milli_mib: None });
        let [cpus, memory] = [0, 1].map(|at| node.qualities().nth(at).unwrap());
        assert_eq!((cpus.resource, cpus.horizon, cpus.target), (Resource::Cpus, SHORT, 0.01));
        assert!(
            cpus.accuracy.unwrap().savings > 0.5 && memory.accuracy.is_none(),
            "{cpus:?} {memory:?}"
        );
    }

    #[test]
    fn a_new_node_keeps_everything_free() {
        let settings =
            HeadroomSettings { horizons: vec![LONG, SHORT], ..HeadroomSettings::default() };
        let mut node = NodeForecast::new(&settings, &settings);
        let system = Usage { cpus_milli: Some(300), memory_milli_mib: Some(1_000) };
        let observe = |node: &mut NodeForecast, minute| {
            node.observe(minutes(minute), &[task(1, Some(100))], system, TOTAL);
        };
        observe(&mut node, 0);
        assert_eq!(node.peak_to_keep_free().or(Amounts::ZERO), Amounts::of(20_000, 65_000_000));
        let first = node.own_peak(TaskHandle::from_number(1)).or(Amounts::ZERO);
        assert_eq!(first, Amounts::of(4_000, 1_000_000), "its first task is as young as the node");
        assert_eq!(node.system_peak(), system, "the system is older");
        let reasons = |node: &NodeForecast| -> Vec<String> {
            node.qualities().map(|quality| quality.reason).collect()
        };
        let is_too_new = |reason: &String| reason.starts_with("full requests count until");
        assert!(reasons(&node).iter().all(is_too_new), "{node:?}");
        (1..5).for_each(|minute| observe(&mut node, minute));
        let short = node.peak_to_keep_free();
        assert_eq!(short, node.peak(SHORT));
        assert!(short.memory_milli_mib < Some(10_000_000), "{short:?}");
        assert_eq!(reasons(&node)[0], "no forecast for 600 s ahead has come due yet");
        (5..481).for_each(|minute| observe(&mut node, minute));
        assert_eq!(node.peak_to_keep_free().memory_milli_mib, node.peak(LONG).memory_milli_mib);
        assert_eq!(node.peak_to_keep_free().cpus_milli, node.peak(SHORT).cpus_milli);
    }

    #[test]
    fn the_warmup_ends_when_the_forecast_falls() {
        let settings = HeadroomSettings { horizons: vec![SHORT], young: SHORT, target: 0.01 };
        let mut node = NodeForecast::new(&settings, &settings);
        let system = Usage { cpus_milli: Some(300), memory_milli_mib: Some(1_000) };
        let tasks = [task(1, Some(100))];
        assert_eq!(node.warmups(&tasks)[0].oldest_young, SHORT, "it is not measured yet");
        for minute in 1..15 {
            node.observe(minutes(minute), &tasks, system, TOTAL);
            let ([warmup, _], kept) = (node.warmups(&tasks), node.peak(SHORT).cpus_milli.unwrap());
            assert_eq!(warmup.oldest_young.as_secs(), 660_u64.saturating_sub(minute * 60));
            assert_eq!(!warmup.node.is_zero(), kept >= 16_000, "{minute}: {warmup:?}");
            assert_eq!(warmup.young_requested == 4_000, kept >= 4_000, "{minute}: {warmup:?}");
        }
    }

    #[test]
    fn a_forgotten_peak_keeps_nothing_free() {
        let settings = HeadroomSettings { horizons: vec![SHORT], young: SHORT, target: 0.01 };
        let mut node = NodeForecast::new(&settings, &settings);
        let observe = |node: &mut NodeForecast, minute| {
            let used = if minute == 60 { 4_000 } else { 100 };
            let system = Usage { cpus_milli: Some(used), memory_milli_mib: Some(used) };
            node.observe(minutes(minute), &[task(1, Some(used))], system, TOTAL);
            node.peak_to_keep_free().or(Amounts::ZERO)
        };
        let before = (1..90).map(|minute| observe(&mut node, minute)).last().unwrap();
        assert!(before.cpus_milli() >= 8_000, "{before}");
        node.forget_cpu_peaks();
        for minute in 90..120 {
            let after = observe(&mut node, minute);
            assert!(after.cpus_milli() < 300 && after.memory_milli_mib() >= 4_000, "{after}");
        }
    }

    #[test]
    fn new_settings_keep_the_observed_usage() {
        let settings = HeadroomSettings::default();
        let mut node = NodeForecast::new(&settings, &settings);
        let system = Usage { cpus_milli: Some(300), memory_milli_mib: Some(1_000) };
        for minute in 0..3_000 {
            node.observe(minutes(minute), &[task(1, Some(100))], system, TOTAL);
        }
        let mut same = node.clone();
        let aim = HeadroomSettings { target: 0.2, ..settings.clone() };
        same.adapt(&aim, &settings);
        let learned = |node: &NodeForecast| node.qualities().next().unwrap();
        assert_eq!(learned(&same), Quality { target: 0.2, ..learned(&node) });
        same.adapt(&HeadroomSettings { horizons: vec![SHORT * 2], ..settings.clone() }, &settings);
        assert!(learned(&same).accuracy.is_none());
        same.observe(minutes(3_000), &[task(1, Some(100))], system, TOTAL);
        assert!(same.peak(SHORT).cpus_milli < Some(2_000), "the observed usage is kept");
    }
}
