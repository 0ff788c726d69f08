//! The agent dies between any two of its steps. Still each task runs once and ends once, and in the end
//! nothing is left.

use headroom_agent_core::{
    exit::{Exit, FinalUsage, Outcome},
    order::StoredOrder,
    status_update::{Kill, StatusUpdate},
    task::{Place, Task},
    tasks::{Action, End, ExecutorUpdate, Input, JournalEntry, Now, Tasks},
    termination::Ending,
    update_queue::UpdateQueue,
};
use headroom_types::{
    task_status::{Reason, TaskState},
    time::Time,
};
use proptest::prelude::*;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(60);

/// What the disk and the kernel have of one task.
#[derive(Clone, Debug)]
struct Stored {
    task: Task,
    container: String,
    updates: String,
    kill: Option<Kill>,
    /// How the process ended, as the supervisor wrote it.
    exit: Option<Exit>,
}

/// An executor of a framework, outside of the agent.
#[derive(Clone, Debug, Default)]
struct Executor {
    running: BTreeSet<String>,
    received: BTreeSet<String>,
    /// Updates that the agent has not confirmed.
    updates: Vec<ExecutorUpdate>,
    is_connected: bool,
}

/// The agent's memory, and everything that outlives it.
struct World {
    tasks: Tasks,
    time: Time,
    journal: BTreeMap<JournalEntry, Vec<Task>>,
    stored: BTreeMap<u64, Stored>,
    executors: BTreeMap<u64, Executor>,
    /// All orders of the allocator.
    orders: Vec<Vec<Task>>,
    /// The updates that the frameworks received, by task, and the last one sent.
    reported: BTreeMap<u64, Vec<(Uuid, TaskState)>>,
    sent: BTreeMap<u64, Uuid>,
    refused: BTreeSet<u64>,
    runs: BTreeMap<u64, u32>,
    /// Tasks that an agent has tried to start.
    tried: BTreeSet<u64>,
    /// Number of actions until the agent dies.
    dies_after: Option<usize>,
    uuids: u128,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            tasks: Tasks::new(TIMEOUT),
            time: Time::ZERO,
            journal: BTreeMap::new(),
            stored: BTreeMap::new(),
            executors: BTreeMap::new(),
            orders: Vec::new(),
            reported: BTreeMap::new(),
            sent: BTreeMap::new(),
            refused: BTreeSet::new(),
            runs: BTreeMap::new(),
            tried: BTreeSet::new(),
            dies_after: None,
            uuids: 0,
        };
        world.apply(Input::Linked);
        world
    }

    fn apply(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut actions = Vec::new();
            self.tasks.apply(Now { time: self.time, unix_ms: 0 }, input, &mut actions);
            let mut answers = Vec::new();
            for action in actions {
                if self.dies_after == Some(0) {
                    return self.restart();
                }
                self.dies_after = self.dies_after.map(|left| left - 1);
                answers.extend(self.act(action));
            }
            answers.into_iter().rev().for_each(|answer| inputs.push_front(answer));
        }
    }

    /// The next agent finds the disk, the processes and the executors.
    fn restart(&mut self) {
        self.dies_after = None;
        self.tasks = Tasks::new(TIMEOUT);
        self.executors.values_mut().for_each(|executor| executor.is_connected = false);
        for stored in self.stored.values().cloned().collect::<Vec<_>>() {
            let updates = serde_json::from_str::<UpdateQueue>(&stored.updates).expect("updates");
            let task = stored.task.recovered(stored.container, Some(updates), stored.kill);
            self.apply(Input::Adopt(Box::new(task)));
        }
        self.journal.clone().into_values().for_each(|tasks| self.order(tasks));
        self.apply(Input::Recovered);
        for handle in self.stored.keys().copied().collect::<Vec<_>>() {
            self.notice(handle);
        }
        // The journal has the orders, so nobody needs to repeat them.
        let ordered = self.orders.iter().flatten().filter(|task| task.place == Place::Alone);
        for task in ordered {
            assert!(self.tried.contains(&task.handle()), "the order of {} is lost", task.name);
        }
        self.apply(Input::Linked);
        self.repeat_orders();
    }

    /// The allocator repeats orders for tasks that the agent neither has nor had.
    fn repeat_orders(&mut self) {
        for mut tasks in self.orders.clone() {
            let is_over = |task: &Task| {
                let handle = task.handle();
                self.refused.contains(&handle)
                    || (self.reported.contains_key(&handle) && !self.stored.contains_key(&handle))
            };
            tasks.retain(|task| !is_over(task));
            if tasks.iter().any(|task| !self.stored.contains_key(&task.handle())) {
                self.order(tasks);
            }
        }
    }

    /// The agent notices how far a process is.
    fn notice(&mut self, handle: u64) {
        let Some(stored) = self.stored.get(&handle) else { return };
        if matches!(stored.task.place, Place::DefaultExecutor | Place::InExecutor(_)) {
            return;
        }
        let exit = stored.exit.clone();
        match exit {
            None => self.apply(Input::Started(handle)),
            Some(exit) => {
                let end = End {
                    exit: Ok(Some(exit)),
                    checked: None,
                    has_started: true,
                    node_restarted: false,
                };
                self.apply(Input::Ended(handle, Box::new(end)));
            }
        }
    }

    /// The link stores an order before it passes it on.
    fn order(&mut self, mut tasks: Vec<Task>) {
        let first = tasks[0].handle();
        if tasks.len() == 1 && !self.is_of_group(first) {
            self.journal.insert(JournalEntry::Launch(first), tasks.clone());
            self.apply(Input::Launch(Box::new(tasks.remove(0))));
        } else {
            self.journal.insert(JournalEntry::Group(first), tasks.clone());
            self.apply(Input::LaunchGroup(tasks));
        }
    }

    fn is_of_group(&self, handle: u64) -> bool {
        let mut groups = self.orders.iter().filter(|tasks| tasks.len() > 1);
        groups.any(|tasks| tasks.iter().any(|task| task.handle() == handle))
    }

    fn act(&mut self, action: Action) -> Option<Input> {
        match action {
            Action::Start(handle) => {
                self.tried.insert(handle);
                let task = self.tasks.get(handle).expect("a task").clone();
                let is_told = task.place == Place::Alone && self.refused.contains(&handle);
                assert!(!is_told, "{} is started though it was reported as refused", task.name);
                // Some containers can't be started.
                if handle % 7 == 0 {
                    let update = StatusUpdate::failed(Reason::LaunchFailed, "no such user");
                    return Some(Input::NotLaunched(handle, Box::new(update)));
                }
                let of =
                    task.place.executor().filter(|_| matches!(task.place, Place::InExecutor(_)));
                let container = Uuid::from_u128(u128::from(of.unwrap_or(handle)) << 90).to_string();
                let updates = serde_json::to_string(&UpdateQueue::default()).expect("a queue");
                if task.place == Place::Executor {
                    self.executors.insert(handle, Executor::default());
                }
                if !matches!(task.place, Place::InExecutor(_)) {
                    *self.runs.entry(handle).or_default() += 1;
                }
                let stored =
                    Stored { task, container: container.clone(), updates, kill: None, exit: None };
                self.stored.insert(handle, stored);
                Some(Input::Launched(handle, container))
            }
            Action::Finish(entry) => {
                self.journal.remove(&entry);
                None
            }
            Action::Refuse(task, _) => {
                self.refused.insert(task.handle());
                None
            }
            Action::Store(handle) => {
                let updates = serde_json::to_string(&self.tasks.get(handle)?.updates);
                self.stored.get_mut(&handle)?.updates = updates.expect("JSON");
                Some(Input::Stored(handle))
            }
            Action::StoreKill(handle) => {
                self.stored.get_mut(&handle)?.kill = self.tasks.get(handle)?.kill.clone();
                None
            }
            Action::Send(handle) => {
                let oldest = self.tasks.get(handle)?.updates.iter().next()?;
                let uuid = oldest.uuid.parse().expect("a uuid");
                self.sent.insert(handle, uuid);
                let reported = self.reported.entry(handle).or_default();
                if !reported.iter().any(|(known, _)| *known == uuid) {
                    reported.push((uuid, oldest.update.state));
                }
                None
            }
            Action::Kill(handle, _) | Action::Force(handle) => {
                self.exit(handle, Outcome::Signaled(15));
                None
            }
            Action::Warn(_) => None,
            Action::ShutDown(executor, _) => Some(Input::Unheard(executor)),
            Action::HandOver(executor, tasks) => {
                let names =
                    tasks.iter().filter_map(|task| Some(self.tasks.get(*task)?.name.clone()));
                let names: Vec<_> = names.collect();
                let executor = self.executors.get_mut(&executor)?;
                if executor.is_connected {
                    for (name, handle) in names.into_iter().zip(tasks) {
                        *self.runs.entry(handle).or_default() += 1;
                        executor.running.insert(name.clone());
                        executor.received.insert(name);
                    }
                }
                None
            }
            Action::KillInside(executor, task, _) => {
                if self.executors.get(&executor)?.is_connected {
                    self.end_inside(executor, &task, TaskState::Killed);
                }
                None
            }
            Action::Confirm(executor, _, uuid) => {
                let executor = self.executors.get_mut(&executor)?;
                executor.updates.retain(|update| update.uuid != uuid);
                None
            }
            Action::CleanUp(_) => None,
            Action::Forget(task) => {
                self.stored.remove(&task.handle());
                self.executors.remove(&task.handle());
                None
            }
            Action::Promote(handle) => {
                Some(Input::Promoted { handle, memory_bytes: Some(1), is_done: true })
            }
            Action::SendState(_) | Action::RemovePayload(..) | Action::Resize(_) => None,
        }
    }

    /// A process ends; the agent has not noticed yet.
    fn exit(&mut self, handle: u64, outcome: Outcome) {
        let Some(stored) = self.stored.get_mut(&handle) else { return };
        if stored.exit.is_none() && !matches!(stored.task.place, Place::DefaultExecutor) {
            let mut ending = Ending::default();
            if stored.kill.is_some() {
                ending.request(Time::ZERO, Duration::ZERO, None);
            }
            let exit = Exit::new(outcome, &ending, [0, 0], FinalUsage::default(), Vec::new());
            stored.exit = Some(exit);
            if let Some(executor) = self.executors.get_mut(&handle) {
                *executor = Executor::default();
            }
        }
    }

    /// An executor ends one of its tasks.
    fn end_inside(&mut self, executor: u64, name: &str, state: TaskState) {
        let Some(executor) = self.executors.get_mut(&executor) else { return };
        if executor.running.remove(name) {
            self.uuids += 1;
            let uuid = Uuid::from_u128(self.uuids);
            let update = ExecutorUpdate { task: name.to_owned(), uuid, state, payload: Vec::new() };
            executor.updates.push(update);
        }
    }

    /// An executor connects if it has to, and repeats what the agent has not confirmed.
    fn executor_acts(&mut self, handle: u64) {
        let is_alive = self.stored.get(&handle).is_some_and(|stored| stored.exit.is_none());
        let Some(executor) = self.executors.get_mut(&handle).filter(|_| is_alive) else { return };
        if !std::mem::replace(&mut executor.is_connected, true) {
            let received = executor.received.clone();
            self.apply(Input::Subscribed(handle, received));
        }
        let updates = self.executors.get(&handle).map(|executor| executor.updates.clone());
        for update in updates.into_iter().flatten() {
            self.apply(Input::Update(handle, Box::new(update)));
        }
    }

    /// Completes all pending work: processes are noticed, updates are acknowledged.
    fn settle(&mut self) {
        for handle in self.stored.keys().copied().collect::<Vec<_>>() {
            self.notice(handle);
            self.executor_acts(handle);
            if let Some(uuid) = self.sent.get(&handle).copied() {
                self.apply(Input::Acknowledged(handle, uuid));
            }
        }
        self.time = self.time + Duration::from_secs(700);
        self.apply(Input::Tick);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Launch,
    LaunchGroup(u64),
    LaunchExecutor,
    /// In one of the executors.
    LaunchInside(prop::sample::Index),
    Exit(prop::sample::Index, i32),
    EndInside(prop::sample::Index),
    Kill(prop::sample::Index),
    /// The allocator repeats an order.
    Repeat,
    Settle,
    /// After this many more actions.
    Die(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let any = any::<prop::sample::Index>;
    prop_oneof![
        2 => Just(Step::Launch),
        2 => (1..4_u64).prop_map(Step::LaunchGroup),
        1 => Just(Step::LaunchExecutor),
        4 => any().prop_map(Step::LaunchInside),
        3 => (any(), 0..2).prop_map(|(task, code)| Step::Exit(task, code)),
        3 => any().prop_map(Step::EndInside),
        1 => any().prop_map(Step::Kill),
        1 => Just(Step::Repeat),
        4 => Just(Step::Settle),
        4 => (0..30_usize).prop_map(Step::Die),
    ]
}

fn task(handle: u64, place: Place) -> Task {
    let executor = matches!(place, Place::Executor | Place::DefaultExecutor);
    let executor = executor.then(|| format!("e{handle}"));
    let order = StoredOrder { handle, executor, ..StoredOrder::default() };
    Task::new(order, "f".into(), format!("t{handle}"), place)
}

fn run(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let (mut world, mut last) = (World::new(), 0);
    for step in steps {
        let order = |world: &mut World, tasks: Vec<Task>| {
            world.orders.push(tasks.clone());
            world.order(tasks);
        };
        let running: Vec<_> = world.stored.keys().copied().collect();
        match step {
            Step::Launch | Step::LaunchExecutor => {
                last += 1;
                let is_alone = matches!(step, Step::Launch);
                let place = if is_alone { Place::Alone } else { Place::Executor };
                order(&mut world, vec![task(last, place)]);
            }
            Step::LaunchGroup(count) => {
                let executor = last + 1;
                last += count + 1;
                let inside = (executor + 1..=last).map(|it| task(it, Place::InExecutor(executor)));
                let tasks = [task(executor, Place::DefaultExecutor)].into_iter().chain(inside);
                order(&mut world, tasks.collect());
            }
            Step::LaunchInside(which) if !world.executors.is_empty() => {
                last += 1;
                let executor = *which.get(&world.executors.keys().copied().collect::<Vec<_>>());
                let place = Place::InExecutor(executor);
                order(&mut world, vec![task(last, place)]);
            }
            Step::Exit(which, code) if !running.is_empty() => {
                world.exit(*which.get(&running), Outcome::Exited(code));
            }
            Step::EndInside(which) if !world.executors.is_empty() => {
                let executor = *which.get(&world.executors.keys().copied().collect::<Vec<_>>());
                if let Some(name) = world.executors[&executor].running.first().cloned() {
                    world.end_inside(executor, &name, TaskState::Finished);
                }
            }
            Step::Kill(which) if !running.is_empty() => {
                let kill = Kill::new(Reason::KilledByFramework, "");
                world.apply(Input::Kill(*which.get(&running), kill));
            }
            Step::Repeat => world.repeat_orders(),
            Step::Settle => world.settle(),
            Step::Die(after) => world.dies_after = Some(after),
            _ => {}
        }
    }
    world.dies_after = None;
    world.restart();
    for _ in 0..20 {
        world.settle();
    }
    let killed = |stored: &&Stored| stored.kill.is_some() && stored.exit.is_none();
    let killed = world.stored.values().filter(killed);
    let killed: Vec<_> = killed.filter(|it| it.task.place != Place::DefaultExecutor).collect();
    prop_assert!(killed.is_empty(), "killed, and still running: {:?}", killed);
    for _ in 0..200 {
        world.settle();
        for handle in world.stored.keys().copied().collect::<Vec<_>>() {
            world.exit(handle, Outcome::Exited(0));
        }
    }
    for handle in 1..=last {
        let reported = world.reported.get(&handle).cloned().unwrap_or_default();
        let ends = reported.iter().filter(|(_, state)| state.is_terminal()).count();
        let refused = usize::from(world.refused.contains(&handle));
        prop_assert_eq!(ends + refused, 1, "task {}: {:?}, refused {}", handle, reported, refused);
        let is_last = reported.last().is_none_or(|(_, state)| state.is_terminal());
        prop_assert!(is_last, "task {}: {:?}", handle, reported);
        prop_assert!(
            world.runs.get(&handle).is_none_or(|runs| *runs == 1),
            "task {} ran twice",
            handle
        );
    }
    prop_assert!(world.stored.is_empty() && world.journal.is_empty(), "{:?}", world.stored);
    prop_assert_eq!(world.tasks.iter().count(), 0);
    Ok(())
}

proptest! {
    #[test]
    fn each_task_runs_once_and_ends_once(steps in prop::collection::vec(step(), 1..60)) {
        run(steps)?;
    }
}

/// The next agent forgot the order until the allocator repeated it.
#[test]
fn a_kill_in_an_executor_outlives_the_agent() {
    let mut world = World::new();
    world.order(vec![task(1, Place::Executor)]);
    world.order(vec![task(2, Place::InExecutor(1))]);
    world.settle();
    let executor = world.executors.get_mut(&1).expect("it runs");
    assert!(executor.running.contains("t2"));
    executor.is_connected = false;
    world.apply(Input::Kill(2, Kill::new(Reason::KilledByFramework, "")));
    world.restart();
    (0..3).for_each(|_| world.settle());
    let reported = world.reported.get(&2).and_then(|reported| reported.last());
    assert_eq!(reported.map(|(_, state)| *state), Some(TaskState::Killed));
}
