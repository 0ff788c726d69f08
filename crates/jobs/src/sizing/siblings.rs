//! What the first tasks of a lent array say about the next ones. The next leader learns it again.

use super::{LEAST_MEMORY_MIB, LEAST_STEP, for_peak};
use std::{collections::VecDeque, time::Duration};

/// Only so many of the last successes count, because the tasks of a sweep change with their index.
const MAX_RUNS: usize = 32;
/// One task says too little about the others.
const MIN_RUNS: usize = 2;
/// Tasks that hardly compute still load servers and disks, so at most ten share a CPU unless they ask for less.
pub(crate) const LEAST_LENT_CPUS: f64 = 0.1;

/// A task that has succeeded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Success {
    pub(crate) peak_mib: f64,
    /// Those that it has used or waited for, on average. `None`: its start hides that.
    pub(crate) cpus: Option<f64>,
    pub(crate) time_to_peak: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Siblings {
    runs: VecDeque<Success>,
    successes: usize,
    /// How many of the running tasks are past their start.
    running: usize,
    /// They change only in steps, because each change is a new request to the core.
    pub(crate) cpus: Option<f64>,
    pub(crate) memory_mib: Option<f64>,
}

impl Siblings {
    pub(crate) fn note_success(&mut self, success: Success) {
        if self.runs.len() == MAX_RUNS {
            self.runs.pop_front();
        }
        self.runs.push_back(success);
        self.successes += 1;
    }

    /// Updates the estimates. The mean packs a node best: its tasks even each other out, and one that needs more grows.
    pub(crate) fn note_running(&mut self, peaks_mib: &[f64]) {
        self.running = peaks_mib.len();
        let runs = self.runs.iter().filter(|_| self.has_successes());
        let cpus = runs.clone().map(|run| run.cpus).collect::<Option<Vec<_>>>();
        let cpus =
            cpus.and_then(|all| mean(all.into_iter())).map(|it| for_peak(it, LEAST_LENT_CPUS));
        let of_runs: Vec<_> = runs.map(|run| run.peak_mib).collect();
        let memory_mib =
            [&of_runs[..], peaks_mib].into_iter().filter_map(typical_mib).reduce(f64::max);
        self.cpus = step(self.cpus, cpus);
        self.memory_mib = step(self.memory_mib, memory_mib);
    }

    /// Tasks that still run may not have reached their peaks.
    pub(crate) fn has_successes(&self) -> bool {
        self.runs.len() >= MIN_RUNS
    }

    /// How many tasks have shown what they need.
    pub(crate) const fn known(&self) -> usize {
        self.successes + self.running
    }

    pub(crate) fn peak_mib(&self) -> Option<f64> {
        self.runs.iter().map(|run| run.peak_mib).reduce(f64::max)
    }

    /// When a task is past its peak, if the others tell.
    pub(crate) fn time_to_peak(&self) -> Option<Duration> {
        self.runs.iter().map(|run| run.time_to_peak).max().filter(|_| self.has_successes())
    }
}

/// Where a few large tasks raise the mean, that is margin enough for the others.
fn typical_mib(peaks_mib: &[f64]) -> Option<f64> {
    let mean_mib = mean(peaks_mib.iter().copied())?;
    let mut copy = peaks_mib.to_vec();
    let (_, median_mib, _) = copy.select_nth_unstable_by(peaks_mib.len() / 2, f64::total_cmp);
    Some(for_peak(median_mib.min(mean_mib), LEAST_MEMORY_MIB).max(mean_mib).ceil())
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (count, sum) = values.fold((0.0, 0.0), |(count, sum), value| (count + 1.0, sum + value));
    (count > 0.0).then(|| sum / count)
}

fn step(before: Option<f64>, now: Option<f64>) -> Option<f64> {
    let is_close =
        before.zip(now).is_some_and(|(before, now)| (now / before - 1.0).abs() < LEAST_STEP);
    if is_close { before } else { now }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_last_successes_and_rises_with_running_tasks() {
        let mut siblings = Siblings::default();
        let mut after = |count, peak_mib, running: &[f64]| {
            let success = Success { peak_mib, cpus: Some(0.2), time_to_peak: Duration::ZERO };
            (0..count).for_each(|_| siblings.note_success(success));
            siblings.note_running(running);
            (siblings.cpus, siblings.memory_mib)
        };
        assert_eq!(after(1, 100.0, &[]), (None, None));
        assert_eq!(after(1, 300.0, &[10.0]), (Some(0.23), Some(230.0)));
        assert_eq!(after(1, 205.0, &[]).1, Some(230.0));
        assert_eq!(after(0, 0.0, &[1_000.0]).1, Some(1_150.0));
        assert_eq!(after(MAX_RUNS, 20.0, &[]).1, Some(23.0));
    }
}
