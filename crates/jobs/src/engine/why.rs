//! Why a job or a task does not run, where the core cannot know that.

use super::{
    Engine, RESULT_RETURN_TIME, Selected,
    dependencies::{Progress, judge, outcome_of},
    failed_dependency,
};
use crate::{
    attempt::Attempt,
    context::Now,
    controller::{OWNERS_BAN_FOR, may_launch},
    job::{Dependency, Job, JobState, Launch},
    spec::Milestone,
    task::{Outcome, Stage},
};
use headroom_allocator_core::{explain::Why, machine::State, request::Request};
use headroom_types::{report::ImageState, task_status::Reason};
use std::time::Duration;

/// How many of a job's waiting tasks are searched for a reason.
const MAX_SEARCHED_TASKS: usize = 1_000;

#[derive(Debug)]
pub enum Explanation {
    Own(Why),
    /// The core knows it for the request or launch of this name.
    Core(String),
    /// The task comes after the first one, for which the core knows it.
    Behind {
        task_id: String,
        first: String,
    },
}

fn waits(summary: String, hints: Vec<String>) -> Explanation {
    Explanation::Own(Why { summary, hints, waiting: true, ..Why::default() })
}

fn settled(summary: String, hints: Vec<String>) -> Explanation {
    Explanation::Own(Why { summary, hints, ..Why::default() })
}

fn in_words(time_ms: u64, now: Now) -> String {
    humantime::format_duration(Duration::from_secs(
        time_ms.saturating_sub(now.unix_ms).div_ceil(1_000),
    ))
    .to_string()
}

/// The attempt that has decided on the selected task, or on the whole job.
fn culprit<'a>(job: &'a Job, selected: &Selected) -> Option<&'a Attempt> {
    match &selected.task_id {
        Some(task_id) => job.attempts.last_of(task_id),
        None => job.result()?.attempt.as_ref(),
    }
}

impl Engine {
    /// `None`: a client launches its tasks, and the core knows all that there is to say.
    #[must_use]
    pub fn why(&self, now: Now, state: &State, selected: &Selected) -> Option<Explanation> {
        let job = self.jobs.get(&selected.number)?;
        let name = selected.task_id.as_ref().unwrap_or(&job.summary().name);
        let task = selected.task_id.as_ref().map_or_else(|| job.only_task(), |id| job.task(id));
        if let JobState::Finished(outcome) =
            task.as_ref().map_or_else(|| job.state(), |task| task.state)
        {
            let how = match (outcome, culprit(job, selected)) {
                (Outcome::Succeeded, _) => "it has succeeded".to_owned(),
                (Outcome::Failed, Some(last)) if last.task_id == *name => {
                    format!("it {}", last.describe())
                }
                (Outcome::Failed, Some(last)) => format!("{} {}", last.task_id, last.describe()),
                (Outcome::Failed, None) => "it has failed".to_owned(),
                _ => "it was cancelled".to_owned(),
            };
            return Some(settled(format!("{name} has finished: {how}"), Vec::new()));
        }
        let position = task.as_ref().and_then(|task| task.position);
        let launches =
            job.launches.values().filter(|it| position.is_none_or(|at| it.positions.contains(&at)));
        if let Some(why) = launches.clone().find_map(|launch| why_pulling(job, state, launch)) {
            return Some(why);
        }
        let starved = launches
            .filter(|it| it.progress.is_some_and(|it| it.is_starved()))
            .max_by_key(|it| it.progress.map(|it| it.lost));
        if (position.is_some() || job.count_wanted() == 0)
            && let Some(why) = starved.and_then(|it| why_starved(job, it))
        {
            return Some(why);
        }
        if let Some((handle, launch)) = position.and_then(|position| job.launch_of(position)) {
            if let Some(found) =
                job.times_so_far(state, handle, launch).and_then(|it| it.diagnose())
            {
                let summary = format!(
                    "{} runs on {}, and {}",
                    launch.task_id, launch.node.hostname, found.summary
                );
                return Some(settled(summary, vec![found.advice]));
            }
            return Some(match (&task?.id, launch.is_batch) {
                (_, false) => Explanation::Core(launch.name.to_string()),
                (id, true) if *id == launch.task_id => settled(
                    format!("{id} does not wait: it runs on {}", launch.node.hostname),
                    Vec::new(),
                ),
                (id, true) => {
                    waits(format!("{id} is about to start on {}", launch.node.hostname), Vec::new())
                }
            });
        }
        if !job.has_spec() || !job.is_live() {
            return None;
        }
        if job.is_pool() && job.count_wanted() == 0 {
            let summary = format!("{name} does not wait: its executor needs no further worker");
            return Some(settled(summary, Vec::new()));
        }
        if job.tasks.count_waiting() == 0 && position.is_none() {
            return Some(settled(
                format!("{name} does not wait: all its tasks have started"),
                Vec::new(),
            ));
        }
        let index = position.and_then(|position| job.spec().index(position));
        if !may_launch(job) {
            let position = position.or_else(|| job.tasks.waiting().next())?;
            return Some(check_size(self.why_held(job, name, index), job, now, state, position));
        }
        let candidates =
            position.into_iter().chain(job.tasks.waiting().take(if position.is_none() {
                MAX_SEARCHED_TASKS
            } else {
                0
            }));
        // A task that asks for resources says more about its job than those that wait for it.
        let position =
            candidates.min_by_key(|position| job.stage(now.time, *position) != Stage::Due)?;
        let explanation = if job.is_held(position) {
            self.why_held(job, name, index)
        } else {
            why_task(job, now, state, position)
        };
        Some(check_size(explanation, job, now, state, position))
    }

