//! Goes back to the earlier specifications when a change does not become healthy.

use crate::{
    context::{Action, Context},
    job::Job,
    rollout::{Changed, Rollout, Verdict},
    spec::JobSpec,
    task::{Stage, Stop},
};
use headroom_types::time::Time;
use std::time::Duration;

fn changed(job: &Job, now: Time, at: usize) -> Changed {
    let stage = job.stage(now, at);
    let has_predecessor =
        job.launches.values().any(|launch| launch.handover.is_some_and(|it| it.position == at));
    // The capacity that it waits for may be its predecessor's.
    let has_begun = !(job.tasks.get(at).is_outdated() || stage == Stage::Due && has_predecessor);
    Changed {
        at,
        stage: has_begun.then_some(stage),
        healthy_within: Duration::from_millis(
            job.spec().task(at).service.healthy_within_ms.unwrap_or(u64::MAX),
        ),
        is_unhealthy: job.launch_of(at).and_then(|(_, launch)| launch.is_unhealthy),
    }
}

pub(crate) fn judge(job: &mut Job, cx: &mut Context<'_>) {
    let now = cx.now.time;
    let on_trial = job.spec().groups().filter(|(_, one)| one.former.is_some());
    let changed: Vec<_> = on_trial.map(|(at, _)| changed(job, now, at)).collect();
    if changed.is_empty() {
        return;
    }
    let verdict = job.controller.rollout.judge(now.since(Time::ZERO), &changed);
    let late = |at: usize, what: &str| {
        let limit =
            Duration::from_millis(job.spec().task(at).service.healthy_within_ms.unwrap_or(0));
        format!("{} {what} within {}", job.spec().task_id(at), humantime::format_duration(limit))
    };
    let has_verdict = |at| changed.iter().any(|task| task.at == at && task.is_unhealthy.is_some());
    let why = match (job.controller.trial_failure.clone(), verdict) {
        (Some(failure), _) => failure,
        (None, Verdict::Open) => return,
        (None, Verdict::NoCapacity(at)) => late(at, "was not scheduled"),
        (None, Verdict::Unhealthy(at)) if has_verdict(at) => {
            format!("{} is unhealthy", job.spec().task_id(at))
        }
        (None, Verdict::Unhealthy(at)) => late(at, "did not become healthy"),
        (None, Verdict::Failed(at)) => format!("{} has failed", job.spec().task_id(at)),
        (None, Verdict::Worked) => {
            let mut spec = JobSpec::clone(job.spec());
            spec.tasks.iter_mut().for_each(|one| one.former = None);
            return job.set_spec(spec);
        }
    };
    roll_back(job, cx, why);
}

fn roll_back(job: &mut Job, cx: &mut Context<'_>, why: String) {
    let mut spec = JobSpec::clone(job.spec());
    let firsts: Vec<_> = spec.groups().map(|(first, _)| first).collect();
    for (position, one) in firsts.into_iter().zip(&mut spec.tasks) {
        let Some(former) = one.former.take() else { continue };
        // One whose kill was ordered has to start again in any case.
        let serves = matches!(job.stage(cx.now.time, position), Stage::Healthy | Stage::Unhealthy);
        job.tasks.update(position, |task| {
            let runs_former = !former.is_replaced && task.is_outdated() && serves;
            task.stop = (!runs_former).then_some(Stop::Replace);
            task.learned.get_or_insert_default().image_id.clone_from(&former.image_id);
            task.reset();
        });
        job.controller.waits.remove(&position);
        *one = former.spec;
    }
    job.set_spec(spec);
    job.controller.trial_failure = None;
    job.controller.rollout = Rollout::default();
    let header = job.header_mut();
    header.rolled_back = why;
    header.min_handle = cx.machine.next_handle().number();
    cx.actions.push(Action::RolledBack);
}
