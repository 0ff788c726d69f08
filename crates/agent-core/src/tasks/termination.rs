//! Ends tasks: by order, by preemption, or because they end by themselves.

use super::{Action, End, Tasks, Turn};
use crate::{
    exit::Exit,
    status_update::{Checked, Kill, StatusUpdate},
    task::{KillRequest, Place, Task},
};
use headroom_types::{
    task_status::{Reason, TaskState},
    time::millis,
};
use std::time::Duration;

/// The supervisor must end its task this long after the grace period. Afterwards the agent does it.
const MARGIN: Duration = Duration::from_secs(5);

impl Tasks {
    /// Ends a task. Another request can only shorten its grace period.
    pub(super) fn kill(&mut self, turn: &mut Turn<'_>, handle: u64, kill: Kill) {
        let Some(task) = self.alive(handle) else { return };
        match task.place {
            Place::InExecutor(executor) => self.kill_in_executor(turn, executor, handle, &kill),
            Place::DefaultExecutor => self.kill_default_executor(turn, handle, &kill),
            _ => self.kill_container(turn, handle, kill),
        }
    }

    fn kill_container(&mut self, turn: &mut Turn<'_>, handle: u64, kill: Kill) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let Kill { reason, grace_ms, warning_ms, .. } = kill;
        let is_executor = task.place == Place::Executor;
        let was_running = task.state == TaskState::Running;
        task.kill = Some(kill);
        task.state = TaskState::Killing;
        if !task.is_started() {
            return;
        }
        let own_ms = task.grace_ms.unwrap_or_default();
        turn.act(Action::StoreKill(handle));
        if was_running && !is_executor && reason != Reason::Preempted {
            self.report_state(turn, handle);
        }
        if is_executor && ![Reason::Preempted, Reason::ExecutorSilent].contains(&reason) {
            turn.act(Action::ShutDown(handle, grace_ms.unwrap_or(own_ms)));
        } else if warning_ms == 0 || !self.warn(turn, handle, (warning_ms, was_running)) {
            self.end_container(turn, handle, grace_ms);
        }
    }

    /// Returns whether the task has time to answer its warning. Another call can only shorten that.
    fn warn(
        &mut self,
        turn: &mut Turn<'_>,
        handle: u64,
        (warning_ms, was_running): (u64, bool),
    ) -> bool {
        let Some(task) = self.tasks.get_mut(&handle).filter(|task| task.request.is_none()) else {
            return false;
        };
        let until = turn.now.time + Duration::from_millis(warning_ms);
        task.warned_until = task.warned_until.map(|earlier| earlier.min(until));
        if was_running {
            task.warned_until = Some(until);
            turn.act(Action::Warn(handle));
        }
        let Some(until) = task.warned_until else { return false };
        if let Some(kill) = &mut task.kill {
            let left_ms = millis(until.since(turn.now.time));
            kill.warned_until_unix_ms = Some(turn.now.unix_ms.saturating_add(left_ms));
        }
        true
    }

    /// Has a container's supervisor end it. Another call can only shorten the grace period.
    fn end_container(&mut self, turn: &mut Turn<'_>, handle: u64, grace_ms: Option<u64>) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let grace_ms = grace_ms.or(task.grace_ms);
        let deadline = turn.now.time + Duration::from_millis(grace_ms.unwrap_or_default());
        let earlier = task.request.map_or(deadline, |request| request.deadline);
        task.request = Some(KillRequest { deadline: earlier.min(deadline), is_delivered: true });
        turn.act(Action::Kill(handle, grace_ms));
    }

    /// A full disk kept the request from the supervisor.
    pub(super) fn undelivered(&mut self, handle: u64) {
        if let Some(request) = self.alive(handle).and_then(|task| task.request.as_mut()) {
            request.is_delivered = false;
        }
    }

    /// Repeats a request that was not delivered. Ends a task by force if its supervisor does not, because
    /// a task of root can stop its supervisor.
    pub(super) fn insist(&mut self, turn: &mut Turn<'_>, handle: u64) {
        let Some(task) = self.alive(handle) else { return };
        let Some(request) = task.request else {
            if task.warned_until.is_some_and(|until| turn.now.time >= until) {
                self.end_after_notice(turn, handle);
            }
            return;
        };
        if turn.now.time >= request.deadline + MARGIN {
            turn.act(Action::Force(handle));
        } else if !request.is_delivered {
            let left = request.deadline.since(turn.now.time).as_millis();
            self.end_container(turn, handle, Some(u64::try_from(left).unwrap_or(u64::MAX)));
        }
    }