    /// Why a job with waiting tasks is not in the core's queue. Unlike [`Self::why`], it examines no node's size.
    #[must_use]
    pub fn why_not_requesting(&self, now: Now, state: &State, job: &Job) -> String {
        let name = &job.summary().name;
        let explanation = match job.backlog_positions().next() {
            Some(position) if may_launch(job) && !job.is_held(position) => {
                why_task(job, now, state, position)
            }
            _ => self.why_held(job, name, None),
        };
        match explanation {
            Explanation::Own(why) => why.summary,
            Explanation::Core(_) | Explanation::Behind { .. } => {
                format!("{name} is about to start")
            }
        }
    }

    /// What is wrong with the job's input, starts or checkpoints. It names files, so it is only for the job's owner.
    #[must_use]
    pub fn file_hints(&self, selected: &Selected) -> Vec<String> {
        let Some(job) = self.jobs.get(&selected.number) else { return Vec::new() };
        let mut hints = job.input_warnings();
        if !job.header().problem.is_empty() {
            hints.push(job.header().problem.clone());
        } else if job.is_finished()
            && let Some(attempt) = culprit(job, selected)
        {
            hints.extend(attempt.detail().into_iter().chain(attempt.advice()).map(str::to_owned));
            let has_failed = job.result().is_some_and(|result| result.outcome == Outcome::Failed);
            let is_interrupted = attempt.verdict.disturbance().is_some();
            if has_failed && is_interrupted && attempt.gave_up_after.is_none() && job.has_spec() {
                hints.push(format!(
                    "{} may start only once; `headroom job retry {} --failed` starts it again",
                    attempt.task_id,
                    job.number()
                ));
            }
        }
        if let Some(failed) = self.failed_dependency(job)
            && failed.summary().owner == job.summary().owner
        {
            hints.extend(failed.explain_failure());
        }
        if let Some(source) = job.awaited_source().filter(|source| source.is_met && job.is_live())
            && let Some(gap) = self.input_gap(source)
        {
            hints.push(gap);
            hints.push(format!(
                "if the store is full, delete results of other jobs than {}, or cancel this one first; if a node is \
                 lost, its tasks run again after {}, or at once by `headroom job retry {} TASK`",
                source.name,
                humantime::format_duration(RESULT_RETURN_TIME),
                source.number
            ));
        }
        if job.is_live()
            && !job.controller.preemption_backoff.is_zero()
            && job.tasks.count_waiting() > 0
        {
            let backoff = humantime::format_duration(job.controller.preemption_backoff);
            hints.push(format!("a task has failed soon after its start, so the job preempts nobody for {backoff} after that"));
        }
        let is_selected = |id: &String| selected.task_id.as_ref().is_none_or(|own| own == id);
        if let Some((id, problem)) = job.checkpoint_problems().find(|(id, _)| is_selected(id)) {
            hints.push(format!("the last checkpoint of {id} has failed: {problem}"));
        }
        let banned = job.tasks.waiting().take(MAX_SEARCHED_TASKS).find_map(|position| {
            let hostname = job.tasks.get(position).banned_on.last()?;
            Some(job.spec().task_id(position)).filter(is_selected).zip(Some(hostname))
        });
        if let Some((id, hostname)) = banned {
            hints.push(format!(
                "{id} avoids {hostname}, whose owner has killed it; if no other node can run it, it returns there after {}",
                humantime::format_duration(OWNERS_BAN_FOR)
            ));
        }
        let waiting = job.tasks.waiting().take(MAX_SEARCHED_TASKS);
        let unstartable =
            waiting.filter(|at| job.has_spec() && !job.tasks.get(*at).unstartable_on.is_empty());
        if let Some(id) = unstartable.map(|at| job.spec().task_id(at)).find(is_selected)
            && let Some(last) = job.attempts.last_of(&id)
        {
            hints.push(format!("{id} has failed to start on {}: {}", last.hostname, last.message));
        }
        hints
    }

