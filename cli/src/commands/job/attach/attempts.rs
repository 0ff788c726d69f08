//! Turns the task records of an attached job into events, and follows each attempt's output. The allocator may merge
//! updates, so this compares records with what it has seen.

use std::collections::BTreeMap;

use headroom_proto::v1::{
    JobRecord, MpiAbort, Reason, TaskAttempt, TaskRecord, TaskState, Verdict,
};
use serde_json::json;
use tokio::sync::watch;

use super::follow::{Follower, Followers, Repeats};
use super::{Options, stdout_file};
use crate::client::Client;
use crate::commands::job::print::EventWriter;
use crate::exit;
use crate::log_reader::OutputSink;
use crate::render::outcome::{self, RunOutcome};

/// The framework's ID of each running task.
pub(crate) type Running = BTreeMap<String, String>;

#[derive(Debug)]
struct Seen {
    attempt: TaskAttempt,
    rank: Option<u32>,
    follower: Option<Follower>,
}

#[derive(Debug)]
pub(super) struct Attempts {
    client: Client,
    events: EventWriter,
    /// Set for a gang.
    max_restarts: Option<u32>,
    follows_output: bool,
    /// By task, the oldest first.
    seen: BTreeMap<String, Vec<Seen>>,
    restarts: u32,
    /// The failure that has stopped this start of the gang is reported.
    has_culprit: bool,
    /// A task's command has started.
    pub(super) has_run: bool,
    /// This command has cancelled the job.
    pub(super) is_cancelled: bool,
    pub(super) followers: Followers,
    pub(super) running: watch::Sender<Running>,
}

impl Attempts {
    pub(super) fn new(client: &Client, events: &EventWriter, options: &Options<'_>) -> Self {
        let shows_attempts = events.is_json() || options.is_log || stdout_file::is_device();
        let repeats = if shows_attempts { Repeats::Written } else { Repeats::Skipped };
        Self {
            client: client.clone(),
            events: events.clone(),
            max_restarts: options.max_restarts,
            follows_output: !options.detach,
            seen: BTreeMap::new(),
            restarts: 0,
            has_culprit: false,
            has_run: false,
            is_cancelled: false,
            followers: Followers::new(repeats),
            running: watch::Sender::default(),
        }
    }

    fn latest(&self) -> impl Iterator<Item = &Seen> {
        self.seen.values().filter_map(|attempts| attempts.last())
    }

    pub(super) fn is_launched(&self) -> bool {
        self.latest().any(|seen| seen.attempt.finished_ms.is_none())
    }

    pub(super) fn is_staging(&self) -> bool {
        self.latest().any(|seen| seen.attempt.state() == TaskState::Staging)
    }

    /// `tasks`: those that have changed.
    pub(super) fn update(&mut self, job: &JobRecord, tasks: &[TaskRecord]) {
        // Attempts that are equally far from their tasks' latest ones belong to one start of a gang.
        for age in (0..tasks.iter().map(|task| task.attempts.len()).max().unwrap_or(0)).rev() {
            let start =
                tasks.iter().filter_map(|task| Some((task, task.attempts.iter().nth_back(age)?)));
            self.update_start(job, &start.collect::<Vec<_>>());
        }
        self.report_restarts(job.gang_restarts);
        for task in tasks {
            let Some(seen) = self.seen.get_mut(&task.task_id) else { continue };
            // An allocator that could not store an attempt's exit forgets even one that has succeeded.
            let followed = seen.iter().filter_map(|it| Some((&it.attempt, it.follower.as_ref()?)));
            for (attempt, follower) in followed.rev().skip(1) {
                if attempt.verdict() != Verdict::Failed {
                    follower.note_repeat();
                }
            }
            // A new leader lists a running attempt only when its node is back.
            let newest = seen.pop();
            seen.retain(|it| task.attempts.iter().any(|listed| is_same(listed, &it.attempt)));
            let lost = seen.iter().filter(|it| it.attempt.state() == TaskState::Lost);
            lost.filter_map(|it| it.follower.as_ref()).for_each(Follower::abort);
            seen.extend(newest);
        }
        let running =
            self.latest().map(|it| &it.attempt).filter(|it| it.state() == TaskState::Running);
        self.running.send_replace(
            running.map(|it| (it.task_id.clone(), it.framework_id.clone())).collect(),
        );
    }