    /// A task has not exited after its warning; or an executor could not be asked to end, or has not done so in time.
    pub(super) fn end_after_notice(&mut self, turn: &mut Turn<'_>, handle: u64) {
        let Some(task) = self.alive(handle) else { return };
        let grace_ms = task.kill.as_ref().and_then(|kill| kill.grace_ms);
        self.end_container(turn, handle, grace_ms);
    }

    /// Ends a default executor with all in it, each task within its own grace period.
    fn kill_default_executor(&mut self, turn: &mut Turn<'_>, handle: u64, kill: &Kill) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let most_ms = kill.grace_ms.or(task.grace_ms).unwrap_or_default();
        task.kill = Some(kill.clone());
        task.state = TaskState::Killing;
        if task.is_started() {
            turn.act(Action::StoreKill(handle));
        }
        let inside: Vec<_> =
            self.inside(handle).map(|task| (task.handle(), task.grace_ms)).collect();
        for (inner, own_ms) in inside {
            let grace_ms = own_ms.map(|own_ms| own_ms.min(most_ms));
            self.kill(turn, inner, Kill { grace_ms, ..kill.clone() });
        }
        self.end_if_empty(turn, handle);
    }

    /// Ends all containers; tasks in executors end with them.
    pub(super) fn end_all(&mut self, turn: &mut Turn<'_>) {
        for handle in self.containers(|_| true) {
            self.kill(turn, handle, Kill::new(Reason::AgentGone, ""));
        }
    }

    /// Ends all tasks that do not end anyway. Another call ends only new ones.
    pub(super) fn end_with_node(&mut self, turn: &mut Turn<'_>, lent_grace_ms: u64) {
        let why = "its machine shuts down";
        for handle in self.containers(|task| task.kill.is_none()) {
            let kill = Kill::new(Reason::AgentRestarted, why);
            let lent = self.tasks.get(&handle).filter(|task| task.revocable);
            let grace_ms = lent.and_then(|task| task.grace_ms).map(|own| own.min(lent_grace_ms));
            self.kill(turn, handle, Kill { is_loss: true, grace_ms, ..kill });
        }
    }

    /// Ends all tasks on lent resources. Another call ends only new ones.
    pub(super) fn end_lent(&mut self, turn: &mut Turn<'_>, why: &str) {
        let is_told = |task: &Task| task.kill.as_ref().is_some_and(|kill| kill.why == why);
        for handle in self.containers(|task| task.revocable && !is_told(task)) {
            let Some(task) = self.tasks.get(&handle) else { continue };
            self.kill(turn, handle, task.with_notice(Kill::immediate_preemption(why)));
        }
    }

    fn containers(&self, wanted: impl Fn(&Task) -> bool) -> Vec<u64> {
        let tasks = self.tasks.values().filter(|task| !task.has_ended());
        let own = tasks.filter(|task| !matches!(task.place, Place::InExecutor(_)));
        own.filter(|task| wanted(task)).map(Task::handle).collect()
    }

    /// Ends a task on lent resources, with its group; not one that was promoted meanwhile.
    pub(super) fn preempt(&mut self, turn: &mut Turn<'_>, handle: u64, kill: &Kill) {
        if self.tasks.get(&handle).is_some_and(|task| task.revocable) {
            for handle in self.group_of(handle) {
                self.kill(turn, handle, kill.clone());
            }
        }
    }

    /// Ends a task because its group is incomplete.
    pub(super) fn end_with_group(&mut self, turn: &mut Turn<'_>, handle: u64, why: &str) {
        if self.alive(handle).is_some_and(|task| task.kill.is_none()) {
            self.kill(turn, handle, Kill::new(Reason::GroupEnded, why));
        }
    }

    /// A task's checks have a new result.
    pub(super) fn checked(&mut self, turn: &mut Turn<'_>, handle: u64, checked: Checked) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let is_known = task.checked.as_ref().is_some_and(|it| it.sequence >= checked.sequence);
        if task.state == TaskState::Running && !is_known {
            let update = StatusUpdate::checked(&checked);
            task.checked = Some(checked);
            self.push(turn, handle, update);
        }
    }