    /// `index`: that of the task that was asked about.
    fn why_held(&self, job: &Job, name: &str, index: Option<u32>) -> Explanation {
        if let Some(by) = &job.header().held_by {
            let hint = format!(
                "only an operator can let it start: `headroom job resume {}`",
                job.number()
            );
            return waits(format!("{name} is held by the operator {by}"), vec![hint]);
        }
        if job.header().is_paused {
            return waits(
                format!("{name} is paused"),
                vec!["`headroom job resume` lets it start".to_owned()],
            );
        }
        if let Some(denial) = &job.controller.permit.denial {
            let hint = "it starts once that is fixed; `headroom job stop` stops it".to_owned();
            return waits(format!("{name} does not start: {denial}"), vec![hint]);
        }
        let own = job.number();
        if let (None, Some(source)) = (job.waits_for().next(), job.awaited_source()) {
            return waits(
                format!("{name} waits until the store has the results of {}", source.name),
                Vec::new(),
            );
        }
        let own_index = |it: &Dependency| index.filter(|_| job.waits_by_task(it));
        let is_unsatisfiable = |it: &&Dependency| match own_index(it) {
            Some(index) => judge(it, self.earlier(it), Some(index)) == Progress::Unsatisfiable,
            None => it.is_unsatisfiable,
        };
        let result = |dependency: &Dependency| {
            let Some(earlier) = self.earlier(dependency) else { return "was deleted" };
            match outcome_of(earlier, own_index(dependency).or(dependency.index)) {
                Some(Outcome::Succeeded) => "has succeeded",
                Some(Outcome::Failed) => "has failed",
                _ => "was cancelled",
            }
        };
        let task_of = |dependency: &Dependency| match dependency.index {
            _ if job.waits_by_task(dependency) => "the task with the same index of ".to_owned(),
            Some(index) => format!("task {index} of "),
            None => String::new(),
        };
        if let Some(dependency @ Dependency { number, name: earlier, .. }) =
            job.waits_for().find(is_unsatisfiable)
        {
            let hints = vec![
                format!("`headroom job retry {number} --failed` repeats what has failed there"),
                format!(
                    "`headroom job retry {own} --after JOB` waits for another job; `headroom job cancel {own}` gives up"
                ),
            ];
            let summary = format!(
                "{name} cannot start: it waits for {}job {number} ({earlier}), which {}",
                task_of(dependency),
                result(dependency)
            );
            return Explanation::Own(Why {
                summary,
                hints,
                waiting: true,
                impossible: true,
                ..Why::default()
            });
        }
        if let Some(failed) = self.failed_dependency(job) {
            let number = failed.number();
            return Explanation::Own(Why {
                summary: format!("{name} {}", failed_dependency::describe(failed)),
                hints: vec![format!(
                    "`headroom job retry {number} --failed` repeats what has failed there"
                )],
                waiting: true,
                impossible: true,
                ..Why::default()
            });
        }
        let condition = |dependency: &Dependency| {
            let event = match dependency {
                Dependency { any_result: false, .. } => "succeeded",
                Dependency { or_started: true, .. } => "started",
                Dependency { except_success: true, .. } => "failed",
                _ => "finished",
            };
            format!("{}{} has {event}", task_of(dependency), dependency.name)
        };
        let hint = |it: &Dependency| {
            (it.number > 0)
                .then(|| format!("`headroom inspect {}` shows the state of {}", it.number, it.name))
        };
        let conditions: Vec<_> = job.waits_for().map(condition).collect();
        waits(
            format!("{name} starts once {}", conditions.join(" and ")),
            job.waits_for().filter_map(hint).collect(),
        )
    }
}

