//! Turns readings of growing counters into amounts by hour.

use headroom_proto::v1;
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

pub const HOUR_MS: u64 = 3_600_000;
/// Guard actions that are first read this soon after the report began happened before it.
const FIRST_READINGS_MS: u64 = 60_000;

/// Whom an amount counts for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// `user` and `principal` are those of the tasks' frameworks.
    Tasks { node: String, user: String, principal: String },
    /// `resource` is a number of `GuardResource`.
    Guard { node: String, resource: i32, owner: String },
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Totals {
    pub cpu_seconds: f64,
    pub preempted_tasks: u64,
    pub lost_cpu_seconds: f64,
    pub guard_actions: u64,
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.cpu_seconds += other.cpu_seconds;
        self.preempted_tasks = self.preempted_tasks.saturating_add(other.preempted_tasks);
        self.lost_cpu_seconds += other.lost_cpu_seconds;
        self.guard_actions = self.guard_actions.saturating_add(other.guard_actions);
    }
}

/// Whether a counter can still grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Running,
    Finished,
    Preempted,
}

/// The value of a counter at one time. Times are in milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The same for all readings of a counter, also after a restart.
    pub key: String,
    pub subject: Subject,
    /// CPU-seconds of a task, or actions of the guard.
    pub value: f64,
    /// When the counter was zero.
    pub started_ms: u64,
    pub at_ms: u64,
    pub phase: Phase,
}

impl Reading {
    pub fn task_key(handle: u64) -> String {
        format!("task {handle}")
    }

    /// Each start of an agent has counters of its own.
    pub fn of_guard(agent_id: &str, node: &str, guard: v1::Guard, at_ms: u64) -> Vec<Self> {
        let v1::Guard { counts, counts_since_ms, .. } = guard;
        let reading = |v1::GuardCount { resource, owner, count }| Self {
            key: format!("guard {agent_id} {counts_since_ms} {resource} {owner}"),
            subject: Subject::Guard { node: node.to_owned(), resource, owner },
            value: count as f64,
            started_ms: counts_since_ms,
            at_ms,
            phase: Phase::Running,
        };
        counts.into_iter().map(reading).collect()
    }
}

/// What has been counted of one counter.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counter {
    pub value: f64,
    pub at_ms: u64,
    pub is_finished: bool,
    pub was_preempted: bool,
}

/// The start of the hour that contains a time.
pub const fn hour_of(unix_ms: u64) -> u64 {
    unix_ms - unix_ms % HOUR_MS
}

/// The counter after a reading, and what that adds to which hours. Nothing counts before `since_ms`.
pub fn count(
    reading: &Reading,
    known: Option<Counter>,
    since_ms: u64,
) -> (Counter, Vec<(u64, Totals)>) {
    let before = known.unwrap_or(Counter { at_ms: reading.started_ms, ..Counter::default() });
    let at_ms = known.map_or(reading.at_ms, |known| known.at_ms.max(reading.at_ms));
    let value = reading.value.max(before.value);
    let (increase, none) = (value - before.value, Totals::default());
    let is_preempted = reading.phase == Phase::Preempted;
    let mut hours = Vec::new();
    let mut last = none;
    match reading.subject {
        Subject::Tasks { .. } => {
            let parts = shares(before.at_ms, at_ms, since_ms).into_iter();
            let used = |share| Totals { cpu_seconds: increase * share, ..none };
            hours.extend(parts.map(|(hour, share)| (hour, used(share))));
        }
        Subject::Guard { .. } => {
            let is_earlier = before.at_ms < since_ms && at_ms < since_ms + FIRST_READINGS_MS;
            last.guard_actions = if is_earlier { 0 } else { increase as u64 };
        }
    }
    if is_preempted && !before.was_preempted {
        (last.preempted_tasks, last.lost_cpu_seconds) = (1, value);
    }
    hours.extend((at_ms >= since_ms).then_some((hour_of(at_ms), last)));
    hours.retain(|(_, totals)| *totals != none);
    let is_finished = reading.phase != Phase::Running;
    let was_preempted = before.was_preempted || is_preempted;
    (Counter { value, at_ms, is_finished, was_preempted }, hours)
}

/// The share of a period that lies in each hour, from `since_ms` on.
fn shares(from_ms: u64, to_ms: u64, since_ms: u64) -> Vec<(u64, f64)> {
    let first_ms = from_ms.max(since_ms);
    if to_ms < since_ms {
        return Vec::new();
    }
    if to_ms <= from_ms {
        return vec![(hour_of(to_ms), 1.0)];
    }
    let share = |hour: u64| {
        let inside_ms = to_ms.min(hour + HOUR_MS) - first_ms.max(hour);
        (hour, inside_ms as f64 / (to_ms - from_ms) as f64)
    };
    (hour_of(first_ms)..to_ms).step_by(HOUR_MS as usize).map(share).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) fn task(handle: u64, value: f64, at_ms: u64, phase: Phase) -> Reading {
        let (node, user) = ("node7".to_owned(), "ann".to_owned());
        let subject = Subject::Tasks { node, user, principal: String::new() };
        Reading { key: Reading::task_key(handle), subject, value, started_ms: 0, at_ms, phase }
    }

    #[test]
    fn an_increase_is_spread_over_its_hours_and_cut_where_the_report_begins() {
        let reading = task(1, 400.0, 4 * HOUR_MS, Phase::Running);
        let (_, hours) = count(&reading, None, 3 * HOUR_MS / 2);
        let hours: Vec<_> = hours.iter().map(|(at, of)| (at / HOUR_MS, of.cpu_seconds)).collect();
        assert_eq!(hours, [(1, 50.0), (2, 100.0), (3, 100.0)]);
    }

    #[test]
    fn actions_of_the_guard_from_before_the_report_are_left_out() {
        let subject = Subject::Guard { node: "node7".into(), resource: 2, owner: "db".into() };
        let guard = |value, at_ms| Reading {
            subject: subject.clone(),
            ..task(0, value, HOUR_MS + at_ms, Phase::Running)
        };
        let (counter, hours) = count(&guard(30.0, 15_000), None, HOUR_MS);
        assert_eq!(hours, []);
        let (_, hours) = count(&guard(32.0, 30_000), Some(counter), HOUR_MS);
        assert_eq!(hours, [(HOUR_MS, Totals { guard_actions: 2, ..Totals::default() })]);
    }

    proptest! {
        #[test]
        fn late_and_repeated_readings_count_once(
            times in prop::collection::vec((1..=1_000_u64, any::<bool>()), 0..30),
        ) {
            let at = |minute: u64, phase| task(1, minute as f64, minute * 60_000, phase);
            let end = at(1_000, Phase::Preempted);
            let reading =
                |(minute, is_end)| if is_end { end.clone() } else { at(minute, Phase::Running) };
            let (mut known, mut sum) = (None, Totals::default());
            for reading in times.into_iter().map(reading).chain([end.clone()]) {
                let (counter, hours) = count(&reading, known, 0);
                known = Some(counter);
                hours.into_iter().for_each(|(_, totals)| sum += totals);
            }
            prop_assert!((sum.cpu_seconds - 1_000.0).abs() < 1e-6, "{sum:?}");
            prop_assert_eq!((sum.preempted_tasks, sum.lost_cpu_seconds), (1, 1_000.0));
        }
    }
}