    fn update_start(&mut self, job: &JobRecord, start: &[(&TaskRecord, &TaskAttempt)]) {
        let is_new = |attempt: &&TaskAttempt| {
            let mut seen = self.seen.get(&attempt.task_id).into_iter().flatten();
            !seen.any(|seen| is_same(&seen.attempt, attempt))
        };
        let new: Vec<_> = start.iter().map(|(_, attempt)| *attempt).filter(is_new).collect();
        if !new.is_empty() && !self.seen.is_empty() {
            self.report_restarts(job.gang_restarts.min(self.restarts + 1));
        }
        self.report_launch(&new);
        let changed: Vec<_> =
            start.iter().filter(|(task, attempt)| self.observe(task, attempt)).collect();
        let exits = changed
            .into_iter()
            .filter(|(_, it)| it.finished_ms.is_some() && it.state() != TaskState::Finished);
        let culprit = exits.min_by_key(|(_, it)| (it.state() == TaskState::Killed, it.finished_ms));
        if let Some((task, attempt)) = culprit
            && let Some((Some(rank), ending)) = of_rank(attempt, self.rank(task), false)
            && !(self.is_cancelled
                || self.seen.len() < 2
                || std::mem::replace(&mut self.has_culprit, true))
        {
            let what = if attempt.verdict() == Verdict::Interrupted {
                "was interrupted"
            } else {
                "failed"
            };
            let text = format!("rank {rank} {what}{}; killing the others", ending.how());
            self.events.say("failed", &text, json!({ "rank": rank, "exit_code": ending.code }));
        }
    }

    fn rank(&self, task: &TaskRecord) -> Option<u32> {
        // A job that has finished may have dropped its specification, and its indices with that.
        let of_id = || task.task_id.rsplit_once('-')?.1.parse().ok();
        self.max_restarts.and_then(|_| task.index.or_else(of_id))
    }

    /// Returns whether the attempt's state has changed.
    fn observe(&mut self, task: &TaskRecord, attempt: &TaskAttempt) -> bool {
        let rank = self.rank(task);
        let all = self.seen.entry(task.task_id.clone()).or_default();
        let followed = all.iter().filter(|seen| seen.follower.is_some()).map(|seen| &seen.attempt);
        let is_superseded = is_superseded(attempt, &task.attempts, followed);
        let at = all.iter().position(|seen| is_same(&seen.attempt, attempt)).unwrap_or_else(|| {
            let staging = TaskAttempt { state: TaskState::Staging.into(), ..attempt.clone() };
            let at = if is_superseded { 0 } else { all.len() };
            all.insert(at, Seen { attempt: staging, rank, follower: None });
            at
        });
        let seen = &mut all[at];
        let before = std::mem::replace(&mut seen.attempt, attempt.clone()).state();
        if before == attempt.state() {
            return false;
        }
        if before == TaskState::Staging && attempt.finished_ms.is_some() && has_run(attempt) {
            let (task_id, agent_id) = (attempt.task_id.clone(), attempt.agent_id.clone());
            let state = TaskState::Running.into();
            self.events.state(&TaskAttempt { task_id, agent_id, state, ..TaskAttempt::default() });
        }
        self.events.state(attempt);
        self.has_run |= has_run(attempt);
        if self.follows_output && seen.follower.is_none() && has_run(attempt) && !is_superseded {
            let json = self.events.is_json().then(|| attempt.task_id.clone());
            let sink = |stream| match (OutputSink::new(stream, json.clone(), false), rank) {
                (sink, Some(rank)) => sink.with_prefix(format!("[{rank}] ")),
                (sink, None) => sink,
            };
            seen.follower = Some(self.followers.add(&self.client, attempt, sink));
        }
        if attempt.verdict() == Verdict::Failed && self.max_restarts.is_none() && !is_superseded {
            self.followers.note_failure();
        }
        if let Some(follower) = &seen.follower {
            if attempt.verdict() == Verdict::Succeeded {
                follower.note_success();
            }
            if attempt.finished_ms.is_some() {
                follower.end();
            }
        }
        true
    }

    fn report_launch(&mut self, new: &[&TaskAttempt]) {
        let Some(TaskAttempt { task_id, agent_id, hostname, revocable, .. }) = new.first() else {
            return;
        };
        self.has_culprit = false;
        if self.max_restarts.is_none() {
            self.report_retry(task_id);
            let lent = if *revocable { ", on lent resources" } else { "" };
            let fields =
                json!({ "agent_id": agent_id, "hostname": hostname, "revocable": revocable });
            return self.events.detail(
                "launching",
                &format!("launching {task_id} on {hostname}{lent}"),
                fields,
            );
        }
        if self.latest().any(|seen| seen.attempt.verdict() == Verdict::Interrupted)
            && !self.events.is_json()
        {
            self.events.say("retrying", "starting again after an interruption", json!({}));
        }
        let (tasks, mut nodes): (Vec<_>, Vec<_>) =
            new.iter().map(|it| (&it.task_id, &*it.hostname)).unzip();
        nodes.dedup();
        let text = format!("launching {} tasks on {}", tasks.len(), nodes.join(", "));
        self.events.detail("launching", &text, json!({ "tasks": tasks, "nodes": nodes }));
    }