    /// A container has ended: reports how, and ends what cannot go on without it.
    pub(super) fn ended(&mut self, turn: &mut Turn<'_>, handle: u64, mut end: End) {
        let Some(task) = self.alive(handle) else { return };
        if task.kill.as_ref().is_some_and(Kill::is_immediate_preemption) {
            end.exit = end.exit.map(|exit| exit.map(Exit::after_direct_kill));
        }
        // Its supervisor knows nothing of a warning, and an exit with 0 after one is no success.
        if let (Some(1..), Ok(Some(exit))) =
            (task.kill.as_ref().map(|it| it.warning_ms), &mut end.exit)
        {
            exit.kill_requested = true;
        }
        let update = match &end.exit {
            // At a shutdown, the system asks all processes to end.
            Ok(Some(exit)) if exit.is_requested_by_others(task.kill.is_some()) => {
                StatusUpdate::ended_by_others(exit, end.node_restarted)
            }
            Ok(Some(exit)) => StatusUpdate::exit(exit, task.kill.as_ref()),
            Ok(None) if end.node_restarted => StatusUpdate::node_restarted(),
            Ok(None) => StatusUpdate::lost("its supervisor exited without an exit status"),
            Err(error) => StatusUpdate::lost(error),
        };
        let (started_ms, finished_ms) = match &end.exit {
            Ok(Some(exit)) => (exit.started_unix_ms, exit.finished_unix_ms),
            _ => (turn.now.unix_ms, turn.now.unix_ms),
        };
        // The agent may have noticed a short task's start only after its exit.
        let finished_ms = finished_ms.max(task.updates.newest().map_or(0, |it| it.timestamp_ms));
        if end.has_started && task.state == TaskState::Staging {
            self.push_at(turn, handle, StatusUpdate::running(), started_ms);
        }
        if let Some(checked) = end.checked {
            self.checked(turn, handle, checked);
        }
        self.push_at(turn, handle, update, finished_ms);
        self.follow_end(turn, handle, end.exit.ok().flatten().as_ref());
    }

    /// Does what follows from the end of a task. An agent that died before it did that repeats it.
    pub(super) fn follow_end(&mut self, turn: &mut Turn<'_>, handle: u64, exit: Option<&Exit>) {
        let Some(task) = self.tasks.get(&handle).filter(|task| task.has_ended()) else { return };
        let (place, kill) = (task.place, task.kill.clone());
        match place {
            Place::Executor => {
                // What ended the executor from outside has ended its tasks, too.
                let is_from_outside = |last: &&StatusUpdate| {
                    last.state == TaskState::Lost && last.reason != Reason::ExecutorEnded
                };
                let lost = task.updates.newest().filter(is_from_outside);
                let end = lost.map_or_else(
                    || with_executor(exit, kill.as_ref()),
                    StatusUpdate::without_executor_status,
                );
                let inside = self.inside(handle).filter(|task| !task.has_ended());
                for inner in inside.map(Task::handle).collect::<Vec<_>>() {
                    self.push(turn, inner, end.clone());
                }
            }
            Place::InDefaultExecutor(executor) => {
                if task.state != TaskState::Finished {
                    let why = "another task of its group failed";
                    for other in self.group_of(handle) {
                        self.end_with_group(turn, other, why);
                    }
                }
                turn.act(Action::Resize(executor));
                self.end_if_empty(turn, executor);
            }
            Place::Alone | Place::DefaultExecutor | Place::InExecutor(_) => {}
        }
    }

    /// A default executor ends with the last task in it.
    pub(super) fn end_if_empty(&mut self, turn: &mut Turn<'_>, executor: u64) {
        let is_empty = self.inside(executor).all(Task::has_ended);
        let Some(task) = self.alive(executor).filter(|_| is_empty) else { return };
        if task.place == Place::DefaultExecutor && task.is_started() {
            turn.act(Action::CleanUp(executor));
            self.push(turn, executor, StatusUpdate::finished());
        }
    }
}

/// The end of a task whose executor ended before it.
fn with_executor(exit: Option<&Exit>, kill: Option<&Kill>) -> StatusUpdate {
    if exit.is_some_and(Exit::is_out_of_memory) {
        let message = "the kernel killed its executor for passing its memory limit";
        return StatusUpdate::failed(Reason::MemoryLimit, message);
    }
    match kill.map(|kill| kill.reason) {
        Some(reason @ (Reason::Preempted | Reason::FrameworkRemoved)) => {
            StatusUpdate::new(TaskState::Killed, reason, "")
        }
        Some(Reason::ExecutorSilent) => {
            StatusUpdate::failed(Reason::ExecutorSilent, "the executor did not register in time")
        }
        _ => StatusUpdate::failed(Reason::ExecutorEnded, "its executor exited"),
    }
}