/// A task that waits for its schedule or for another job requests nothing yet. Its user has to learn now that no node
/// could run it, not hours later.
fn check_size(
    explanation: Explanation,
    job: &Job,
    now: Now,
    state: &State,
    position: usize,
) -> Explanation {
    let Explanation::Own(mut why) = explanation else { return explanation };
    // A gang gets ports on lent resources too.
    let any_ports = if job.spec().gang.is_some() { 0 } else { job.spec().task(position).ports };
    let request = Request { any_ports, ..job.request(position).into() };
    // Until a framework has subscribed in this term, the core does not know which resources it takes.
    let framework = job.framework.and_then(|id| state.frameworks.get(&id));
    if !why.impossible
        && !job.tasks.get(position).is_active()
        && let Some(framework) = framework.filter(|it| it.connected)
        && let Some(never) = state.why_never(now.time, framework.id, &request)
    {
        why.summary = format!("{}, but {}", why.summary, never.summary);
        why.hints.extend(never.hints);
        why.impossible = true;
    }
    Explanation::Own(why)
}

fn why_pulling(job: &Job, state: &State, launch: &Launch) -> Option<Explanation> {
    let image = job.image(*launch.positions.first().filter(|_| job.has_spec())?)?;
    let pull = state.agents.get(launch.agent)?.report.images.get(&image)?;
    let ImageState::Pulling { done_bytes, total_bytes } = *pull else { return None };
    let mut summary = format!("{} pulls the image of {}", launch.node.hostname, launch.task_id);
    if total_bytes > 0 {
        summary += &format!(": {} of {} MiB", done_bytes >> 20, total_bytes.div_ceil(1 << 20));
    }
    Some(waits(summary, Vec::new()))
}

fn why_starved(job: &Job, launch: &Launch) -> Option<Explanation> {
    let (progress, spec) = (launch.progress?, job.spec().task(*launch.positions.first()?));
    let in_words = |time: Duration| humantime::format_duration(Duration::from_secs(time.as_secs()));
    let summary = format!(
        "{} is starved on {}: it gets {:.0} % of the CPU time that it could use, and has lost {} by that",
        launch.task_id,
        launch.node.hostname,
        progress.speed() * 100.0,
        in_words(progress.lost)
    );
    let next = if launch.is_moving() {
        "it was asked to exit, and then starts on another node".to_owned()
    } else if spec.no_requeue {
        "it stays, because it may start only once".to_owned()
    } else if progress.should_move(spec) {
        "it moves as soon as a node that is about as calm has capacity for it".to_owned()
    } else {
        format!(
            "a move would cost {}, so it stays until it has lost as much",
            in_words(progress.move_cost(spec))
        )
    };
    let advice = (spec.checkpoint.is_none() && !spec.always)
        .then(|| "--checkpoint makes a move cheap".to_owned());
    Some(settled(summary, [next].into_iter().chain(advice).collect()))
}

