//! Executors of frameworks: they register, take their tasks, and report them.
//!
//! An executor may lose its connection at any time. What it has not received follows from the states of
//! its tasks: when it registers again, it gets the launches and the ends that it missed.

use super::{Action, Tasks, Turn};
use crate::{
    status_update::{Kill, StatusUpdate},
    task::Task,
};
use headroom_types::{
    task_status::{Reason, TaskState},
    time::Time,
};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The tasks in one executor at most. More are refused.
pub const MAX_TASKS_PER_EXECUTOR: usize = 20_000;

/// What an executor says of one of its tasks.
#[derive(Clone, Debug)]
pub struct ExecutorUpdate {
    /// The task's name.
    pub task: String,
    /// The executor's name for the update.
    pub uuid: Uuid,
    /// The task's state.
    pub state: TaskState,
    /// `mesos.v1.TaskStatus`, encoded.
    pub payload: Vec<u8>,
}

/// An executor and the tasks in it.
#[derive(Clone, Debug, Default)]
pub(super) struct Executor {
    handles: BTreeSet<u64>,
    by_name: BTreeMap<String, u64>,
    is_subscribed: bool,
    /// It must register by then.
    register_by: Option<Time>,
}

impl Executor {
    pub(super) fn handles(&self) -> impl Iterator<Item = u64> + '_ {
        self.handles.iter().copied()
    }

    pub(super) fn enter(&mut self, name: &str, handle: u64) {
        self.handles.insert(handle);
        self.by_name.insert(name.to_owned(), handle);
    }

    /// A new task may have the name of one that has ended.
    pub(super) fn leave(&mut self, name: &str, handle: u64) {
        self.handles.remove(&handle);
        if self.by_name.get(name) == Some(&handle) {
            self.by_name.remove(name);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.handles.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.handles.len() > MAX_TASKS_PER_EXECUTOR
    }

    pub(super) fn expect_registration(&mut self, by: Time) {
        if !self.is_subscribed {
            self.register_by = Some(by);
        }
    }
}

impl Tasks {
    /// An executor registers, perhaps again.
    pub(super) fn subscribed(
        &mut self,
        turn: &mut Turn<'_>,
        executor: u64,
        received: &BTreeSet<String>,
    ) {
        let Some(state) = self.executors.get_mut(&executor) else { return };
        state.is_subscribed = true;
        state.register_by = None;
        let mut groups = BTreeMap::new();
        for handle in state.handles.clone() {
            let Some(task) = self.alive(handle) else { continue };
            task.is_handed_over = !task.is_unreported() || received.contains(&task.name);
            let (is_handed_over, kill) = (task.is_handed_over, task.kill.clone());
            let first = task.order.group.map_or(handle, |group| group.first);
            match kill {
                Some(kill) => self.kill_in_executor(turn, executor, handle, &kill),
                None if !is_handed_over => {
                    groups.entry(first).or_insert_with(Vec::new).push(handle)
                }
                None => {}
            }
        }
        groups.into_values().for_each(|group| self.hand_over(turn, executor, &group));
    }

    /// Sends an executor tasks that start together, once all of them are stored.
    pub(super) fn hand_over(&mut self, turn: &mut Turn<'_>, executor: u64, group: &[u64]) {
        let is_subscribed = self.executors.get(&executor).is_some_and(|it| it.is_subscribed);
        let is_ready = |handle: &u64| {
            let task = self.tasks.get(handle);
            task.is_some_and(|it| it.is_started() && !it.has_ended() && !it.is_handed_over)
        };
        if !is_subscribed || !group.iter().all(is_ready) {
            return;
        }
        for handle in group {
            if let Some(task) = self.tasks.get_mut(handle) {
                task.is_handed_over = true;
            }
        }
        turn.act(Action::HandOver(executor, group.to_vec()));
    }

    /// Asks an executor to end a task. One that it has not received ends at once, with its group.
    pub(super) fn kill_in_executor(
        &mut self,
        turn: &mut Turn<'_>,
        executor: u64,
        handle: u64,
        kill: &Kill,
    ) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let (is_handed_over, grace_ms) = (task.is_handed_over, kill.grace_ms);
        task.kill = Some(kill.clone());
        if !task.is_started() {
            return;
        }
        if is_handed_over {
            if task.state != TaskState::Staging {
                task.state = TaskState::Killing;
            }
            let name = task.name.clone();
            // The executor may be away. The next agent asks it, too.
            turn.act(Action::StoreKill(handle));
            return turn.act(Action::KillInside(executor, name, grace_ms));
        }
        let why = "it was killed before its executor launched it";
        let why = if kill.why.is_empty() { why } else { &kill.why };
        self.push(turn, handle, StatusUpdate::new(TaskState::Killed, kill.reason, why));
        for other in self.group_of(handle) {
            self.end_with_group(turn, other, "another task of its group was killed");
        }
        turn.act(Action::Resize(executor));
    }

    /// An executor reports a task. The agent confirms the update when the disk has it.
    pub(super) fn executor_reports(
        &mut self,
        turn: &mut Turn<'_>,
        executor: u64,
        update: ExecutorUpdate,
    ) {
        let ExecutorUpdate { task: name, uuid, state, payload } = update;
        let handle = self.executors.get(&executor).and_then(|it| it.by_name.get(&name)).copied();
        let task = handle.and_then(|handle| self.tasks.get_mut(&handle));
        let Some(task) = task.filter(|task| !task.has_ended() && !task.updates.has(uuid)) else {
            let waits = |task: &Task| task.unconfirmed.contains(&uuid);
            if !handle.and_then(|handle| self.tasks.get(&handle)).is_some_and(waits) {
                turn.act(Action::Confirm(executor, name, uuid));
            }
            return;
        };
        let handle = task.handle();
        task.is_handed_over = true;
        task.unconfirmed.push(uuid);
        let update =
            StatusUpdate { executor_status: payload, ..StatusUpdate::new(state, Reason::None, "") };
        self.queue(turn, handle, uuid, update);
        if state.is_terminal() {
            turn.act(Action::Resize(executor));
        }
    }

    /// Ends executors that did not register in time.
    pub(super) fn end_silent_executors(&mut self, turn: &mut Turn<'_>) {
        let is_late =
            |executor: &Executor| executor.register_by.is_some_and(|by| turn.now.time >= by);
        let late = self.executors.iter().filter(|(_, executor)| is_late(executor));
        for handle in late.map(|(handle, _)| *handle).collect::<Vec<_>>() {
            let kill = Kill::new(Reason::ExecutorSilent, "the executor did not register in time");
            self.kill(turn, handle, Kill { grace_ms: Some(0), ..kill });
        }
    }
}
