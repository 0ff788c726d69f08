//! The course of a job: which of its tasks start now, which start again, and which have to end first because
//! their description has changed. Times count from the course's beginning.

mod task_state;

use crate::restart::End;
use std::time::Duration;
pub use task_state::{Milestone, Over, Task};
use task_state::{Phase, TaskProgress};

/// A new instance without a check has to run for so long before the next one is replaced: most wrong ones end at once.
const STEADY: Duration = Duration::from_secs(2);

/// How far a task is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Somebody has been asked what became of it.
    Unknown,
    /// It waits for a time, or for other tasks.
    Blocked,
    /// It needs a place.
    Due,
    /// It has one, and does not run yet.
    Starting,
    /// It runs, and its check has not succeeded.
    Unhealthy,
    Healthy,
    Ending,
    Over(Over),
}

impl Stage {
    #[must_use]
    pub const fn has_place(self) -> bool {
        matches!(self, Self::Starting | Self::Unhealthy | Self::Healthy | Self::Ending)
    }
}

/// News of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskEvent {
    /// It has a place, and may not run yet.
    Placed,
    /// `None`: its check has not said anything new.
    Runs {
        is_healthy: Option<bool>,
    },
    Ended(End),
}

/// All tasks of a job.
#[derive(Debug)]
pub struct JobProgress(Vec<TaskProgress>);

impl JobProgress {
    #[must_use]
    pub fn new(tasks: Vec<Task>) -> Self {
        Self(tasks.into_iter().map(TaskProgress::new).collect())
    }

    /// Puts a task in the place of one that is over, or else behind all others.
    pub fn insert(&mut self, at: usize, task: Task) {
        match self.0.get_mut(at) {
            Some(task_progress) => *task_progress = TaskProgress::new(task),
            None => self.0.push(TaskProgress::new(task)),
        }
    }

    /// What has to be stored of a task.
    #[must_use]
    pub fn task(&self, at: usize) -> Option<&Task> {
        self.0.get(at).map(|task_progress| &task_progress.task)
    }

    #[must_use]
    pub fn stage(&self, now: Duration, at: usize) -> Stage {
        let Some(task_progress) = self.0.get(at) else { return Stage::Unknown };
        match task_progress.phase {
            Phase::Unknown => Stage::Unknown,
            Phase::Over(over) => Stage::Over(over),
            Phase::Placed { is_ending: true, .. } => Stage::Ending,
            Phase::Placed { runs: false, .. } => Stage::Starting,
            Phase::Placed { .. } if task_progress.is_well() => Stage::Healthy,
            Phase::Placed { .. } => Stage::Unhealthy,
            _ if self.starts_from(at).is_some_and(|from| from <= now) => Stage::Due,
            Phase::Waiting { .. } | Phase::Scheduled { .. } => Stage::Blocked,
        }
    }

    /// Forgets where a task is, until an answer says it again.
    pub fn doubt(&mut self, at: usize) {
        if let Some(task_progress) =
            self.0.get_mut(at).filter(|task_progress| task_progress.task.over.is_none())
        {
            task_progress.phase = Phase::Unknown;
        }
    }

    /// Notes that a task is told to end. False: it has no place, or was told before.
    pub fn end(&mut self, at: usize) -> bool {
        match self.0.get_mut(at).map(|task_progress| &mut task_progress.phase) {
            Some(Phase::Placed { is_ending, .. }) => !std::mem::replace(is_ending, true),
            _ => false,
        }
    }

    /// Takes news of a task. An answer to a question is older than what happened since. Returns whether
    /// [`Self::task`] has changed.
    pub fn note(&mut self, now: Duration, at: usize, news: TaskEvent, is_answer: bool) -> bool {
        let Some(task_progress) = self.0.get_mut(at) else { return false };
        let since = match task_progress.phase {
            Phase::Unknown => None,
            Phase::Placed { since, .. } if !is_answer => since,
            _ => return false,
        };
        match news {
            TaskEvent::Ended(end) => {
                let ran = since.map_or(Duration::MAX, |since| now.saturating_sub(since));
                task_progress.end(now, end, ran)
            }
            TaskEvent::Placed => {
                task_progress.place(since, false, None);
                false
            }
            TaskEvent::Runs { is_healthy } => {
                task_progress.place(since, true, is_healthy);
                false
            }
        }
    }

