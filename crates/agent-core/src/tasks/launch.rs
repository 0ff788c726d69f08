//! Launch orders. Each is idempotent, and stays in the journal until all its tasks are started or refused.

use super::{Action, Executor, JournalEntry, MAX_TASKS_PER_EXECUTOR, Tasks, Turn};
use crate::{
    order::{Group, StoredOrder},
    status_update::StatusUpdate,
    task::{Place, Task},
};
use headroom_types::task_status::{Reason, TaskState};
use std::collections::BTreeSet;

impl Tasks {
    /// An order that arrives twice launches one task.
    pub(super) fn launch(&mut self, turn: &mut Turn<'_>, task: Task) {
        let handle = task.handle();
        let is_new = !self.tasks.contains_key(&handle);
        self.note_order(turn, JournalEntry::Launch(handle), is_new.then_some(handle));
        if is_new {
            self.launch_all(turn, vec![task]);
        }
    }

    /// Launches tasks that run together, and their executor if it is new.
    pub(super) fn launch_group(&mut self, turn: &mut Turn<'_>, mut tasks: Vec<Task>) {
        let Some(entry) = tasks.first().map(|task| JournalEntry::Group(task.handle())) else {
            return;
        };
        let first = tasks.iter().find(|task| task.place.executor().is_some()).map(Task::handle);
        for task in &mut tasks {
            let executor = task.place.executor();
            let group = executor.zip(first).map(|(executor, first)| Group { executor, first });
            task.order.group = group;
        }
        tasks.retain(|task| !self.tasks.contains_key(&task.handle()));
        self.note_order(turn, entry, tasks.iter().map(Task::handle));
        self.launch_all(turn, tasks);
    }

    /// Starts new tasks: all of them, or none.
    fn launch_all(&mut self, turn: &mut Turn<'_>, tasks: Vec<Task>) {
        let handles: Vec<_> = tasks.iter().map(Task::handle).collect();
        tasks.into_iter().for_each(|task| self.enter(task));
        for handle in &handles {
            self.place_in_executor(*handle);
        }
        let mut inside =
            handles.iter().filter_map(|handle| self.tasks.get(handle)?.place.executor());
        let executor = inside.next_back();
        if let Some(update) = executor.and_then(|executor| self.refusal(executor)) {
            let tasks: Vec<_> = handles.iter().filter_map(|handle| self.leave(*handle)).collect();
            return tasks.into_iter().for_each(|task| self.refuse(turn, task, &update));
        }
        self.start(turn, executor, &handles);
    }

    /// The order names an executor. The table of tasks has the executor's kind.
    fn place_in_executor(&mut self, handle: u64) {
        let executor = self.tasks.get(&handle).and_then(|task| task.place.executor());
        let Some(executor) = executor.and_then(|executor| self.tasks.get(&executor)) else {
            return;
        };
        let (executor, is_default) = (executor.handle(), executor.place == Place::DefaultExecutor);
        if let Some(task) = self.tasks.get_mut(&handle).filter(|_| is_default) {
            task.place = Place::InDefaultExecutor(executor);
            task.order.group.get_or_insert(Group { executor, first: handle });
        }
    }

    /// Notes which tasks of an order are to be started. The journal may have the order again because the
    /// allocator has repeated it.
    fn note_order(
        &mut self,
        turn: &mut Turn<'_>,
        entry: JournalEntry,
        new: impl IntoIterator<Item = u64>,
    ) {
        let new: BTreeSet<_> = new.into_iter().collect();
        if !new.is_empty() {
            self.orders.insert(entry, new);
        } else if !self.orders.contains_key(&entry) {
            turn.act(Action::Finish(entry));
        }
    }

    /// A task is started or refused.
    fn settle(&mut self, turn: &mut Turn<'_>, handle: u64) {
        self.orders.retain(|entry, waiting| {
            if waiting.remove(&handle) && waiting.is_empty() {
                turn.act(Action::Finish(*entry));
            }
            !waiting.is_empty()
        });
    }

    /// Why no task can be launched in an executor.
    fn refusal(&self, executor: u64) -> Option<StatusUpdate> {
        let task = self.tasks.get(&executor).filter(|task| !task.has_ended());
        let is_open = task.is_some_and(|task| match task.place {
            Place::DefaultExecutor => task.kill.is_none(),
            place => place == Place::Executor,
        });
        if !is_open {
            return Some(StatusUpdate::dropped());
        }
        let is_full = self.executors.get(&executor).is_some_and(Executor::is_full);
        let why = || format!("at most {MAX_TASKS_PER_EXECUTOR} tasks run in one executor");
        is_full.then(|| StatusUpdate::failed(Reason::LaunchFailed, why()))
    }

