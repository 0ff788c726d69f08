//! Whether the jobs and tasks that a job waits for have got far enough.

use super::Engine;
use crate::{
    context::Now,
    error::JobError,
    job::{Dependency, Job, Status},
    limits::POLL_INTERVAL,
    task::Outcome,
};
use headroom_allocator_core::machine::State;
use headroom_types::{task_status::TaskState, time::Time};
use std::collections::BTreeSet;

/// A wait for several is as far as the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Met,
    Pending,
    /// Only a retry of the earlier job can still meet it.
    Unsatisfiable,
}

/// That of the task of `earlier` with this index, or that of the whole job.
pub(super) fn outcome_of(earlier: &Job, index: Option<u32>) -> Option<Outcome> {
    let position = index.and_then(|index| earlier.spec().position_of(index));
    let of_task = position.and_then(|position| earlier.outcome_of_gang(position));
    of_task.or(earlier.result().map(|result| result.outcome))
}

/// By the task of `earlier` that has this index, or by the whole job if there is none.
pub(super) fn judge(
    dependency: &Dependency,
    earlier: Option<&Job>,
    index: Option<u32>,
) -> Progress {
    let Dependency { any_result, except_success, or_started, .. } = *dependency;
    let met_if = |is_met, otherwise| if is_met { Progress::Met } else { otherwise };
    let Some(earlier) = earlier else { return met_if(any_result, Progress::Unsatisfiable) };
    let has_started = match index.and_then(|index| earlier.spec().position_of(index)) {
        Some(position) => {
            earlier.launch_of(position).is_some_and(|(_, launch)| launch.runs)
                || earlier.tasks.get(position).failures.is_some()
        }
        None => earlier.header().started_ms.is_some(),
    };
    match outcome_of(earlier, index) {
        Some(Outcome::Succeeded) => met_if(!except_success, Progress::Unsatisfiable),
        Some(_) => met_if(any_result, Progress::Unsatisfiable),
        None => met_if(any_result && or_started && has_started, Progress::Pending),
    }
}

impl Engine {
    /// Drops the dependencies of a live job that are met, and cancels what should not wait for ever. Returns when to
    /// look again: only the start and the result of a whole job wake those that wait for it.
    pub(super) fn check_dependencies(
        &mut self,
        now: Now,
        state: &State,
        number: u64,
    ) -> Option<Time> {
        self.jobs.get(&number).filter(|job| job.is_live())?;
        let next_check = self.check_tasks(now.time, number);
        let job = self.jobs.get(&number)?;
        let mut pending = Vec::new();
        let mut needs_poll = false;
        for dependency in &job.header().dependencies {
            let earlier = self.earlier(dependency);
            let progress = match (earlier, dependency.number) {
                _ if dependency.input.is_some() => Progress::Met,
                _ if job.waits_by_task(dependency) => match job.controller.held.contains(&true) {
                    true if job.controller.is_stuck => {
                        judge(dependency, earlier, None).max(Progress::Pending)
                    }
                    true => Progress::Pending,
                    false => Progress::Met,
                },
                (None, 0) => judge_framework(state, dependency),
                _ => judge(dependency, earlier, dependency.index),
            };
            if progress != Progress::Met {
                let is_under_way = |it: &Job| !it.is_finished() && it.header().started_ms.is_some();
                needs_poll |= dependency.number == 0
                    || dependency.index.is_some() && earlier.is_some_and(is_under_way);
            }
            if progress != Progress::Met || dependency.takes_results {
                pending.push(Dependency {
                    is_met: progress == Progress::Met,
                    is_unsatisfiable: progress == Progress::Unsatisfiable,
                    ..dependency.clone()
                });
            }
        }
        let jobs = pending.iter().filter(|dependency| dependency.number > 0);
        self.dependents.extend(jobs.map(|dependency| (dependency.number, number)));
        let job = self.jobs.get_mut(&number)?;
        let gives_up =
            |it: &Dependency| it.is_unsatisfiable && it.or_cancel && !job.waits_by_task(it);
        if pending.iter().any(gives_up) {
            job.header_mut().status = Status::Cancelling;
        }
        if pending != job.header().dependencies {
            job.header_mut().dependencies = pending;
        }
        next_check.or(needs_poll.then_some(now.time + POLL_INTERVAL))
    }

    /// Finds the tasks of an array that wait for those with the same index. That reads all, so not in every turn.
    fn check_tasks(&mut self, now: Time, number: u64) -> Option<Time> {
        let job = self.jobs.get(&number)?;
        let by_task = job.header().dependencies.iter().filter(|it| job.waits_by_task(it));
        let by_task: Vec<_> = by_task.map(|it| (it, self.earlier(it))).collect();
        if !by_task.is_empty() && now < job.controller.next_dependency_check {
            return Some(job.controller.next_dependency_check);
        }
        let mut held = Vec::new();
        let mut cancelled = Vec::new();
        let mut is_stuck = true;
        for position in (0..job.tasks.count()).take_while(|_| !by_task.is_empty()) {
            let index = job.spec().index(position);
            let mut states = by_task.iter().map(|(it, earlier)| (it, judge(it, *earlier, index)));
            let worst = states.clone().map(|(_, progress)| progress).max();
            held.push(worst != Some(Progress::Met));
            is_stuck &= worst == Some(Progress::Unsatisfiable) || !job.tasks.is_fresh(position);
            if job.tasks.is_fresh(position)
                && states.any(|(it, progress)| it.or_cancel && progress == Progress::Unsatisfiable)
            {
                cancelled.push(position);
            }
        }
        let job = self.jobs.get_mut(&number)?;
        cancelled.into_iter().for_each(|position| job.finish_task(position, Outcome::Cancelled));
        job.controller.held = held;
        job.controller.is_stuck = is_stuck;
        job.controller.next_dependency_check = now + POLL_INTERVAL;
        job.controller.held.contains(&true).then_some(now + POLL_INTERVAL)
    }

    /// Refuses new dependencies of an existing job through which it would wait for itself.
    pub(super) fn check_no_cycle(
        &self,
        number: u64,
        dependencies: &[Dependency],
    ) -> Result<(), JobError> {
        let mut open: Vec<_> = dependencies.iter().filter(|it| !it.is_met).collect();
        let mut visited = BTreeSet::new();
        while let Some(dependency) = open.pop() {
            let Some(earlier) = self.earlier(dependency) else { continue };
            if earlier.number() == number {
                return Err(JobError::DependencyCycle(number));
            }
            if !earlier.is_finished() && visited.insert(earlier.number()) {
                open.extend(earlier.waits_for());
            }
        }
        Ok(())
    }

    pub(super) fn earlier(&self, dependency: &Dependency) -> Option<&Job> {
        self.jobs.get(&dependency.number).or_else(|| self.of_framework(dependency.framework?))
    }

    pub(super) fn wake_dependents(&mut self, number: u64) {
        let dependents: Vec<_> =
            self.dependents.extract_if((number, 0)..(number + 1, 0), |_| true).collect();
        dependents.into_iter().for_each(|(_, later)| self.schedule(later, Some(Time::ZERO)));
    }
}

/// For a framework that is no job.
fn judge_framework(state: &State, dependency: &Dependency) -> Progress {
    let has_succeeded = |id| {
        let last = state.tasks.ended.iter().rev().find(|ended| ended.task.framework == id);
        last.is_some_and(|ended| ended.status.state == TaskState::Finished)
    };
    let is_met = dependency.framework.map_or(dependency.any_result, |id| {
        !state.frameworks.contains_key(&id) && (dependency.any_result || has_succeeded(id))
    });
    if is_met { Progress::Met } else { Progress::Pending }
}
