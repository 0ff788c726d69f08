//! A summary of the past usage of a machine and its tasks. It takes a few kilobytes, however long
//! the past.
//!
//! For a machine it contains the maxima of the last 24 five-minute slots and of the half hours of
//! seven days. For a task it contains the half hours and the arrival time. There are no
//! percentiles, because no rule based on them was better than these maxima (docs/guides/evaluating-forecasts.md).

use super::{Step, maximum_ring::MaximumRing};
use headroom_types::{forecast::DayPeak, ids::TaskHandle};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, time::Duration};

/// Handle of the system: all processes on the node except tasks. No task has this handle, and it
/// sorts last.
pub(super) const SYSTEM: TaskHandle = TaskHandle::from_number(u64::MAX);

/// Half hours per day.
pub(super) const DAY_SLOTS: u64 = 48;
/// Seven days, and the current half hour.
const WEEK_SLOTS: usize = 7 * 48 + 1;
const RECENT_SLOTS: usize = 24;
/// Older usage is forgotten.
pub(super) const WEEK: Duration = Duration::from_secs(7 * 86_400);

/// Maxima of two hours, in five-minute slots.
pub(super) type Recent = MaximumRing<RECENT_SLOTS, 300>;
/// Maxima of seven days, in half hours.
pub(super) type HalfHours = MaximumRing<WEEK_SLOTS, 1_800>;

/// The summary of one task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct TaskDigest {
    pub(super) task: u64,
    /// Absent if it may have arrived long before the machine's first step: the system of a node, and
    /// the first tasks of a trace.
    pub(super) arrived_ns: Option<u64>,
    pub(super) used: f64,
    pub(super) limit: f64,
    half_hours: HalfHours,
}

impl TaskDigest {
    /// The highest usage expected of this task alone: its peak of the last week, or its limit while
    /// it is younger than `young`.
    #[must_use]
    pub(super) fn own_peak(&self, now_ns: u64, young: Duration) -> f64 {
        if self.young_for(now_ns, young).is_some() {
            return self.limit;
        }
        self.half_hours.largest().min(self.limit)
    }

    /// For how much longer it is younger than `young`.
    #[must_use]
    pub(super) fn young_for(&self, now_ns: u64, young: Duration) -> Option<Duration> {
        let age = Duration::from_nanos(now_ns.saturating_sub(self.arrived_ns?));
        (age < young).then(|| young - age)
    }
}

/// The summary of a machine and its tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Digest {
    pub(super) first_ns: Option<u64>,
    pub(super) newest_ns: u64,
    pub(super) recent: Recent,
    pub(super) half_hours: HalfHours,
    pub(super) tasks: Vec<TaskDigest>,
    /// When each half hour of the last day had its maximum, the oldest first.
    #[serde(default)]
    peaks_ns: VecDeque<u64>,
}

impl Digest {
    /// Records a step.
    pub(super) fn observe(&mut self, now_ns: u64, step: &Step<'_>) {
        let is_first = self.first_ns.is_none();
        self.first_ns.get_or_insert(now_ns);
        self.newest_ns = now_ns;
        self.align(now_ns, is_first, step);
        for (digest, present) in self.tasks.iter_mut().zip(step.present) {
            (digest.used, digest.limit) = (measured(present.used), measured(present.limit));
            digest.half_hours.push(now_ns, digest.used);
        }
        let used = self.tasks.iter().map(|digest| digest.used).sum();
        self.recent.push(now_ns, used);
        self.note_peak(now_ns, used);
        self.half_hours.push(now_ns, used);
    }

    fn note_peak(&mut self, now_ns: u64, used: f64) {
        let slot = HalfHours::slot(now_ns);
        if self.half_hours.at(slot).is_some_and(|peak| used <= peak) {
            return;
        }
        let earlier = slot.saturating_sub(DAY_SLOTS)..slot;
        self.peaks_ns.retain(|at_ns| earlier.contains(&HalfHours::slot(*at_ns)));
        self.peaks_ns.push_back(now_ns);
    }

    /// Forgets how much was used, but not for how long the machine and its tasks were measured.
    pub(super) fn forget_peaks(&mut self) {
        self.recent.zero();
        self.half_hours.zero();
        self.tasks.iter_mut().for_each(|task| task.half_hours.zero());
    }

    /// Removes tasks that have left and adds new ones.
    fn align(&mut self, now_ns: u64, is_first: bool, step: &Step<'_>) {
        let handles = step.present.iter().map(|task| task.task.number());
        if self.tasks.iter().map(|digest| digest.task).eq(handles) {
            return;
        }
        let is_node = step.present.last().is_some_and(|last| last.task == SYSTEM);
        let mut old = std::mem::take(&mut self.tasks).into_iter().peekable();
        for task in step.present {
            let handle = task.task.number();
            while old.next_if(|digest| digest.task < handle).is_some() {}
            let kept = old.next_if(|digest| digest.task == handle);
            let may_be_old = is_first && (!is_node || task.task == SYSTEM);
            self.tasks.push(kept.unwrap_or_else(|| TaskDigest {
                task: handle,
                arrived_ns: (!may_be_old).then_some(now_ns),
                used: 0.0,
                limit: task.limit,
                half_hours: HalfHours::default(),
            }));
        }
    }

