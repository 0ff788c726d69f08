//! Lent tasks that get too little CPU, and when a move to another node is worth the work that it loses.
//!
//! Nobody knows how long an owner stays busy. So a task moves once the waiting has cost it more than starting again from
//! its last checkpoint would, as in the ski rental problem. The constants are from `headroom simulate long-jobs`.

use crate::spec::TaskSpec;
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::TaskUsage,
    resources::Amounts,
    time::Time,
};
use std::time::Duration;

/// A task is starved while it gets less than this share of the CPU time that it could use.
const STARVED_SPEED: f64 = 0.75;
/// What a move costs besides unsaved work: the grace period, its files, and the start of its program.
const MOVE_COST: Duration = Duration::from_secs(240);
/// What unsaved work counts for. A task with checkpoints may save it when it is stopped. One without them loses it,
/// takes that capacity from other tasks, and runs the same risk again.
const WEIGHT_WITH_CHECKPOINTS: f64 = 0.5;
const WEIGHT_WITHOUT_CHECKPOINTS: f64 = 5.0;
/// Capacity that a task is moving to counts as taken for so long after the task has exited.
const MOVE_TIME: Duration = Duration::from_secs(120);
/// A starved task that has not run for so long is taken to sleep.
const MAX_UNSEEN_WAIT: Duration = Duration::from_secs(120);
/// Further tasks move later.
const MAX_MOVES: usize = 256;

/// The share of its request, or of what it could use if that is less, that a task has got in the last step.
/// `None`: its waits are not measured.
pub(crate) fn speed(usage: &TaskUsage, request: Amounts, step: Duration) -> Option<f64> {
    let used = usage.usage.cpus_milli? as f64 / 1e3;
    let waited_ms = usage.wait_ms? + usage.throttled_ms.unwrap_or_default();
    let wanted = (used + waited_ms / 1e3 / step.as_secs_f64()).min(request.cpus());
    // A task that sleeps waits a little after each wakeup, and misses nothing.
    Some(if is_busy(wanted, request) { (used / wanted).min(1.0) } else { 1.0 })
}

fn is_busy(cpus: f64, request: Amounts) -> bool {
    cpus >= request.cpus().min(1.0) / 2.0 && cpus > 0.0
}

/// Times are those that the task would take with all its CPUs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    sampled: Time,
    speed: f64,
    may_wait_until: Time,
    /// What it has done since its start, or since its last checkpoint.
    pub(crate) unsaved: Duration,
    /// What starvation has cost it of late.
    pub(crate) lost: Duration,
    pub(crate) next_search: Time,
}

impl Progress {
    pub(crate) const fn new(now: Time, unsaved: Duration) -> Self {
        Self {
            sampled: now,
            speed: 1.0,
            may_wait_until: now,
            unsaved,
            lost: Duration::ZERO,
            next_search: now,
        }
    }

    /// Notes the speed of the last step. A wait for a CPU is reported when it ends, so between its time slices a
    /// starved task seems to sleep. It keeps its speed for twice as long as it has last waited.
    pub(crate) fn observe(&mut self, now: Time, speed: f64, usage: &TaskUsage, request: Amounts) {
        if speed < STARVED_SPEED {
            let waited = Duration::from_millis(usage.wait_ms.unwrap_or_default() as u64);
            self.may_wait_until = self.may_wait_until.max(now + MAX_UNSEEN_WAIT.min(waited * 2));
        }
        let used = usage.usage.cpus_milli.unwrap_or_default() as f64 / 1e3;
        let may_wait =
            speed >= STARVED_SPEED && now < self.may_wait_until && !is_busy(used, request);
        self.sample(now, if may_wait { self.speed } else { speed });
    }

    fn sample(&mut self, now: Time, speed: f64) {
        let elapsed = now.since(self.sampled);
        let done = elapsed.mul_f64(self.speed);
        self.unsaved += done;
        self.lost = match self.is_starved() {
            true => self.lost + elapsed.saturating_sub(done),
            false => self.lost.saturating_sub(done),
        };
        self.sampled = now;
        self.speed = speed;
    }

    pub(crate) const fn speed(&self) -> f64 {
        self.speed
    }

    pub(crate) fn is_starved(&self) -> bool {
        self.speed < STARVED_SPEED
    }

    /// How much it has to lose before it moves.
    pub(crate) fn move_cost(&self, spec: &TaskSpec) -> Duration {
        let weight = match spec.checkpoint {
            Some(_) => WEIGHT_WITH_CHECKPOINTS,
            // A service has no work to lose.
            None if spec.always => 0.0,
            None => WEIGHT_WITHOUT_CHECKPOINTS,
        };
        self.unsaved.mul_f64(weight) + MOVE_COST
    }

    pub(crate) fn should_move(&self, spec: &TaskSpec) -> bool {
        self.is_starved() && !spec.no_requeue && self.lost >= self.move_cost(spec)
    }
}

/// The capacity that tasks are moving to, so that not all starved tasks leave for one free slot.
#[derive(Debug, Default)]
pub(crate) struct Moves(Vec<Claim>);

#[derive(Debug)]
struct Claim {
    task: TaskHandle,
    agent: AgentId,
    request: Amounts,
    until: Time,
}

impl Moves {
    /// Returns whether a task can move to an agent that has this much `free`, and then counts it.
    pub(crate) fn claim(
        &mut self,
        now: Time,
        (agent, free): (AgentId, Amounts),
        (task, request): (TaskHandle, Amounts),
    ) -> bool {
        self.0.retain(|claim| now < claim.until);
        let there = self.0.iter().filter(|claim| claim.agent == agent);
        let fits = there.fold(request, |sum, claim| sum.plus(claim.request)).fits_in(free)
            && self.0.len() < MAX_MOVES;
        self.0.extend(fits.then_some(Claim { task, agent, request, until: now + MOVE_TIME }));
        fits
    }

    /// For a task that has not exited yet.
    pub(crate) fn renew(&mut self, now: Time, task: TaskHandle) {
        if let Some(claim) = self.0.iter_mut().find(|claim| claim.task == task) {
            claim.until = now + MOVE_TIME;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::CheckpointSpec;

    /// The minutes at a speed of 0.1 after which a task with an hour of unsaved work should move.
    fn minutes_until_move(spec: &TaskSpec) -> Option<u64> {
        let mut progress = Progress::new(Time::ZERO, Duration::from_secs(3_600));
        (0..1_000).find(|minutes| {
            progress.sample(Time::ZERO + Duration::from_secs(minutes * 60), 0.1);
            progress.should_move(spec)
        })
    }

    #[test]
    fn a_task_waits_the_longer_the_more_it_would_lose() {
        let checkpoint = Some(CheckpointSpec::default());
        assert!(matches!(minutes_until_move(&TaskSpec::default()), Some(750..770)));
        assert!(matches!(
            minutes_until_move(&TaskSpec { checkpoint, ..TaskSpec::default() }),
            Some(38..44)
        ));
        assert_eq!(minutes_until_move(&TaskSpec { no_requeue: true, ..TaskSpec::default() }), None);
    }
}