    /// Without it, the output of two attempts would look like that of one.
    fn report_retry(&self, task_id: &str) {
        let earlier = self.seen.get(task_id).and_then(|all| all.last()).map(|seen| &seen.attempt);
        if let Some(earlier) = earlier.filter(|it| has_run(it) && !self.events.is_json())
            && let Some(ending) = outcome::of_attempt(earlier, false)
        {
            let text = format!("starting again; the last attempt has ended{}", ending.how());
            self.events.say("retrying", &text, json!({}));
        }
    }

    fn report_restarts(&mut self, restarts: u32) {
        while self.restarts < restarts {
            self.restarts += 1;
            self.followers.note_failure();
            let text =
                format!("starting again, {} of {}", self.restarts, self.max_restarts.unwrap_or(0));
            self.events.say("restarting", &text, json!({ "restart": self.restarts }));
        }
    }

    /// The outcome of the latest attempts. `decisive`: the one that the job's result names. `None`: none has finished.
    pub(super) fn outcome(&self, decisive: Option<&TaskAttempt>) -> Option<RunOutcome> {
        let of = |seen: &Seen| {
            let (rank, ending) = of_rank(&seen.attempt, seen.rank, self.is_cancelled)?;
            let prefix = rank.map(|rank| format!("rank {rank}: ")).unwrap_or_default();
            let message = ending.message.map(|message| prefix + &message);
            let is_decisive = decisive.is_some_and(|it| it.task_id == seen.attempt.task_id);
            let order = (ending.code == exit::OK, !is_decisive, message.is_none());
            Some((order, RunOutcome { message, ..ending }))
        };
        self.latest().filter_map(of).min_by_key(|(order, _)| *order).map(|(_, ending)| ending)
    }

    /// No task writes any more.
    pub(super) fn end(&self) {
        self.seen.values().flatten().filter_map(|it| it.follower.as_ref()).for_each(Follower::end);
    }
}

/// A launch that the allocator has refused has no ID.
fn is_same(one: &TaskAttempt, other: &TaskAttempt) -> bool {
    one.start_id == other.start_id
        && (!one.start_id.is_empty() || one.finished_ms == other.finished_ms)
}

/// Whether the output of a later attempt is followed already. A lost node can report an earlier one when it returns.
fn is_superseded<'a>(
    attempt: &TaskAttempt,
    listed: &[TaskAttempt],
    mut followed: impl Iterator<Item = &'a TaskAttempt>,
) -> bool {
    let later = listed.iter().skip_while(|it| !is_same(it, attempt)).skip(1);
    followed.any(|one| later.clone().any(|other| is_same(one, other)))
}

/// Whether its command has started, so that it can have output.
fn has_run(attempt: &TaskAttempt) -> bool {
    match attempt.state() {
        _ if attempt.reason() == Reason::LaunchFailed => false,
        TaskState::Running | TaskState::Finished => true,
        TaskState::Failed => attempt.has_sandbox(),
        TaskState::Staging | TaskState::Error => false,
        _ => attempt.started_ms.is_some(),
    }
}

/// An attempt's outcome, and the rank that has caused it: rank 0 fails in place of one that calls `MPI_Abort`.
fn of_rank(
    attempt: &TaskAttempt,
    rank: Option<u32>,
    we_asked: bool,
) -> Option<(Option<u32>, RunOutcome)> {
    let ending = outcome::of_attempt(attempt, we_asked)?;
    Some(match attempt.mpi_abort {
        Some(MpiAbort { rank, code }) => (
            Some(rank),
            RunOutcome { message: Some(format!("called MPI_Abort({code})")), ..ending },
        ),
        None => (rank, ending),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_that_is_reported_after_its_successor_does_not_replace_that_one_s_output() {
        let listed =
            ["1", "2", "3"].map(|id| TaskAttempt { start_id: id.into(), ..TaskAttempt::default() });
        let superseded =
            listed.each_ref().map(|it| is_superseded(it, &listed, listed[1..2].iter()));
        assert_eq!(superseded, [true, false, false]);
    }
}