    /// The highest joint usage of the last day, and the part of the task `system`.
    #[must_use]
    pub(super) fn day_peak(&self, system: u64) -> Option<DayPeak> {
        let day = self.half_hours.since(self.half_hours.newest().saturating_sub(DAY_SLOTS));
        let (slot, peak) = day.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
        let system = self.tasks.iter().find(|digest| digest.task == system);
        let system = system.and_then(|digest| digest.half_hours.at(slot)).unwrap_or(0.0);
        let until = |from_ns, to_ns: u64| Duration::from_nanos(to_ns.saturating_sub(from_ns));
        let noted_ns = self.peaks_ns.iter().find(|at_ns| HalfHours::slot(**at_ns) == slot);
        // Without the time of the peak, the start of its half hour counts.
        let earliest_ns = HalfHours::start_ns(slot).max(self.first_ns?);
        Some(DayPeak {
            peak,
            system,
            age: until(noted_ns.copied().unwrap_or(earliest_ns), self.newest_ns),
            fades_in: until(self.newest_ns, HalfHours::start_ns(slot + DAY_SLOTS + 1)),
        })
    }

    /// The measured time without gaps, at most a week.
    #[must_use]
    pub(super) fn history(&self) -> Duration {
        let Some(first_ns) = self.first_ns else { return Duration::ZERO };
        let slots = self.half_hours.since(0).count() as u64;
        let filled = Duration::from_secs(slots * 1_800);
        let age = Duration::from_nanos(self.newest_ns.saturating_sub(first_ns));
        // The first step counts as one second: it has no duration yet, but was measured.
        filled.min(age.max(Duration::from_secs(1))).min(WEEK)
    }
}

/// Replaces impossible measurements by zero, so that they do not distort the summary.
fn measured(amount: f64) -> f64 {
    if amount.is_finite() { amount.max(0.0) } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forecast::TaskSample;
    use headroom_types::{ids::TaskHandle, time::Time};

    #[test]
    fn a_digest_is_a_few_kilobytes() {
        let task = size_of::<TaskDigest>() + WEEK_SLOTS * size_of::<f32>();
        let machine = size_of::<Digest>() + (WEEK_SLOTS + RECENT_SLOTS) * size_of::<f32>();
        assert!(task < 1_600, "a task's digest has {task} bytes");
        assert!(machine < 2_048, "a machine's own digest has {machine} bytes");
    }

    #[test]
    fn a_peak_has_its_true_age() {
        let mut digest = Digest::default();
        let mut age_s = |minutes: std::ops::Range<u64>, used| {
            for minute in minutes {
                let now = Time::from_millis(minute * 60_000);
                let present = [TaskSample { task: SYSTEM, limit: 8.0, used }];
                digest.observe(now.as_nanos(), &Step { now, present: &present });
            }
            assert!(digest.peaks_ns.len() as u64 <= DAY_SLOTS + 1);
            digest.day_peak(SYSTEM.number()).unwrap().age.as_secs()
        };
        age_s(15..18, 1.0);
        assert_eq!(age_s(18..19, 5.0), 0);
        assert_eq!(age_s(19..21, 1.0), 120);
        age_s(21..600, 1.0);
        age_s(600..601, 4.0);
        assert_eq!(age_s(601..2_001, 1.0), 1_400 * 60, "the higher peak is older than a day");
    }

    #[test]
    fn a_young_task_counts_with_its_limit() {
        let young = Duration::from_secs(60);
        let second = |s: u64| s * 1_000_000_000;
        let mut digest = Digest::default();
        let mut observe = |s: u64, tasks: &[(u64, f64)]| {
            let one = |(task, used): &(u64, f64)| TaskSample {
                task: TaskHandle::from_number(*task),
                limit: 8.0,
                used: *used,
            };
            let present: Vec<_> = tasks.iter().map(one).collect();
            digest
                .observe(second(s), &Step { now: Time::from_nanos(second(s)), present: &present });
            digest.tasks.iter().map(|task| task.own_peak(second(s), young)).collect::<Vec<_>>()
        };
        assert_eq!(
            observe(100, &[(1, 2.0)]),
            [2.0],
            "a task that was there first may have arrived long before"
        );
        assert_eq!(observe(110, &[(1, 1.0), (2, 1.0)]), [2.0, 8.0]);
        assert_eq!(observe(170, &[(1, 1.0), (2, 3.0)]), [2.0, 3.0]);
        assert_eq!(observe(171, &[(2, 1.0)]), [3.0]);
        assert_eq!(
            observe(172, &[(1, 1.0), (2, 1.0)]),
            [8.0, 3.0],
            "a task that returns counts as new"
        );
    }
}
