//! What each task has used since it started. The longer it runs, the more time a point stands for.

use super::series::{Mean, Series, curves};
use headroom_allocator_core::{machine::State, tasks::Task};
use headroom_types::{ids::TaskHandle, task_status::TaskState};
use std::collections::{BTreeMap, VecDeque};

/// A task with all of them takes 4 KB.
const MAX_POINTS: usize = 120;
/// Finished tasks whose curves are kept: the latest.
const MAX_FINISHED: usize = 1_000;
const NAMES: [&str; 4] = ["used_cpus", "used_memory_mib", "read_bytes_per_s", "write_bytes_per_s"];

pub(super) type Sample = (TaskHandle, [Option<f32>; NAMES.len()]);

pub(super) fn samples(state: &State) -> Vec<Sample> {
    let sample = |Task { handle, usage, agent, .. }: &Task| {
        let milli = |value: Option<u64>| value.map(|milli| milli as f64 / 1e3);
        let (cpus, memory) = (milli(usage.usage.cpus_milli), milli(usage.usage.memory_milli_mib));
        let is_fresh = state.agents.get(*agent).is_some_and(|agent| agent.connected);
        let values = [cpus, memory, usage.read_bytes_per_s, usage.write_bytes_per_s];
        (*handle, values.map(|value| value.filter(|_| is_fresh).map(|value| value as f32)))
    };
    let running = state.tasks.by_handle.values().filter(|task| task.state == TaskState::Running);
    running.map(|task| sample(task)).collect()
}

#[derive(Debug)]
struct Usage {
    since_ms: u64,
    until_ms: u64,
    point_ms: u64,
    points: Vec<[Mean; NAMES.len()]>,
}

impl Usage {
    fn add(&mut self, now_ms: u64, values: [Option<f32>; NAMES.len()]) {
        // Rounded, because a step may come a little early.
        let at = |usage: &Self| {
            (now_ms.saturating_sub(usage.since_ms) + usage.point_ms / 2) / usage.point_ms
        };
        while at(self) >= MAX_POINTS as u64 {
            let merge = |pair: &[[Mean; NAMES.len()]]| {
                std::array::from_fn(|curve| {
                    pair.iter().fold(Mean::default(), |all, it| all.with(it[curve]))
                })
            };
            (self.points, self.point_ms) =
                (self.points.chunks(2).map(merge).collect(), self.point_ms * 2);
        }
        let at = at(self) as usize;
        // A step that is late must not leave a gap.
        let at = if at == self.points.len() + 1 { at - 1 } else { at };
        self.points.resize(self.points.len().max(at + 1), Default::default());
        self.points[at].iter_mut().zip(values).for_each(|(mean, value)| mean.add(value));
        self.until_ms = now_ms;
    }
}

#[derive(Debug, Default)]
pub(super) struct TaskUsages {
    running: BTreeMap<TaskHandle, Usage>,
    finished: VecDeque<(TaskHandle, Usage)>,
}

impl TaskUsages {
    /// Tasks that are not among the samples have finished.
    pub(super) fn add(&mut self, now_ms: u64, step_ms: u64, samples: Vec<Sample>) {
        let mut before = std::mem::take(&mut self.running);
        for (handle, values) in samples {
            let new = Usage {
                since_ms: now_ms,
                until_ms: 0,
                point_ms: step_ms.max(1),
                points: Vec::new(),
            };
            let mut usage = before.remove(&handle).unwrap_or(new);
            usage.add(now_ms, values);
            self.running.insert(handle, usage);
        }
        self.finished.extend(before);
        self.finished.drain(..self.finished.len().saturating_sub(MAX_FINISHED));
    }

    pub(super) fn of(&self, handle: TaskHandle) -> Option<Series> {
        let finished =
            || self.finished.iter().rfind(|(of, _)| *of == handle).map(|(_, usage)| usage);
        let Usage { until_ms, point_ms, points, .. } =
            self.running.get(&handle).or_else(finished)?;
        let curves = curves(NAMES, points.iter().map(|point| point.map(Mean::value)));
        Some(Series { until_ms: *until_ms, point_ms: *point_ms, curves })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_keeps_its_beginning_in_a_bounded_series() {
        let (mut all, task) = (TaskUsages::default(), TaskHandle::from_number(1));
        for second in 0..10_000 {
            let cpus = if second < 5_000 { 1.0 } else { 3.0 };
            all.add(second * 1_000, 1_000, vec![(task, [Some(cpus), None, None, None])]);
        }
        all.add(10_000_000, 1_000, Vec::new());
        let series = all.of(task).unwrap();
        let cpus = &series.curves["used_cpus"];
        assert_eq!(
            (series.point_ms, cpus[0], cpus[cpus.len() - 1]),
            (128_000, Some(1.0), Some(3.0))
        );
        assert!(cpus.len() <= MAX_POINTS && cpus.iter().all(Option::is_some));
    }
}
