//! A job whose tasks start together, and are killed together when one of them does not succeed. In an array of
//! gangs, that holds for the tasks of each index.

mod layout;

pub use layout::{environment, hostfile, hosts};

use crate::{
    context::{Action, Context, Start},
    job::{Job, Launch},
    lent_ports::LentPorts,
    lent_sizes,
    spec::GangSpec,
    task::{Outcome, Phase, Stage},
};
use headroom_allocator_core::{effect::OfferMade, gang::Gang};
use headroom_types::{resources::Amounts, time::Time};
use std::{collections::BTreeSet, ops::Range, sync::Arc};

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

/// What follows if a rank has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterFailure {
    /// The cluster has interrupted another rank. Ranks fail when they lose a peer, so that does not count.
    Excuse,
    Restart,
    GiveUp,
}

fn next(stages: &[Stage], is_launched: bool, after_failure: AfterFailure) -> Step {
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
        (true, _) if after_failure == AfterFailure::Excuse => Step::Again { has_failed: false },
        (true, _) if after_failure == AfterFailure::Restart => Step::Again { has_failed },
        // A rank was cancelled before the gang had started.
        (false, true) if !is_launched => Step::GiveUp,
        (true, true) => Step::GiveUp,
        (false, true) => Step::Again { has_failed },
        (_, false) => Step::Wait,
    }
}

fn step(job: &Job, gang: &GangSpec, ranks: Range<usize>, now: Time) -> Step {
    let stages: Vec<_> = ranks.clone().map(|rank| job.stage(now, rank)).collect();
    // In an array, all ranks of a gang are cancelled together, so one that is not waiting was launched.
    let is_launched = match gang.ranks_per_index {
        Some(_) => stages.iter().any(|stage| !matches!(stage, Stage::Due | Stage::Blocked)),
        None => job.header().is_gang_launched,
    };
    let has_failed = stages.contains(&Stage::Finished(Outcome::Failed));
    let after_failure = if has_failed && was_interrupted(job, ranks) {
        AfterFailure::Excuse
    } else if job.header().gang_restarts < gang.max_restarts {
        AfterFailure::Restart
    } else {
        AfterFailure::GiveUp
    };
    next(&stages, is_launched, after_failure)
}

/// Whether the cluster has interrupted a rank, and all that it has interrupted may start again.
fn was_interrupted(job: &Job, ranks: Range<usize>) -> bool {
    let is_interrupted = |rank: &usize| {
        let last = job.attempts.last_of(&job.spec().task_id(*rank));
        last.is_some_and(|attempt| attempt.verdict.disturbance().is_some())
    };
    let mut interrupted = ranks.filter(is_interrupted).peekable();
    interrupted.peek().is_some() && interrupted.all(|rank| job.tasks.get(rank).outcome().is_none())
}

/// The positions of the ranks of each gang. Only an array has several.
fn gangs(job: &Job) -> impl Iterator<Item = Range<usize>> + use<> {
    let size = job.spec().gang_of(0).len();
    (0..job.tasks.count()).step_by(size).map(move |first| first..first + size)
}

/// The gangs that need resources now.
pub(crate) fn due<'a>(
    job: &'a Job,
    gang: &'a GangSpec,
    now: Time,
) -> impl Iterator<Item = Range<usize>> + 'a {
    let active = job.tasks.detailed(0).filter(|(_, task)| task.is_active());
    let running: BTreeSet<_> = active.map(|(rank, _)| job.spec().gang_of(rank).start).collect();
    let max_running = job.spec().any_array().and_then(|array| array.max_running);
    let may_start = max_running.is_none_or(|most| running.len() < most);
    gangs(job)
        .take_while(move |_| may_start)
        .filter(|ranks| job.tasks.get(ranks.start).phase == Phase::Waiting)
        .filter(move |ranks| step(job, gang, ranks.clone(), now) == Step::Start)
}

