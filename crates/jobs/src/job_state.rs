//! The course of a job: which of its tasks start now, which start again, and which have to end first because
//! their description has changed. Times count from the course's beginning.

mod task_state;

use crate::restart::End;
use std::time::Duration;
pub use task_state::{Milestone, Over, Task};
use task_state::{Phase, Track};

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
    Unwell,
    Well,
    Ending,
    Over(Over),
}

impl Stage {
    #[must_use]
    pub const fn has_place(self) -> bool {
        matches!(self, Self::Starting | Self::Unwell | Self::Well | Self::Ending)
    }
}

/// News of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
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
pub struct Course(Vec<Track>);

impl Course {
    #[must_use]
    pub fn new(tasks: Vec<Task>) -> Self {
        Self(tasks.into_iter().map(Track::new).collect())
    }

    /// Puts a task in the place of one that is over, or else behind all others.
    pub fn insert(&mut self, at: usize, task: Task) {
        match self.0.get_mut(at) {
            Some(track) => *track = Track::new(task),
            None => self.0.push(Track::new(task)),
        }
    }

    /// What has to be stored of a task.
    #[must_use]
    pub fn task(&self, at: usize) -> Option<&Task> {
        self.0.get(at).map(|track| &track.task)
    }

    #[must_use]
    pub fn stage(&self, now: Duration, at: usize) -> Stage {
        let Some(track) = self.0.get(at) else { return Stage::Unknown };
        match track.phase {
            Phase::Unknown => Stage::Unknown,
            Phase::Over(over) => Stage::Over(over),
            Phase::Placed { is_ending: true, .. } => Stage::Ending,
            Phase::Placed { runs: false, .. } => Stage::Starting,
            Phase::Placed { .. } if track.is_well() => Stage::Well,
            Phase::Placed { .. } => Stage::Unwell,
            _ if self.starts_from(at).is_some_and(|from| from <= now) => Stage::Due,
            Phase::Waiting { .. } | Phase::Scheduled { .. } => Stage::Blocked,
        }
    }

    /// Forgets where a task is, until an answer says it again.
    pub fn doubt(&mut self, at: usize) {
        if let Some(track) = self.0.get_mut(at).filter(|track| track.task.over.is_none()) {
            track.phase = Phase::Unknown;
        }
    }

    /// Notes that a task is told to end. False: it has no place, or was told before.
    pub fn end(&mut self, at: usize) -> bool {
        match self.0.get_mut(at).map(|track| &mut track.phase) {
            Some(Phase::Placed { is_ending, .. }) => !std::mem::replace(is_ending, true),
            _ => false,
        }
    }

    /// Takes news of a task. An answer to a question is older than what happened since. Returns whether
    /// [`Self::task`] has changed.
    pub fn note(&mut self, now: Duration, at: usize, news: News, is_answer: bool) -> bool {
        let Some(track) = self.0.get_mut(at) else { return false };
        let since = match track.phase {
            Phase::Unknown => None,
            Phase::Placed { since, .. } if !is_answer => since,
            _ => return false,
        };
        match news {
            News::Ended(end) => {
                let ran = since.map_or(Duration::MAX, |since| now.saturating_sub(since));
                track.end(now, end, ran)
            }
            News::Placed => {
                track.place(since, false, None);
                false
            }
            News::Runs { is_healthy } => {
                track.place(since, true, is_healthy);
                false
            }
        }
    }

