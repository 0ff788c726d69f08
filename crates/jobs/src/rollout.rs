//! Whether a change of a job has worked, or has to be undone.

use crate::job_state::{Over, Stage};
use std::{collections::BTreeMap, time::Duration};

/// A new task has to stay well for so long.
pub const PROVEN_AFTER: Duration = Duration::from_secs(5);

/// A task with a new description.
#[derive(Clone, Copy, Debug)]
pub struct Changed {
    pub at: usize,
    /// `None`: the earlier one still runs.
    pub stage: Option<Stage>,
    pub well_within: Duration,
    /// Its agent's verdict, which is sure to come and takes the place of that time. `None`: there will be none.
    pub is_unhealthy: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Open,
    Worked,
    /// This task has found no place in time.
    NoRoom(usize),
    /// This task has not got well in time.
    Unwell(usize),
    /// This task does not start again.
    Failed(usize),
}

/// Since when each changed task is at its stage.
#[derive(Debug, Default)]
pub struct Probation(BTreeMap<usize, (Stage, Duration)>);

impl Probation {
    pub fn judge(&mut self, now: Duration, changed: &[Changed]) -> Verdict {
        let mut verdict = Verdict::Worked;
        for task in changed {
            let stage = task.stage.unwrap_or(Stage::Unknown);
            let known = self.0.entry(task.at).or_insert((stage, now));
            if known.0 != stage {
                *known = (stage, now);
            }
            let lasts = now.saturating_sub(known.1);
            match stage {
                Stage::Due if lasts > task.well_within => return Verdict::NoRoom(task.at),
                Stage::Unwell if task.is_unhealthy.unwrap_or(lasts > task.well_within) => {
                    return Verdict::Unwell(task.at);
                }
                Stage::Over(Over::Failed) => return Verdict::Failed(task.at),
                Stage::Well if lasts >= PROVEN_AFTER => {}
                Stage::Over(Over::Succeeded | Over::Stopped) => {}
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
        let (mut probation, well_within) = (Probation::default(), Duration::from_secs(30));
        let judge = |(second, stage): &(u64, Option<Stage>)| {
            let changed = Changed { at: 0, stage: *stage, well_within, is_unhealthy: None };
            probation.judge(Duration::from_secs(*second), &[changed])
        };
        stages.iter().map(judge).collect()
    }

    #[test]
    fn an_agent_s_verdict_counts_whenever_it_comes() {
        let (mut probation, stage) = (Probation::default(), Some(Stage::Unwell));
        let verdicts = [(0, false), (900, false), (901, true)].map(|(second, is_unhealthy)| {
            let is_unhealthy = Some(is_unhealthy);
            let changed = Changed { at: 0, stage, well_within: Duration::ZERO, is_unhealthy };
            probation.judge(Duration::from_secs(second), &[changed])
        });
        assert_eq!(verdicts, [Verdict::Open, Verdict::Open, Verdict::Unwell(0)]);
    }

    #[test]
    fn only_the_task_s_own_time_counts() {
        let [pulls, unwell, well] = [Stage::Starting, Stage::Unwell, Stage::Well].map(Some);
        let slow = [(0, None), (99, pulls), (500, unwell), (530, unwell), (531, well), (535, well)];
        assert_eq!(verdicts(&slow), [Verdict::Open; 6]);
        assert_eq!(verdicts(&[(0, well), (5, well)])[1], Verdict::Worked);
        assert_eq!(verdicts(&[(0, unwell), (31, unwell)])[1], Verdict::Unwell(0));
        let due = Some(Stage::Due);
        assert_eq!(verdicts(&[(0, due), (31, due)])[1], Verdict::NoRoom(0));
    }
}
