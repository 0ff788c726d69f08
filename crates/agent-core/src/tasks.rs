//! The task manager's decisions: a function of the inputs and the time, with actions as its result.
//!
//! A task is *ordered*, *started*, *running*, perhaps *killing*, then *ended*. It is *forgotten* when its
//! framework has acknowledged its last update. The caller carries out the actions in their order and
//! feeds back what became of them, before it applies anything else.
//!
//! Any process may die between any two steps. What holds then:
//!
//! | what dies | what it leaves | what the next one does |
//! |---|---|---|
//! | the agent, before a task is started | the order, in the journal | starts the task, or the rest of its group |
//! | the agent, later | the task's documents; the task runs on | takes the task over; reports its end once |
//! | the agent, with the end of a task stored | the end, not its consequences | ends its group, its executor's tasks |
//! | a task's supervisor | no exit status | reports the task as lost, after killing its other processes |
//! | an executor | tasks without an end | the agent ends them with it |
//! | the allocator | nothing | learns all tasks from the hello; the agent repeats the updates |
//!
//! An update is stored before it is sent, where the disk allows. All updates that the agent makes have
//! uuids that a repetition shares.

mod action;
mod executors;
mod input;
mod launch;
mod recovery;
mod reports;
mod termination;

pub use action::{Action, JournalEntry};
pub use executors::{ExecutorUpdate, MAX_TASKS_PER_EXECUTOR};
pub use input::{End, Input};

use crate::task::{Place, Task};
use executors::Executor;
use headroom_types::{resources::Amounts, task_status::TaskState, time::Time};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The present moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// By a clock that nobody sets.
    pub time: Time,
    /// Milliseconds since 1970.
    pub unix_ms: u64,
}

/// One call of [`Tasks::apply`].
struct Turn<'a> {
    now: Now,
    actions: &'a mut Vec<Action>,
}

impl Turn<'_> {
    fn act(&mut self, action: Action) {
        self.actions.push(action);
    }
}

/// The node's tasks.
#[derive(Clone, Debug)]
pub struct Tasks {
    tasks: BTreeMap<u64, Task>,
    executors: BTreeMap<u64, Executor>,
    /// Orders in the journal, with their tasks that have not started.
    orders: BTreeMap<JournalEntry, BTreeSet<u64>>,
    /// How long an executor may take to register.
    registration_timeout: Duration,
    is_linked: bool,
}

impl Tasks {
    /// No tasks. `registration_timeout`: how long an executor may take to register.
    #[must_use]
    pub const fn new(registration_timeout: Duration) -> Self {
        Self {
            tasks: BTreeMap::new(),
            executors: BTreeMap::new(),
            orders: BTreeMap::new(),
            registration_timeout,
            is_linked: false,
        }
    }

    /// Takes one input and adds what follows from it to `actions`.
    pub fn apply(&mut self, now: Now, input: Input, actions: &mut Vec<Action>) {
        let turn = &mut Turn { now, actions };
        match input {
            Input::Launch(task) => self.launch(turn, *task),
            Input::LaunchGroup(tasks) => self.launch_group(turn, tasks),
            Input::Launched(handle, container) => self.launched(turn, handle, container),
            Input::NotLaunched(handle, update) => self.not_launched(turn, handle, &update),
            Input::Started(handle) => self.started(turn, handle),
            Input::Checked(handle, checked) => self.checked(turn, handle, checked),
            Input::Ended(handle, end) => self.ended(turn, handle, *end),
            Input::Kill(handle, kill) => self.kill(turn, handle, kill),
            Input::EndAll => self.end_all(turn),
            Input::EndWithNode { lent_grace_ms } => self.end_with_node(turn, lent_grace_ms),
            Input::EndLent(why) => self.end_lent(turn, why),
            Input::Preempt(handle, kill) => self.preempt(turn, handle, &kill),
            Input::Undelivered(handle) => self.undelivered(handle),
            Input::Unheard(handle) | Input::GraceOver(handle) => {
                self.end_after_notice(turn, handle)
            }
            Input::Promote(order) => self.promote(turn, *order),
            Input::Promoted { handle, memory_bytes, is_done } => {
                self.promoted(handle, memory_bytes, is_done);
            }
            Input::Subscribed(executor, received) => self.subscribed(turn, executor, &received),
            Input::Update(executor, update) => self.executor_reports(turn, executor, *update),
            Input::Acknowledged(handle, uuid) => self.acknowledged(turn, handle, uuid),
            Input::Stored(handle) => self.stored(turn, handle),
            Input::Unsent(handle) => self.unsent(handle),
            Input::Unlinked => self.is_linked = false,
            Input::Linked => self.linked(turn),
            Input::Adopt(task) => self.adopt(turn, *task),
            Input::Recovered => self.recovered(turn),
            Input::Tick => self.tick(turn),
        }
    }