fn why_task(job: &Job, now: Now, state: &State, position: usize) -> Explanation {
    let id = job.spec().task_id(position);
    let unmet = job.unmet(now.time, position).map(|after| match after.milestone {
        Milestone::Started => format!("{} runs", after.task_id),
        Milestone::Healthy => format!("{} is healthy", after.task_id),
        Milestone::Succeeded => format!("{} has exited with code 0", after.task_id),
    });
    let unmet: Vec<_> = unmet.collect();
    let is_missing = |home: &&str| {
        !state.agents.iter().any(|agent| agent.node.hostname == *home && agent.takes_work())
    };
    let limit = job
        .spec()
        .any_array()
        .and_then(|array| array.max_running)
        .filter(|most| job.tasks.count_active() >= most * job.spec().gang_of(position).len());
    let mut asked = job.controller.asked.iter().flat_map(|(wants, _)| wants).map(|want| &want.name);
    if job.tasks.get(position).is_active() {
        waits(
            format!("{id} was started before the allocator was, and no node has reported it since"),
            Vec::new(),
        )
    } else if let Some(home) = job.home(position).filter(is_missing) {
        let hint = format!(
            "bring {home} back; or stop the job, and run it without that data: `headroom job run --node NODE`"
        );
        waits(format!("{id} waits for the node {home}, which has its data"), vec![hint])
    } else if job.tasks.get(position).checkpoints.as_ref().is_some_and(|it| it.is_pending()) {
        waits(format!("{id} waits until the store has its last checkpoint"), Vec::new())
    } else if !unmet.is_empty() {
        let hint = "`headroom job status` and `headroom job logs` show how far that is".to_owned();
        waits(format!("{id} waits until {}", unmet.join(" and ")), vec![hint])
    } else if job.awaits_schedule(position) {
        let next = job
            .next_start_of(position)
            .map(|ms| format!(", in {}", in_words(ms, now)))
            .unwrap_or_default();
        waits(format!("{id} waits for the next time of its schedule{next}"), Vec::new())
    } else if job.is_in_backoff(now.time, position) {
        let how = match job.attempts.last_of(&id) {
            Some(last) if last.reason == Reason::LaunchFailed => {
                format!("could not start ({})", last.message)
            }
            Some(last) => format!("{} soon after its start", last.describe()),
            None => "exited soon after its start".to_owned(),
        };
        waits(format!("{id} {how}, and restarts after a backoff"), Vec::new())
    } else if let Some(most) = limit {
        waits(
            format!(
                "{id} waits: its job may run only {most} at once (--max-running, or %{most} in --array)"
            ),
            Vec::new(),
        )
    } else if asked.clone().any(|name| *name == id) {
        Explanation::Core(id)
    } else {
        match asked.next().cloned() {
            // A job on one node asks for all its tasks at once.
            Some(whole) if whole == job.summary().framework_name => Explanation::Core(whole),
            Some(first) => Explanation::Behind { task_id: id, first },
            None => waits(why_no_request(job, now, position), Vec::new()),
        }
    }
}

/// Nothing holds the task itself back, but its job requests nothing.
fn why_no_request(job: &Job, now: Now, position: usize) -> String {
    let id = &job.spec().task_id(position);
    let is_due = |position| job.stage(now.time, position) == Stage::Due;
    if job.spec().gang.is_some() && !job.spec().gang_of(position).all(is_due) {
        format!("{id} waits until all tasks of its gang can start again")
    } else if job.attempts.last_of(id).is_some() {
        format!("{id} has exited, and is about to request resources again")
    } else {
        format!("{id} is about to request resources")
    }
}
