//! The node's CPU time over longer than a step: what owners used, and what the hypervisor gave to others.

use headroom_agent_core::{forecast::Average, guard::cores::Ticks};
use headroom_linux::parse::CpuTimes;
use headroom_types::time::Time;
use std::{collections::VecDeque, time::Duration};

/// Time constant of the average of what owners use.
const OWNERS_AVERAGE: Duration = Duration::from_secs(60);
/// And of that of stolen CPU time.
const STOLEN_AVERAGE: Duration = Duration::from_secs(30);
/// A node does not lend while the hypervisor gives this share of its CPU time to others, in thousandths.
/// Lent work would only take from what is left for owners.
const MOST_STOLEN_MILLI: u64 = 100;
/// What owners use now is the median of this many steps, so that one busy or idle step changes nothing.
const RECENT_STEPS: usize = 5;

#[derive(Debug, Default)]
pub(super) struct CpuWatch {
    owners: Average,
    /// What owners used in the last steps, in thousandths of a CPU.
    recent_milli: VecDeque<u64>,
    /// Thousandths of the CPUs that everything but lent tasks used of late.
    pub(super) owners_milli: Option<u64>,
    stolen: Average,
    stolen_milli: u64,
    before: Option<CpuTimes>,
    pub(super) last_step: Ticks,
}

impl CpuWatch {
    pub(super) fn note_owners(&mut self, now: Time, used_milli: u64) {
        self.owners_milli = self.owners.observe(now, used_milli, OWNERS_AVERAGE, Duration::ZERO);
        if self.recent_milli.len() == RECENT_STEPS {
            self.recent_milli.pop_front();
        }
        self.recent_milli.push_back(used_milli);
    }

    /// Thousandths of the CPUs that everything but lent tasks uses now.
    pub(super) fn owners_now_milli(&self) -> Option<u64> {
        let mut recent = Vec::from(self.recent_milli.clone());
        recent.sort_unstable();
        recent.get(recent.len() / 2).copied()
    }

    pub(super) fn note_stolen(&mut self, now: Time, times: Option<CpuTimes>) {
        let Some((times, before)) = times.and_then(|it| Some((it, self.before.replace(it)?)))
        else {
            return;
        };
        let stolen = times.steal_ticks.saturating_sub(before.steal_ticks);
        let more = |of: fn(&CpuTimes) -> u64| of(&times).saturating_sub(of(&before));
        let all = stolen
            .saturating_add(more(|it| it.busy_ticks))
            .saturating_add(more(|it| it.idle_ticks));
        self.last_step = Ticks { busy: more(|it| it.busy_ticks), stolen };
        let milli = stolen.saturating_mul(1_000) / all.max(1);
        let average = self.stolen.observe(now, milli, STOLEN_AVERAGE, STOLEN_AVERAGE);
        self.stolen_milli = average.unwrap_or_default();
    }

    /// Whether other machines get much of the CPU time.
    pub(super) fn is_robbed(&self) -> bool {
        self.stolen_milli >= MOST_STOLEN_MILLI
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_steps_after_a_burst_it_no_longer_counts_as_current() {
        let (mut watch, mut second) = (CpuWatch::default(), 0);
        assert_eq!(watch.owners_now_milli(), None);
        let mut after = |steps, used_milli| {
            for _ in 0..steps {
                second += 1;
                watch.note_owners(Time::from_millis(second * 1_000), used_milli);
            }
            watch.owners_now_milli()
        };
        assert_eq!(after(1, 50), Some(50));
        assert_eq!(after(40, 2_000), Some(2_000));
        assert_eq!(after(2, 50), Some(2_000), "a short pause");
        assert_eq!(after(1, 50), Some(50));
        assert!(watch.owners_milli > Some(1_500), "the minute's average still has the burst");
    }

    #[test]
    fn a_hypervisor_that_takes_much_is_noticed() {
        let robbed = |stolen: u64| {
            let mut watch = CpuWatch::default();
            for second in 0..120 {
                let (busy_ticks, steal_ticks) = (second * 5, second * stolen);
                let times = CpuTimes {
                    busy_ticks,
                    steal_ticks,
                    idle_ticks: second * 95,
                    ..CpuTimes::default()
                };
                watch.note_stolen(Time::from_millis(second * 1_000), Some(times));
            }
            watch.is_robbed()
        };
        assert!(robbed(20) && !robbed(2));
    }
}