    /// A task by its handle.
    #[must_use]
    pub fn get(&self, handle: u64) -> Option<&Task> {
        self.tasks.get(&handle)
    }

    /// All tasks, by their handles.
    pub fn iter(&self) -> impl Iterator<Item = &Task> {
        self.tasks.values()
    }

    /// The tasks in an executor.
    pub fn inside(&self, executor: u64) -> impl Iterator<Item = &Task> {
        let handles = self.executors.get(&executor).into_iter().flat_map(Executor::handles);
        handles.filter_map(|handle| self.tasks.get(&handle))
    }

    /// What a task holds, with the tasks in it that have not ended.
    #[must_use]
    pub fn held_by(&self, task: &Task) -> Amounts {
        let inside = self.inside(task.handle()).filter(|task| !task.has_ended());
        inside.map(|task| task.order.amounts).fold(task.order.amounts, Amounts::plus)
    }

    /// The memory limit of a task, with those of the tasks in it that have not ended.
    #[must_use]
    pub fn memory_bytes_of(&self, task: &Task) -> u64 {
        let inside = self.inside(task.handle()).filter(|task| !task.has_ended());
        inside.fold(task.memory_bytes, |sum, task| sum.saturating_add(task.memory_bytes))
    }

    fn enter(&mut self, task: Task) {
        if let Some(executor) = task.place.executor() {
            self.executors.entry(executor).or_default().enter(&task.name, task.handle());
        }
        if matches!(task.place, Place::Executor | Place::DefaultExecutor) {
            self.executors.entry(task.handle()).or_default();
        }
        self.tasks.insert(task.handle(), task);
    }

    fn leave(&mut self, handle: u64) -> Option<Task> {
        let task = self.tasks.remove(&handle)?;
        if let Some(executor) = task.place.executor()
            && let Some(executor) = self.executors.get_mut(&executor)
        {
            executor.leave(&task.name, handle);
        }
        self.executors.remove(&handle);
        Some(task)
    }

    /// A task that has not ended.
    fn alive(&mut self, handle: u64) -> Option<&mut Task> {
        self.tasks.get_mut(&handle).filter(|task| !task.has_ended())
    }

    fn all(&self) -> Vec<u64> {
        self.tasks.keys().copied().collect()
    }

    /// The tasks that were launched together with this one, and it itself.
    fn group_of(&self, handle: u64) -> Vec<u64> {
        let group = self.tasks.get(&handle).and_then(|task| task.order.group);
        let Some(group) = group else { return vec![handle] };
        let members = self.inside(group.executor).filter(|task| task.order.group == Some(group));
        members.map(Task::handle).collect()
    }

    /// Repeats what failed or found no answer.
    fn tick(&mut self, turn: &mut Turn<'_>) {
        self.end_silent_executors(turn);
        for handle in self.all() {
            self.insist(turn, handle);
            let Some(task) = self.tasks.get(&handle) else { continue };
            if !task.is_stored {
                turn.act(Action::Store(handle));
            }
            let is_running = task.state != TaskState::Staging && !task.has_ended();
            if task.promotion.is_some() && is_running {
                turn.act(Action::Promote(handle));
            }
            self.report(turn, handle);
        }
    }
}