    /// The task's agent judges its health, by a check that its description may not name. It is not healthy until
    /// [`TaskEvent::Runs`] says so.
    pub fn note_verdict(&mut self, at: usize, is_unhealthy: bool) {
        if let Some(task_progress) = self.0.get_mut(at) {
            task_progress.is_unhealthy = Some(is_unhealthy);
        }
    }

    /// `None`: its agent does not judge that.
    #[must_use]
    pub fn is_unhealthy(&self, at: usize) -> Option<bool> {
        self.0.get(at)?.is_unhealthy
    }

    /// The tasks that wait for a time of their schedule.
    #[must_use]
    pub fn scheduled(&self) -> Vec<usize> {
        let waits = |at: &usize| matches!(self.0[*at].phase, Phase::Scheduled { .. });
        (0..self.0.len()).filter(waits).collect()
    }

    /// Says when a scheduled task starts.
    pub fn schedule(&mut self, at: usize, from: Duration) {
        if let Some(task_progress) = self.0.get_mut(at)
            && let Phase::Scheduled { from: known } = &mut task_progress.phase
        {
            *known = Some(from);
        }
    }

    /// The tasks that need a place now.
    #[must_use]
    pub fn due(&self, now: Duration) -> Vec<usize> {
        let is_due = |at: &usize| self.starts_from(*at).is_some_and(|from| from <= now);
        (0..self.0.len()).filter(is_due).collect()
    }

    /// The tasks that start after a pause.
    #[must_use]
    pub fn pausing(&self, now: Duration) -> Vec<usize> {
        let is_pause = |at: usize| matches!(self.0[at].phase, Phase::Waiting { .. });
        let pauses = |at: &usize| is_pause(*at) && self.starts_from(*at) > Some(now);
        (0..self.0.len()).filter(pauses).collect()
    }

    /// When the next pause is over.
    #[must_use]
    pub fn next(&self, now: Duration) -> Option<Duration> {
        (0..self.0.len()).filter_map(|at| self.starts_from(at)).filter(|from| *from > now).min()
    }

    /// From when a task may start. `None`: it has a place, or waits for something else than time.
    #[must_use]
    pub fn starts_from(&self, at: usize) -> Option<Duration> {
        let task_progress = self.0.get(at)?;
        let from = match task_progress.phase {
            Phase::Waiting { from } => from,
            Phase::Scheduled { from } => from?,
            _ => return None,
        };
        self.may_start(task_progress).then_some(from)
    }

    fn may_start(&self, task_progress: &TaskProgress) -> bool {
        let is_in_vain = |other: &TaskProgress| {
            other.has_failed || other.is_unhealthy == Some(true) || other.task.over.is_some()
        };
        let is_waived = |of| {
            task_progress.task.optional.contains(of) && self.0.get(*of).is_some_and(is_in_vain)
        };
        task_progress
            .task
            .after
            .iter()
            .all(|(of, what)| self.has_reached(*of, *what) || is_waived(of))
    }

    fn has_reached(&self, at: usize, milestone: Milestone) -> bool {
        let Some(task_progress) = self.0.get(at) else { return true };
        match (milestone, task_progress.phase) {
            (_, Phase::Over(Over::Succeeded)) => true,
            (Milestone::Started, Phase::Over(_)) => true,
            (Milestone::Started, Phase::Placed { runs, .. }) => runs,
            (Milestone::Healthy, Phase::Placed { .. }) => task_progress.is_well(),
            _ => false,
        }
    }

    /// A task was launched.
    pub fn placed(&mut self, now: Duration, at: usize) {
        if let Some(task_progress) = self.0.get_mut(at) {
            task_progress.task.awaits_time = false;
            task_progress.place(Some(now), false, None);
        }
    }

    /// A task that has to end, because its description has changed. Of a service, one at a time, and the next
    /// one only when the new one is well.
    pub fn replace_next(&mut self, now: Duration) -> Option<usize> {
        let at = (0..self.0.len()).find(|at| self.may_replace(now, *at))?;
        self.end(at).then_some(at)
    }

