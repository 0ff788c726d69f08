//! Where the time of a job's attempts went, from their records or from their nodes' last reports.

use super::{Job, Launch};
use crate::{attempt::Attempt, diagnosis::Times, spec::Kind};
use headroom_allocator_core::machine::State;
use headroom_types::{ids::TaskHandle, task_status::Reason, time_use::TimeUse};
use std::cmp::Reverse;

const MAX_SLOWEST: usize = 3;

/// Of the last attempts of a job's tasks.
#[derive(Clone, Debug)]
pub struct Statistics {
    pub count: usize,
    pub median_run_ms: u64,
    pub max_run_ms: u64,
    pub median_peak_memory_mib: Option<f64>,
    pub max_peak_memory_mib: Option<f64>,
    /// Of those that were measured in full, if there are some.
    pub sum: Times,
    /// The IDs of the slowest tasks, the slowest first.
    pub slowest: Vec<String>,
}

impl Job {
    /// How long a task has waited for the launch that comes after all its recorded attempts.
    pub(crate) fn queued_ms(
        &self,
        task_id: &str,
        started_ms: Option<u64>,
        fetching_ms: Option<u64>,
    ) -> Option<u64> {
        // A scheduled task waits for its time.
        if self.summary().kind == Kind::Cron {
            return None;
        }
        let last_exit_ms = self.attempts.last_of(task_id).map_or(0, |last| last.finished_ms);
        let since_ms = last_exit_ms.max(self.header.submitted_ms).max(self.header.resubmitted_ms);
        Some(started_ms?.saturating_sub(fetching_ms.unwrap_or(0)).saturating_sub(since_ms))
    }

    /// The run time of the task's attempts before `started_ms` that the cluster has stopped, unless it has checkpoints.
    fn lost_ms(&self, task_id: &str, started_ms: u64) -> u64 {
        let is_lost = |it: &&Attempt| {
            it.verdict.disturbance().is_some()
                && it.finished_ms <= started_ms
                && it.finished_ms >= self.header.resubmitted_ms
        };
        let may_lose = matches!(self.summary().kind, Kind::Task | Kind::Array | Kind::Gang)
            && !self.spec.has_checkpoints();
        let lost = self.attempts.of_task(task_id).take_while(|_| may_lose).filter(is_lost);
        lost.filter_map(|it| Some(it.finished_ms.saturating_sub(it.started_ms?))).sum()
    }

    fn times(&self, task_id: &str, started_ms: u64) -> Times {
        let kind = self.summary().kind;
        Times {
            lost_ms: self.lost_ms(task_id, started_ms),
            is_service: matches!(kind, Kind::Service | Kind::Compose),
            is_in_array: kind == Kind::Array || self.header.is_gang_array,
            is_in_gang: kind == Kind::Gang,
            ..Times::default()
        }
    }

    /// `None`: it has not run, or nothing was measured.
    #[must_use]
    pub fn times_of(&self, attempt: &Attempt) -> Option<Times> {
        let started_ms = attempt.started_ms?;
        let run_ms = attempt.finished_ms.saturating_sub(started_ms);
        let cpu_seconds = attempt.usage.cpu_seconds?;
        let ms = |seconds: f64| (seconds * 1e3) as u64;
        let of_totals =
            || TimeUse::of_totals(run_ms, ms(cpu_seconds), attempt.usage.cpu_wait_seconds.map(ms));
        Some(Times {
            queued_ms: attempt.queued_ms,
            fetching_ms: attempt.fetching_ms,
            run_ms,
            time_use: attempt.time_use.as_deref().copied().unwrap_or_else(of_totals),
            cpu_seconds,
            peak_memory_mib: attempt.usage.peak_memory_mib,
            lacked_memory: attempt.reason == Reason::MemoryLimit || attempt.usage.memory_kills > 0,
            requested_cpus: attempt.request.cpus(),
            is_lent: attempt.is_lent,
            ..self.times(&attempt.task_id, started_ms)
        })
    }

    /// `None`: its node has not reported on it.
    #[must_use]
    pub fn times_so_far(
        &self,
        state: &State,
        handle: TaskHandle,
        launch: &Launch,
    ) -> Option<Times> {
        let task = state.tasks.by_handle.get(&handle)?;
        let totals = state.agents.get(launch.agent)?.report.totals_of(handle)?;
        let position = launch.positions.first().filter(|_| self.has_spec());
        let request = position.map_or(task.request.amounts, |position| self.request(*position));
        Some(Times {
            queued_ms: self.queued_ms(&launch.task_id, launch.started_ms, launch.fetching_ms),
            fetching_ms: launch.fetching_ms,
            run_ms: totals.time_use.sum_ms(),
            time_use: totals.time_use,
            cpu_seconds: totals.cpu_seconds,
            peak_memory_mib: totals.peak_memory_mib,
            requested_cpus: request.cpus(),
            is_lent: task.revocable,
            is_running: true,
            ..self.times(&launch.task_id, launch.started_ms.unwrap_or(u64::MAX))
        })
    }

    /// `None`: fewer than two tasks have been measured.
    #[must_use]
    pub fn statistics(&self, state: &State) -> Option<Statistics> {
        let mut all: Vec<_> = self
            .task_views(0)
            .filter_map(|task| {
                let times = match task.launch {
                    Some((handle, launch)) => self.times_so_far(state, handle, launch),
                    None => self.times_of(self.attempts.last_of(&task.id)?),
                };
                Some((times?, task.id))
            })
            .collect();
        all.sort_by_key(|(times, _)| Reverse(times.run_ms));
        let [(longest, _), _, ..] = &all[..] else { return None };
        let mut peaks_mib: Vec<_> =
            all.iter().filter_map(|(times, _)| times.peak_memory_mib).collect();
        peaks_mib.sort_by(f64::total_cmp);
        let is_whole = |times: &Times| times.time_use.asleep_ms.is_some();
        let has_whole = all.iter().any(|(times, _)| is_whole(times));
        let counted = all.iter().map(|(times, _)| *times).filter(|it| is_whole(it) || !has_whole);
        Some(Statistics {
            count: all.len(),
            median_run_ms: all[all.len() / 2].0.run_ms,
            max_run_ms: longest.run_ms,
            median_peak_memory_mib: peaks_mib.get(peaks_mib.len() / 2).copied(),
            max_peak_memory_mib: peaks_mib.last().copied(),
            sum: counted.reduce(Times::plus)?,
            slowest: all.iter().take(MAX_SLOWEST).map(|(_, id)| id.clone()).collect(),
        })
    }
}
