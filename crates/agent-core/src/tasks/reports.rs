//! Status updates on their way to the allocator, and their acknowledgements.
//!
//! While no stream stands nothing is sent: the next hello names all tasks, and their updates follow the
//! welcome.

use super::{Action, Executor, Tasks, Turn};
use crate::{status_update::StatusUpdate, task::Place};
use uuid::Uuid;

impl Tasks {
    /// Reports a new state of a task by an update of the agent's own.
    pub(super) fn push(&mut self, turn: &mut Turn<'_>, handle: u64, update: StatusUpdate) {
        self.push_at(turn, handle, update, turn.now.unix_ms);
    }

    /// The same for what has happened earlier, perhaps while no agent ran.
    pub(super) fn push_at(
        &mut self,
        turn: &mut Turn<'_>,
        handle: u64,
        update: StatusUpdate,
        unix_ms: u64,
    ) {
        if let Some(task) = self.tasks.get(&handle) {
            let uuid = task.uuid_of(&update);
            self.enqueue(turn, handle, uuid, update.at(unix_ms));
        }
    }

    /// Queues an update that an executor has sent just now.
    pub(super) fn queue(
        &mut self,
        turn: &mut Turn<'_>,
        handle: u64,
        uuid: Uuid,
        update: StatusUpdate,
    ) {
        self.enqueue(turn, handle, uuid, update.at(turn.now.unix_ms));
    }

    /// Queues an update. If an older one is not acknowledged yet, the allocator learns the new state at
    /// once, and frees the resources of a task that has ended.
    fn enqueue(&mut self, turn: &mut Turn<'_>, handle: u64, uuid: Uuid, update: StatusUpdate) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let update = update.with_checks(task.checked.as_ref());
        let is_new_state = task.state != update.state;
        task.state = update.state;
        task.is_stored = false;
        let gone = task.updates.push(uuid, update).filter(|gone| gone.has_status_file);
        let hides_newest = task.updates.hides_newest();
        turn.act(Action::Store(handle));
        if let Some(gone) = gone {
            turn.act(Action::RemovePayload(handle, gone.uuid));
        }
        self.report(turn, handle);
        if is_new_state && hides_newest {
            self.report_state(turn, handle);
        }
    }

    /// Sends the oldest unacknowledged update of a task, unless it is on its way.
    pub(super) fn report(&mut self, turn: &mut Turn<'_>, handle: u64) {
        let Some(task) = self.tasks.get_mut(&handle).filter(|_| self.is_linked) else { return };
        if task.updates.due(turn.now.time).is_some() {
            task.updates.note_sent(turn.now.time);
            turn.act(Action::Send(handle));
        }
    }

    pub(super) fn report_state(&self, turn: &mut Turn<'_>, handle: u64) {
        if self.is_linked {
            turn.act(Action::SendState(handle));
        }
    }

    /// A slow allocator: the next tick tries again.
    pub(super) fn unsent(&mut self, handle: u64) {
        if let Some(task) = self.tasks.get_mut(&handle) {
            task.updates.send_again();
        }
    }

    /// A new stream stands: the allocator may have missed the updates that the old one carried.
    pub(super) fn linked(&mut self, turn: &mut Turn<'_>) {
        self.is_linked = true;
        for handle in self.all() {
            self.unsent(handle);
            self.report(turn, handle);
        }
    }

    /// The disk has a task's updates, so its executor need not repeat them.
    pub(super) fn stored(&mut self, turn: &mut Turn<'_>, handle: u64) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        task.is_stored = true;
        task.updates.drop_long_payloads();
        let confirmed = std::mem::take(&mut task.unconfirmed);
        if let Place::InExecutor(executor) = task.place {
            for uuid in confirmed {
                turn.act(Action::Confirm(executor, task.name.clone(), uuid));
            }
        }
    }

    /// A framework has acknowledged an update: the next one follows, or the task is forgotten.
    pub(super) fn acknowledged(&mut self, turn: &mut Turn<'_>, handle: u64, uuid: Uuid) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        let Some(acknowledged) = task.updates.acknowledge(uuid) else { return };
        task.is_stored = false;
        if self.forget_if_over(turn, handle) {
            return;
        }
        turn.act(Action::Store(handle));
        if acknowledged.has_status_file {
            turn.act(Action::RemovePayload(handle, acknowledged.uuid));
        }
        self.report(turn, handle);
    }

    /// Forgets a task that has ended, once every update of it and of the tasks in it is acknowledged.
    pub(super) fn forget_if_over(&mut self, turn: &mut Turn<'_>, handle: u64) -> bool {
        let is_over = self.tasks.get(&handle).is_some_and(|task| task.is_over());
        if !is_over || !self.executors.get(&handle).is_none_or(Executor::is_empty) {
            return false;
        }
        let Some(task) = self.leave(handle) else { return false };
        let executor = task.place.executor();
        turn.act(Action::Forget(Box::new(task)));
        if let Some(executor) = executor {
            self.forget_if_over(turn, executor);
        }
        true
    }
}
