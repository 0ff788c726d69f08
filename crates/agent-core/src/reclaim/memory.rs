//! Takes memory back in steps, from the mildest to the hardest.
//!
//! 1. The kernel drops file pages of lent tasks, as of all others. They count as available.
//! 2. Lent tasks are stopped. So they take no more, and most shortages end by themselves. What the kernel
//!    can free of their memory, or put into swap, is taken from them first.
//! 3. As many lent tasks are killed as the shortage needs, those first whose end costs the least.

use super::{Action, LentTask, Reclaimer, Signals};
use headroom_types::{ids::TaskHandle, time::Time};
use std::cmp::Reverse;

/// Further tasks are killed in the next round.
const MAX_KILLS_AT_ONCE: usize = 256;

impl Reclaimer {
    /// The second step.
    pub(super) fn stop_or_continue(
        &mut self,
        now: Time,
        signals: &Signals<'_>,
        actions: &mut Vec<Action>,
    ) {
        let Some(available) = signals.memory_available_milli else { return };
        let policy = self.policy;
        if available < policy.memory_thaw_milli {
            self.last_shortage = Some(now);
        }
        let is_calm = self.last_shortage.is_none_or(|at| now.since(at) >= policy.calm);
        let is_short = available < policy.memory_freeze_milli && !signals.lent.is_empty();
        match self.frozen_since {
            None if is_short => {
                self.frozen_since = Some(now);
                let missing = policy.memory_low_milli.saturating_sub(available);
                actions.extend([Action::Freeze(true), Action::FreeMemory(missing)]);
            }
            Some(_) if is_calm || signals.lent.is_empty() => {
                self.frozen_since = None;
                actions.push(Action::Freeze(false));
            }
            _ => {}
        }
    }

    /// Whether a lent task must end for its memory.
    pub(super) fn must_kill(&self, now: Time, signals: &Signals<'_>) -> bool {
        let short =
            signals.memory_available_milli.is_some_and(|at| at < self.policy.memory_kill_milli);
        // Stopped tasks hold memory and do nothing: then some of them make room for the others.
        let is_stuck = self.frozen_since.is_some_and(|since| {
            let since = self.last_kill.map_or(since, |kill| kill.max(since));
            now.since(since) >= self.policy.max_frozen
        });
        short || is_stuck
    }

    /// The task that loses the least work for the memory that it frees, of those whose memory ends the
    /// shortage; else the largest, and so on for the rest. One that was killed already comes last, and nobody
    /// while such a task may still end.
    pub(super) fn victims_for_memory(
        &mut self,
        now: Time,
        signals: &Signals<'_>,
    ) -> Vec<TaskHandle> {
        let lent = signals.lent;
        self.killed.retain(|killed, _| lent.iter().any(|task| task.handle == *killed));
        let killed = |task: &LentTask| self.killed.get(&task.handle).copied();
        let may_end = |at| now.since(at) < self.policy.kill_timeout;
        if lent.iter().filter_map(killed).any(may_end) {
            return Vec::new();
        }
        let available = signals.memory_available_milli.unwrap_or_default();
        let missing_milli = self.policy.memory_low_milli.saturating_sub(available);
        let mut missing_mib = signals.memory_total_mib * missing_milli / 1_000;
        let mut left: Vec<_> = lent.iter().collect();
        let mut victims = Vec::new();
        while victims.len() < MAX_KILLS_AT_ONCE {
            let cost = |task: &LentTask| match task.memory_mib >= missing_mib {
                true => (false, task.loss()),
                false => (true, u64::MAX - task.memory_mib),
            };
            let rank =
                |task: &LentTask| (killed(task), cost(task), Reverse((task.since, task.handle)));
            let Some(at) = (0..left.len()).min_by_key(|at| rank(left[*at])) else { break };
            let next = left.swap_remove(at);
            victims.push(next.handle);
            missing_mib = missing_mib.saturating_sub(next.memory_mib);
            // A task that has not been measured yet may be the one that holds the rest.
            if missing_mib == 0 || next.memory_mib == 0 {
                break;
            }
        }
        self.killed.extend(victims.iter().map(|victim| (*victim, now)));
        victims
    }
}

impl LentTask {
    /// The work that is lost for each MiB that its end frees, in microseconds of CPU time.
    fn loss(&self) -> u64 {
        let work_us = u64::try_from(self.work.as_micros()).unwrap_or(u64::MAX);
        work_us / self.memory_mib.max(1)
    }
}