    /// The task's agent judges its health, by a check that its description may not name. It is not healthy until
    /// [`News::Runs`] says so.
    pub fn note_verdict(&mut self, at: usize, is_unhealthy: bool) {
        if let Some(track) = self.0.get_mut(at) {
            track.is_unhealthy = Some(is_unhealthy);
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
        if let Some(track) = self.0.get_mut(at)
            && let Phase::Scheduled { from: known } = &mut track.phase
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
        let track = self.0.get(at)?;
        let from = match track.phase {
            Phase::Waiting { from } => from,
            Phase::Scheduled { from } => from?,
            _ => return None,
        };
        self.may_start(track).then_some(from)
    }

    fn may_start(&self, track: &Track) -> bool {
        let is_in_vain = |other: &Track| {
            other.has_failed || other.is_unhealthy == Some(true) || other.task.over.is_some()
        };
        let is_waived =
            |of| track.task.optional.contains(of) && self.0.get(*of).is_some_and(is_in_vain);
        track.task.after.iter().all(|(of, what)| self.has_reached(*of, *what) || is_waived(of))
    }

    fn has_reached(&self, at: usize, milestone: Milestone) -> bool {
        let Some(track) = self.0.get(at) else { return true };
        match (milestone, track.phase) {
            (_, Phase::Over(Over::Succeeded)) => true,
            (Milestone::Started, Phase::Over(_)) => true,
            (Milestone::Started, Phase::Placed { runs, .. }) => runs,
            (Milestone::Healthy, Phase::Placed { .. }) => track.is_well(),
            _ => false,
        }
    }

    /// A task was launched.
    pub fn placed(&mut self, now: Duration, at: usize) {
        if let Some(track) = self.0.get_mut(at) {
            track.task.awaits_time = false;
            track.place(Some(now), false, None);
        }
    }

    /// A task that has to end, because its description has changed. Of a service, one at a time, and the next
    /// one only when the new one is well.
    pub fn replace_next(&mut self, now: Duration) -> Option<usize> {
        let at = (0..self.0.len()).find(|at| self.may_replace(now, *at))?;
        self.end(at).then_some(at)
    }

    fn may_replace(&self, now: Duration, at: usize) -> bool {
        let track = &self.0[at];
        let is_up = matches!(track.phase, Phase::Placed { is_ending: false, .. });
        let is_same = |other: &&Track| other.task.service == track.task.service;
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
        let is_replaced = |other: &Track| {
            other.task.is_outdated || matches!(other.phase, Phase::Placed { is_ending: true, .. })
        };
        let mut needed = track.task.after.iter().filter_map(|(of, _)| self.0.get(*of));
        let mut is_its_turn = || are_well() && self.may_start(track) && !needed.any(is_replaced);
        // One that is not well serves nobody. One that is would leave a gap while its successor waits for others.
        track.task.is_outdated && is_up && (!track.is_well() || is_its_turn())
    }

    /// Whether no task has a place.
    #[must_use]
    pub fn is_nowhere(&self) -> bool {
        !self.0.iter().any(|track| matches!(track.phase, Phase::Placed { .. } | Phase::Unknown))
    }

    /// Whether no task starts again.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.iter().all(|track| matches!(track.phase, Phase::Over(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restart::Rule;
    use proptest::prelude::*;

    const RUNS: News = News::Runs { is_healthy: None };
    const LOST: News = News::Ended(End::Displaced);

    fn service(after: &[(usize, Milestone)]) -> Task {
        let rule = Rule { always: true, retries: 0 };
        Task { rule, after: after.to_vec(), ..Task::default() }
    }

    /// A course whose tasks are known not to run.
    fn begun(now: Duration, tasks: Vec<Task>) -> Course {
        let count = tasks.len();
        let mut course = Course::new(tasks);
        (0..count).for_each(|at| _ = course.note(now, at, LOST, true));
        course
    }

    #[test]
    fn tasks_start_after_what_they_need() {
        let now = Duration::ZERO;
        let database = Task { has_check: true, ..service(&[]) };
        let setup = Task { after: vec![(0, Milestone::Healthy)], ..Task::default() };
        let web = service(&[(0, Milestone::Started), (1, Milestone::Succeeded)]);
        let mut course = begun(now, vec![database, setup, web]);
        assert_eq!(course.due(now), [0]);
        course.placed(now, 0);
        course.note(now, 0, RUNS, false);
        assert!(course.due(now).is_empty(), "its check has not succeeded yet");
        course.note(now, 0, News::Runs { is_healthy: Some(true) }, false);
        assert_eq!(course.due(now), [1]);
        course.placed(now, 1);
        assert!(course.note(now, 1, News::Ended(End::Succeeded), false), "its end is stored");
        assert_eq!(course.due(now), [2]);
        course.placed(now, 2);
        assert!(!course.is_over() && !course.is_nowhere());
    }

    #[test]
    fn the_check_of_an_image_holds_dependents_back_unless_it_is_optional_and_fails() {
        let (now, after) = (Duration::ZERO, [(0, Milestone::Healthy)]);
        let optional = Task { optional: vec![0], ..service(&after) };
        let mut course = begun(now, vec![service(&[]), service(&after), optional]);
        course.placed(now, 0);
        course.note_verdict(0, false);
        course.note(now, 0, RUNS, false);
        assert!(course.due(now).is_empty(), "it is starting");
        course.note_verdict(0, true);
        assert_eq!(course.due(now), [2]);
        course.note_verdict(0, false);
        course.note(now, 0, News::Runs { is_healthy: Some(true) }, false);
        assert_eq!(course.due(now), [1, 2]);
    }

    #[test]
    fn a_service_is_replaced_one_by_one() {
        let now = Duration::ZERO;
        let old = Task { is_outdated: true, has_check: true, ..service(&[]) };
        let mut course = Course::new(vec![old.clone(), old]);
        let well = News::Runs { is_healthy: Some(true) };
        (0..2).for_each(|at| _ = course.note(now, at, well, true));
        assert_eq!((course.replace_next(now), course.replace_next(now)), (Some(0), None));
        assert!(course.note(now, 0, News::Ended(End::Displaced), false));
        assert_eq!((course.due(now), course.replace_next(now)), (vec![0], None));
        course.placed(now, 0);
        course.note(now, 0, RUNS, false);
        assert_eq!(course.replace_next(now), None, "the new one is not well yet");
        course.note(now, 0, well, false);
        assert_eq!(course.replace_next(now), Some(1));
    }

    #[test]
    fn a_scheduled_task_starts_at_its_times_and_again_where_its_node_is_lost() {
        let now = Duration::ZERO;
        let task = Task { is_scheduled: true, awaits_time: true, ..Task::default() };
        let mut course = Course::new(vec![task]);
        let minute = Duration::from_secs(60);
        assert_eq!((course.scheduled(), course.next(now)), (vec![0], None));
        course.schedule(0, minute);
        assert_eq!((course.next(now), course.due(now)), (Some(minute), vec![]));
        assert!(course.pausing(now).is_empty() && course.is_nowhere());
        assert_eq!(course.due(minute), [0]);
        course.placed(minute, 0);
        course.note(minute * 2, 0, LOST, false);
        assert_eq!((course.due(minute * 2), course.scheduled()), (vec![0], vec![]));
        course.placed(minute * 2, 0);
        assert!(course.note(minute * 3, 0, News::Ended(End::Failed), false));
        assert_eq!(course.scheduled(), [0]);
        assert!(!course.is_over());
    }

    #[test]
    fn a_service_runs_on_until_its_successor_could_start() {
        let now = Duration::ZERO;
        let web = Task { is_outdated: true, service: 1, ..service(&[(0, Milestone::Succeeded)]) };
        let mut course = Course::new(vec![Task::default(), web]);
        course.note(now, 0, RUNS, true);
        course.note(now, 1, RUNS, true);
        assert_eq!(course.replace_next(now), None, "the migration may still fail");
        course.note(now, 0, News::Ended(End::Succeeded), false);
        assert_eq!((course.replace_next(now), course.stage(now, 1)), (Some(1), Stage::Ending));
    }

    #[test]
    fn a_service_is_replaced_after_those_that_it_needs() {
        let now = Duration::ZERO;
        let web = Task { is_outdated: true, service: 1, ..service(&[(0, Milestone::Started)]) };
        let mut course = Course::new(vec![Task { is_outdated: true, ..service(&[]) }, web]);
        (0..2).for_each(|at| _ = course.note(now, at, RUNS, true));
        assert_eq!((course.replace_next(now), course.replace_next(now)), (Some(0), None));
        course.note(now, 0, LOST, false);
        course.placed(now, 0);
        course.note(now, 0, RUNS, false);
        assert_eq!(course.replace_next(now), Some(1));
    }

    #[test]
    fn an_old_answer_changes_nothing() {
        let now = Duration::ZERO;
        let mut course = begun(now, vec![service(&[])]);
        course.placed(now, 0);
        assert!(!course.note(now, 0, LOST, true) && course.due(now).is_empty());
        course.note(now, 0, LOST, false);
        assert!(course.due(now).is_empty() && course.next(now) > Some(now));
        assert!(course.is_nowhere());
    }

    proptest! {
        /// Whatever happens, a task with a place never gets another one.
        #[test]
        fn no_task_runs_twice(events in proptest::collection::vec((0..3_usize, 0..6_usize), 1..200)) {
            let mut now = Duration::ZERO;
            let tasks = vec![service(&[]), service(&[(0, Milestone::Started)]), Task::default()];
            let mut course = begun(now, tasks);
            let mut has_place = [false; 3];
            for (at, event) in events {
                now += Duration::from_secs(5);
                let ends = [End::Succeeded, End::Failed, End::Displaced, End::Stopped];
                match event {
                    0 => {
                        for at in course.due(now) {
                            prop_assert!(!std::mem::replace(&mut has_place[at], true));
                            course.placed(now, at);
                        }
                    }
                    1 if has_place[at] => _ = course.note(now, at, RUNS, false),
                    event if event > 1 && has_place[at] => {
                        has_place[at] = false;
                        course.note(now, at, News::Ended(ends[event - 2]), false);
                    }
                    _ => {}
                }
                prop_assert_eq!(course.is_nowhere(), !has_place.contains(&true));
            }
        }
    }
}