/// Kills all ranks of a gang when one has not succeeded, and has them begin anew.
pub(crate) fn keep(job: &mut Job, cx: &mut Context<'_>, gang: &GangSpec) {
    let is_array = gang.ranks_per_index.is_some();
    for ranks in gangs(job) {
        let is_finished = |rank| job.tasks.get(rank).outcome().is_some();
        let is_idle =
            ranks.clone().all(is_finished) || ranks.clone().all(|rank| job.tasks.is_fresh(rank));
        if is_array && is_idle {
            continue;
        }
        match step(job, gang, ranks.clone(), cx.now.time) {
            Step::Wait | Step::Start => {}
            Step::KillAll => {
                let is_own = |launch: &Launch| {
                    job.spec().position(&launch.task_id).is_none_or(|rank| ranks.contains(&rank))
                };
                let own = job.launches.iter().filter(|(_, launch)| is_own(launch));
                for handle in own.map(|(handle, _)| *handle).collect::<Vec<_>>() {
                    job.kill(cx, handle);
                }
            }
            Step::Again { has_failed } => {
                let header = job.header_mut();
                header.is_gang_launched = false;
                header.gang_restarts += u32::from(has_failed);
                for rank in ranks {
                    job.tasks.update(rank, |task| {
                        task.phase = Phase::Waiting;
                        if !has_failed {
                            task.counted_failures = 0;
                        }
                    });
                    job.replace_results(rank);
                }
            }
            Step::GiveUp => {
                for rank in ranks {
                    if job.tasks.get(rank).phase == Phase::Waiting {
                        job.finish_task(rank, Outcome::Cancelled);
                    }
                }
            }
        }
    }
}

/// How the core places it.
pub(crate) fn terms(job: &Job, gang: &GangSpec) -> Gang {
    let at_least = gang.min_size.unwrap_or(job.spec().gang_of(0).len());
    Gang { at_least, per_agent: gang.per_node, within: gang.within.clone() }
}

/// What each rank of this task's gang gets: the most that one of them needs, unless they have sizes of their own.
pub(crate) fn requests(job: &Job, position: usize) -> Vec<Amounts> {
    let own: Vec<_> = job.spec().gang_of(position).map(|rank| job.request(rank)).collect();
    if job.spec().gang.as_ref().is_some_and(|gang| !gang.rank_requests.is_empty()) {
        return own;
    }
    vec![own.iter().copied().fold(Amounts::ZERO, Amounts::max); own.len()]
}

/// How many ports each rank needs. The last one of rank 0 is for PMI.
pub(crate) fn ports(job: &Job, gang: &GangSpec) -> u32 {
    job.spec().task(0).ports + gang.ports + u32::from(gang.with_pmi)
}

/// Launches the gang whose rank 0 is at the position `first`, if it fits. Returns the offers that it has not used.
pub(crate) fn launch(
    job: &mut Job,
    cx: &mut Context<'_>,
    gang: &GangSpec,
    first: usize,
    mut offers: Vec<Arc<OfferMade>>,
) -> Vec<Arc<OfferMade>> {
    let sizes = requests(job, first);
    let places = layout::place(
        &offers,
        &sizes,
        ports(job, gang),
        cx.machine.next_handle().number(),
        |agent| LentPorts::of(cx.state(), agent),
    );
    if places.len() < terms(job, gang).at_least {
        return offers;
    }
    if gang.ranks_per_index.is_none() {
        job.header_mut().is_gang_launched = true;
    }
    (places.len()..sizes.len()).for_each(|rank| job.finish_task(first + rank, Outcome::Unused));
    let ranks: Arc<[_]> = places.iter().map(|place| place.rank.clone()).collect();
    offers.retain(|offer| {
        let there = places.iter().enumerate().filter(|(_, place)| place.offer == offer.offer);
        let start = |(rank, place): (usize, &layout::Placed)| {
            let position = first + rank;
            let name = job.spec().task_id(position);
            job.expect(cx, position, &name);
            let (resources, gang) = (place.resources.clone(), Some(Arc::clone(&ranks)));
            let max_memory_mib = lent_sizes::max_memory_mib(job, cx, offer, position);
            Start {
                name,
                positions: vec![position],
                is_batch: false,
                resources,
                max_memory_mib,
                gang,
            }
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
            let after_failure =
                if may_restart { AfterFailure::Restart } else { AfterFailure::GiveUp };
            assert_eq!(next(&stages, is_launched, after_failure), step, "{stages:?}");
        }
        let excused = next(&[failed, Stage::Blocked], true, AfterFailure::Excuse);
        assert_eq!(excused, Step::Again { has_failed: false });
    }
}
