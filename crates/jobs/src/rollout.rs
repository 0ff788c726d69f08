//! Whether a change of a job has worked, or has to be undone.

use crate::task::{Outcome, Stage};
use std::{collections::BTreeMap, time::Duration};

/// A new task has to stay well for so long.
pub(crate) const PROVEN_AFTER: Duration = Duration::from_secs(5);

/// A task with a new description.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Changed {
    pub(crate) at: usize,
    /// `None`: the earlier one still runs.
    pub(crate) stage: Option<Stage>,
    pub(crate) healthy_within: Duration,
    /// Its agent's verdict, which is sure to come and takes the place of that time. `None`: there will be none.
    pub(crate) is_unhealthy: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Open,
    Worked,
    /// This task has found no place in time.
    NoCapacity(usize),
    /// This task has not got well in time.
    Unhealthy(usize),
    /// This task does not start again.
    Failed(usize),
}

/// Since when each changed task is at its stage.
#[derive(Debug, Default)]
pub(crate) struct Rollout(BTreeMap<usize, (Stage, Duration)>);

impl Rollout {
    pub(crate) fn judge(&mut self, now: Duration, changed: &[Changed]) -> Verdict {
        let mut verdict = Verdict::Worked;
        for task in changed {
            let stage = task.stage.unwrap_or(Stage::Unknown);
            let known = self.0.entry(task.at).or_insert((stage, now));
            if known.0 != stage {
                *known = (stage, now);
            }
            let lasts = now.saturating_sub(known.1);
            match stage {
                Stage::Due if lasts > task.healthy_within => return Verdict::NoCapacity(task.at),
                Stage::Unhealthy if task.is_unhealthy.unwrap_or(lasts > task.healthy_within) => {
                    return Verdict::Unhealthy(task.at);
                }
                Stage::Finished(Outcome::Failed) => return Verdict::Failed(task.at),
                Stage::Healthy if lasts >= PROVEN_AFTER => {}
                Stage::Finished(_) => {}
                _ => verdict = Verdict::Open,
            }
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(stages: &[(u64, Option<Stage>)]) -> Vec<Verdict> {
        let (mut rollout, healthy_within) = (Rollout::default(), Duration::from_secs(30));
        let judge = |(second, stage): &(u64, Option<Stage>)| {
            let changed = Changed { at: 0, stage: *stage, healthy_within, is_unhealthy: None };
            rollout.judge(Duration::from_secs(*second), &[changed])
        };
        stages.iter().map(judge).collect()
    }

    #[test]
    fn an_agent_s_verdict_counts_whenever_it_comes() {
        let (mut rollout, stage) = (Rollout::default(), Some(Stage::Unhealthy));
        let verdicts = [(0, false), (900, false), (901, true)].map(|(second, is_unhealthy)| {
            let is_unhealthy = Some(is_unhealthy);
            let changed = Changed { at: 0, stage, healthy_within: Duration::ZERO, is_unhealthy };
            rollout.judge(Duration::from_secs(second), &[changed])
        });
        assert_eq!(verdicts, [Verdict::Open, Verdict::Open, Verdict::Unhealthy(0)]);
    }

    #[test]
    fn only_the_task_s_own_time_counts() {
        let [pulls, unhealthy, well] =
            [Stage::Starting, Stage::Unhealthy, Stage::Healthy].map(Some);
        let slow =
            [(0, None), (99, pulls), (500, unhealthy), (530, unhealthy), (531, well), (535, well)];
        assert_eq!(verdicts(&slow), [Verdict::Open; 6]);
        assert_eq!(verdicts(&[(0, well), (5, well)])[1], Verdict::Worked);
        assert_eq!(verdicts(&[(0, unhealthy), (31, unhealthy)])[1], Verdict::Unhealthy(0));
        let due = Some(Stage::Due);
        assert_eq!(verdicts(&[(0, due), (31, due)])[1], Verdict::NoCapacity(0));
    }
}