    fn refuse(&mut self, turn: &mut Turn<'_>, task: Task, update: &StatusUpdate) {
        // The next agent must not start what this one has reported as refused.
        self.settle(turn, task.handle());
        if self.is_linked {
            let update = update.clone().at(turn.now.unix_ms);
            turn.act(Action::Refuse(Box::new(task), Box::new(update)));
        }
    }

    /// Starts tasks of the table. Those in an executor wait until that is started.
    fn start(&mut self, turn: &mut Turn<'_>, executor: Option<u64>, handles: &[u64]) {
        let is_ready = |executor: u64| self.tasks.get(&executor).is_some_and(Task::is_started);
        let waits = !handles.is_empty();
        if let Some(executor) = executor.filter(|executor| waits && is_ready(*executor)) {
            // They need the room from the first moment on.
            turn.act(Action::Resize(executor));
        }
        for handle in handles {
            let executor = self.tasks.get(handle).and_then(|task| task.place.executor());
            if executor.is_none_or(is_ready) {
                turn.act(Action::Start(*handle));
            }
        }
    }

    pub(super) fn launched(&mut self, turn: &mut Turn<'_>, handle: u64, container: String) {
        self.settle(turn, handle);
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        task.container = container;
        let (place, kill) = (task.place, task.kill.clone());
        if place == Place::DefaultExecutor {
            self.push(turn, handle, StatusUpdate::running());
        }
        if matches!(place, Place::Executor | Place::DefaultExecutor) {
            let waiting: Vec<_> = self.inside(handle).map(Task::handle).collect();
            self.start(turn, Some(handle), &waiting);
        }
        if let Some(kill) = kill {
            self.kill(turn, handle, kill);
        } else if let Place::InExecutor(executor) = place {
            self.hand_over(turn, executor, &self.group_of(handle));
        }
    }

    /// A task could not be started. Neither are those that need it.
    pub(super) fn not_launched(&mut self, turn: &mut Turn<'_>, handle: u64, update: &StatusUpdate) {
        let others = self.group_of(handle);
        let inside: Vec<_> = self.inside(handle).map(Task::handle).collect();
        let Some(task) = self.leave(handle) else { return };
        let executor = task.place.executor();
        self.refuse(turn, task, update);
        for inner in inside {
            if let Some(task) = self.leave(inner) {
                self.refuse(turn, task, &StatusUpdate::dropped());
            }
        }
        for other in others {
            let why = "another task of its group could not be started";
            self.end_with_group(turn, other, why);
        }
        if let Some(executor) = executor {
            turn.act(Action::Resize(executor));
            self.end_if_empty(turn, executor);
        }
    }

    /// A task executes its own program.
    pub(super) fn started(&mut self, turn: &mut Turn<'_>, handle: u64) {
        let Some(task) = self.alive(handle) else { return };
        let waits = task.promotion.is_some();
        if task.state == TaskState::Staging {
            self.push(turn, handle, StatusUpdate::running());
        }
        // An executor cannot register before its image is pulled and its files are fetched.
        if let Some(executor) = self.executors.get_mut(&handle) {
            executor.expect_registration(turn.now.time + self.registration_timeout);
        }
        if waits {
            turn.act(Action::Promote(handle));
        }
    }

    /// A promotion waits until the task has started: before that, the task is about to join the cgroups
    /// that it was launched for.
    pub(super) fn promote(&mut self, turn: &mut Turn<'_>, order: StoredOrder) {
        let handle = order.handle;
        let Some(task) = self.alive(handle) else { return };
        if matches!(task.place, Place::InExecutor(_)) {
            return;
        }
        let StoredOrder { amounts, ports, reserved, .. } = order;
        task.promotion = Some(StoredOrder { amounts, ports, reserved, ..task.order.clone() });
        if task.state != TaskState::Staging {
            turn.act(Action::Promote(handle));
        }
    }

    pub(super) fn promoted(&mut self, handle: u64, memory_bytes: Option<u64>, is_done: bool) {
        let Some(task) = self.tasks.get_mut(&handle) else { return };
        if let (Some(bytes), Some(order)) = (memory_bytes, &task.promotion) {
            task.order = order.clone();
            task.memory_bytes = bytes;
            task.revocable = false;
        }
        if is_done {
            task.promotion = None;
        }
    }
}
