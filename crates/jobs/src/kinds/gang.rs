//! A job whose tasks start together, and are killed together when one of them does not succeed.

mod layout;

pub use layout::{environment, hostfile};

use crate::{
    context::{Action, Context, Start},
    job::Job,
    lent_ports::LentPorts,
    spec::GangSpec,
    task::{Outcome, Phase, Stage},
};
use headroom_allocator_core::{effect::OfferMade, gang::Gang, resources::Amounts, time::Time};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait,
    Start,
    KillAll,
    /// All begin anew. `has_failed`: it counts as a restart.
    Again {
        has_failed: bool,
    },
    /// Those that would start again don't.
    GiveUp,
}

fn next(stages: &[Stage], is_launched: bool, may_restart: bool) -> Step {
    let any = |is_so: fn(Stage) -> bool| stages.iter().copied().any(is_so);
    let has_failed = any(|stage| stage == Stage::Finished(Outcome::Failed));
    let is_displaced = any(|stage| matches!(stage, Stage::Due | Stage::Blocked));
    let is_cancelled = any(|stage| stage == Stage::Finished(Outcome::Cancelled));
    if !is_launched && !any(|stage| !matches!(stage, Stage::Due | Stage::Blocked)) {
        return if any(|stage| stage == Stage::Blocked) { Step::Wait } else { Step::Start };
    }
    if !(has_failed || is_displaced || is_cancelled) {
        return Step::Wait;
    }
    if any(|stage| stage.is_placed() || stage == Stage::Unknown) {
        return Step::KillAll;
    }
    match (has_failed, is_displaced) {
        (true, _) if may_restart => Step::Again { has_failed },
        // A rank was cancelled before the gang had started.
        (false, true) if !is_launched => Step::GiveUp,
        (true, true) => Step::GiveUp,
        (false, true) => Step::Again { has_failed },
        (_, false) => Step::Wait,
    }
}

fn step(job: &Job, gang: &GangSpec, now: Time) -> Step {
    let stages: Vec<_> = (0..job.tasks.count()).map(|rank| job.stage(now, rank)).collect();
    next(&stages, job.header().is_gang_launched, job.header().gang_restarts < gang.max_restarts)
}

pub(crate) fn is_due(job: &Job, gang: &GangSpec, now: Time) -> bool {
    step(job, gang, now) == Step::Start
}

/// Kills all ranks when one has not succeeded, and has them begin anew.
pub(crate) fn keep(job: &mut Job, cx: &mut Context<'_>, gang: &GangSpec) {
    match step(job, gang, cx.now.time) {
        Step::Wait | Step::Start => {}
        Step::KillAll => job
            .launches
            .keys()
            .copied()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|it| job.kill(cx, it)),
        Step::Again { has_failed } => {
            let header = job.header_mut();
            header.is_gang_launched = false;
            header.gang_restarts += u32::from(has_failed);
            for rank in 0..job.tasks.count() {
                job.tasks.update(rank, |task| task.phase = Phase::Waiting);
                job.replace_results(rank);
            }
        }
        Step::GiveUp => {
            let waiting: Vec<_> = job.tasks.waiting().collect();
            waiting.into_iter().for_each(|rank| job.finish_task(rank, Outcome::Cancelled));
        }
    }
}

/// How the core places it.
pub(crate) fn terms(job: &Job, gang: &GangSpec) -> Gang {
    let at_least = gang.min_size.unwrap_or(job.tasks.count());
    Gang { at_least, per_agent: gang.per_node, within: gang.within.clone() }
}

/// What each rank gets: the most that one of them needs.
pub(crate) fn request(job: &Job) -> Amounts {
    (0..job.tasks.count()).map(|rank| job.request(rank)).fold(Amounts::ZERO, Amounts::max)
}

/// How many ports each rank needs. The last one of rank 0 is for PMI.
pub(crate) fn ports(job: &Job, gang: &GangSpec) -> u32 {
    job.spec().task(0).ports + gang.ports + u32::from(gang.with_pmi)
}

/// Launches the gang if it fits. Returns the offers that it has not used.
pub(crate) fn launch(
    job: &mut Job,
    cx: &mut Context<'_>,
    gang: &GangSpec,
    mut offers: Vec<Arc<OfferMade>>,
) -> Vec<Arc<OfferMade>> {
    let size = job.tasks.count();
    let places = layout::place(
        &offers,
        (request(job), ports(job, gang)),
        size,
        cx.machine.next_handle().number(),
        |agent| LentPorts::of(cx.state(), agent),
    );
    if places.len() < terms(job, gang).at_least {
        return offers;
    }
    job.header_mut().is_gang_launched = true;
    (places.len()..size).for_each(|rank| job.finish_task(rank, Outcome::Unused));
    let ranks: Arc<[_]> = places.iter().map(|place| place.rank.clone()).collect();
    offers.retain(|offer| {
        let there = places.iter().enumerate().filter(|(_, place)| place.offer == offer.offer);
        let start = |(rank, place): (usize, &layout::Placed)| {
            let name = job.spec().task_id(rank);
            job.expect(cx, rank, &name);
            let (resources, gang) = (place.resources.clone(), Some(Arc::clone(&ranks)));
            Start { name, positions: vec![rank], is_batch: false, resources, gang }
        };
        let starts: Vec<_> = there.map(start).collect();
        let is_unused = starts.is_empty();
        cx.actions.extend((!is_unused).then(|| Action::Launch(Arc::clone(offer), starts)));
        is_unused
    });
    offers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_start_together_and_are_killed_with_the_first_failure() {
        let [failed, cancelled, done] =
            [Outcome::Failed, Outcome::Cancelled, Outcome::Succeeded].map(Stage::Finished);
        for (stages, is_launched, may_restart, step) in [
            ([Stage::Due, Stage::Blocked], false, true, Step::Wait),
            ([Stage::Due, Stage::Due], false, false, Step::Start),
            ([Stage::Due, cancelled], false, true, Step::GiveUp),
            ([Stage::Healthy, done], true, true, Step::Wait),
            ([Stage::Healthy, failed], true, true, Step::KillAll),
            ([Stage::Unknown, Stage::Due], true, true, Step::KillAll),
            ([cancelled, failed], true, true, Step::Again { has_failed: true }),
            ([cancelled, failed], true, false, Step::Wait),
            ([cancelled, Stage::Due], true, false, Step::Again { has_failed: false }),
            ([failed, Stage::Blocked], true, false, Step::GiveUp),
            ([cancelled, cancelled], true, true, Step::Wait),
        ] {
            assert_eq!(next(&stages, is_launched, may_restart), step, "{stages:?}");
        }
    }
}