    fn may_replace(&self, now: Duration, at: usize) -> bool {
        let task_progress = &self.0[at];
        let is_up = matches!(task_progress.phase, Phase::Placed { is_ending: false, .. });
        let is_same = |other: &&TaskProgress| other.task.service == task_progress.task.service;
        let are_well = || {
            let mut others = self.0.iter().filter(is_same);
            others.all(|other| match other.phase {
                Phase::Placed { since, .. } => {
                    let is_judged = other.has_check() || other.task.is_outdated;
                    other.is_well() && (is_judged || now >= since.unwrap_or_default() + STEADY)
                }
                Phase::Over(_) => true,
                Phase::Scheduled { .. } => true,
                Phase::Unknown | Phase::Waiting { .. } => false,
            })
        };
        // Its successor has to meet their successors.
        let is_replaced = |other: &TaskProgress| {
            other.task.is_outdated || matches!(other.phase, Phase::Placed { is_ending: true, .. })
        };
        let mut needed = task_progress.task.after.iter().filter_map(|(of, _)| self.0.get(*of));
        let mut is_its_turn =
            || are_well() && self.may_start(task_progress) && !needed.any(is_replaced);
        // One that is not well serves nobody. One that is would leave a gap while its successor waits for others.
        task_progress.task.is_outdated && is_up && (!task_progress.is_well() || is_its_turn())
    }

    /// Whether no task has a place.
    #[must_use]
    pub fn is_nowhere(&self) -> bool {
        !self.0.iter().any(|task_progress| {
            matches!(task_progress.phase, Phase::Placed { .. } | Phase::Unknown)
        })
    }

    /// Whether no task starts again.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.iter().all(|task_progress| matches!(task_progress.phase, Phase::Over(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restart::Rule;
    use proptest::prelude::*;

    const RUNS: TaskEvent = TaskEvent::Runs { is_healthy: None };
    const LOST: TaskEvent = TaskEvent::Ended(End::Displaced);

    fn service(after: &[(usize, Milestone)]) -> Task {
        let rule = Rule { always: true, retries: 0 };
        Task { rule, after: after.to_vec(), ..Task::default() }
    }

    /// A course whose tasks are known not to run.
    fn begun(now: Duration, tasks: Vec<Task>) -> JobProgress {
        let count = tasks.len();
        let mut progress = JobProgress::new(tasks);
        (0..count).for_each(|at| _ = progress.note(now, at, LOST, true));
        progress
    }

    #[test]
    fn tasks_start_after_what_they_need() {
        let now = Duration::ZERO;
        let database = Task { has_check: true, ..service(&[]) };
        let setup = Task { after: vec![(0, Milestone::Healthy)], ..Task::default() };
        let web = service(&[(0, Milestone::Started), (1, Milestone::Succeeded)]);
        let mut progress = begun(now, vec![database, setup, web]);
        assert_eq!(progress.due(now), [0]);
        progress.placed(now, 0);
        progress.note(now, 0, RUNS, false);
        assert!(progress.due(now).is_empty(), "its check has not succeeded yet");
        progress.note(now, 0, TaskEvent::Runs { is_healthy: Some(true) }, false);
        assert_eq!(progress.due(now), [1]);
        progress.placed(now, 1);
        assert!(
            progress.note(now, 1, TaskEvent::Ended(End::Succeeded), false),
            "its end is stored"
        );
        assert_eq!(progress.due(now), [2]);
        progress.placed(now, 2);
        assert!(!progress.is_over() && !progress.is_nowhere());
    }

    #[test]
    fn the_check_of_an_image_holds_dependents_back_unless_it_is_optional_and_fails() {
        let (now, after) = (Duration::ZERO, [(0, Milestone::Healthy)]);
        let optional = Task { optional: vec![0], ..service(&after) };
        let mut progress = begun(now, vec![service(&[]), service(&after), optional]);
        progress.placed(now, 0);
        progress.note_verdict(0, false);
        progress.note(now, 0, RUNS, false);
        assert!(progress.due(now).is_empty(), "it is starting");
        progress.note_verdict(0, true);
        assert_eq!(progress.due(now), [2]);
        progress.note_verdict(0, false);
        progress.note(now, 0, TaskEvent::Runs { is_healthy: Some(true) }, false);
        assert_eq!(progress.due(now), [1, 2]);
    }

    #[test]
    fn a_service_is_replaced_one_by_one() {
        let now = Duration::ZERO;
        let old = Task { is_outdated: true, has_check: true, ..service(&[]) };
        let mut progress = JobProgress::new(vec![old.clone(), old]);
        let well = TaskEvent::Runs { is_healthy: Some(true) };
        (0..2).for_each(|at| _ = progress.note(now, at, well, true));
        assert_eq!((progress.replace_next(now), progress.replace_next(now)), (Some(0), None));
        assert!(progress.note(now, 0, TaskEvent::Ended(End::Displaced), false));
        assert_eq!((progress.due(now), progress.replace_next(now)), (vec![0], None));
        progress.placed(now, 0);
        progress.note(now, 0, RUNS, false);
        assert_eq!(progress.replace_next(now), None, "the new one is not well yet");
        progress.note(now, 0, well, false);
        assert_eq!(progress.replace_next(now), Some(1));
    }

    #[test]
    fn a_scheduled_task_starts_at_its_times_and_again_where_its_node_is_lost() {
        let now = Duration::ZERO;
        let task = Task { is_scheduled: true, awaits_time: true, ..Task::default() };
        let mut progress = JobProgress::new(vec![task]);
        let minute = Duration::from_secs(60);
        assert_eq!((progress.scheduled(), progress.next(now)), (vec![0], None));
        progress.schedule(0, minute);
        assert_eq!((progress.next(now), progress.due(now)), (Some(minute), vec![]));
        assert!(progress.pausing(now).is_empty() && progress.is_nowhere());
        assert_eq!(progress.due(minute), [0]);
        progress.placed(minute, 0);
        progress.note(minute * 2, 0, LOST, false);
        assert_eq!((progress.due(minute * 2), progress.scheduled()), (vec![0], vec![]));
        progress.placed(minute * 2, 0);
        assert!(progress.note(minute * 3, 0, TaskEvent::Ended(End::Failed), false));
        assert_eq!(progress.scheduled(), [0]);
        assert!(!progress.is_over());
    }

    #[test]
    fn a_service_runs_on_until_its_successor_could_start() {
        let now = Duration::ZERO;
        let web = Task { is_outdated: true, service: 1, ..service(&[(0, Milestone::Succeeded)]) };
        let mut progress = JobProgress::new(vec![Task::default(), web]);
        progress.note(now, 0, RUNS, true);
        progress.note(now, 1, RUNS, true);
        assert_eq!(progress.replace_next(now), None, "the migration may still fail");
        progress.note(now, 0, TaskEvent::Ended(End::Succeeded), false);
        assert_eq!((progress.replace_next(now), progress.stage(now, 1)), (Some(1), Stage::Ending));
    }

    #[test]
    fn a_service_is_replaced_after_those_that_it_needs() {
        let now = Duration::ZERO;
        let web = Task { is_outdated: true, service: 1, ..service(&[(0, Milestone::Started)]) };
        let mut progress = JobProgress::new(vec![Task { is_outdated: true, ..service(&[]) }, web]);
        (0..2).for_each(|at| _ = progress.note(now, at, RUNS, true));
        assert_eq!((progress.replace_next(now), progress.replace_next(now)), (Some(0), None));
        progress.note(now, 0, LOST, false);
        progress.placed(now, 0);
        progress.note(now, 0, RUNS, false);
        assert_eq!(progress.replace_next(now), Some(1));
    }

    #[test]
    fn an_old_answer_changes_nothing() {
        let now = Duration::ZERO;
        let mut progress = begun(now, vec![service(&[])]);
        progress.placed(now, 0);
        assert!(!progress.note(now, 0, LOST, true) && progress.due(now).is_empty());
        progress.note(now, 0, LOST, false);
        assert!(progress.due(now).is_empty() && progress.next(now) > Some(now));
        assert!(progress.is_nowhere());
    }

    proptest! {
        /// Whatever happens, a task with a place never gets another one.
        #[test]
        fn no_task_runs_twice(events in proptest::collection::vec((0..3_usize, 0..6_usize), 1..200)) {
            let mut now = Duration::ZERO;
            let tasks = vec![service(&[]), service(&[(0, Milestone::Started)]), Task::default()];
            let mut progress = begun(now, tasks);
            let mut has_place = [false; 3];
            for (at, event) in events {
                now += Duration::from_secs(5);
                let ends = [End::Succeeded, End::Failed, End::Displaced, End::Stopped];
                match event {
                    0 => {
                        for at in progress.due(now) {
                            prop_assert!(!std::mem::replace(&mut has_place[at], true));
                            progress.placed(now, at);
                        }
                    }
                    1 if has_place[at] => _ = progress.note(now, at, RUNS, false),
                    event if event > 1 && has_place[at] => {
                        has_place[at] = false;
                        progress.note(now, at, TaskEvent::Ended(ends[event - 2]), false);
                    }
                    _ => {}
                }
                prop_assert_eq!(progress.is_nowhere(), !has_place.contains(&true));
            }
        }
    }
}
