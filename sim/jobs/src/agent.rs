//! An agent as the core sees it. It repeats each update until that is acknowledged.

use headroom_allocator_core::{
    command::{AgentHello, Command, HeldTask},
    effect::{AgentOrder, LaunchOrder},
};
use headroom_proto::v1::{BatchTaskStatus, ContainerStatus, FailureCause, TaskInfo};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, TaskUsage},
    resources::Amounts,
    task_status::{CheckResult, Reason, TaskState, TaskStatus},
};
use prost::Message as _;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// A task whose command is this word never gets well.
pub(crate) const SICK: &str = "sick";
/// One with this word ends well as soon as it runs.
pub(crate) const BRIEF: &str = "brief";
/// So does one with this word, but it is too long for a batch.
pub(crate) const STEADY: &str = "steady";
/// One with this word is still saving its work when the test is over, if it is moved.
pub(crate) const SAVING: &str = "saving";
/// One with this word uses all the time that a kill allows it.
pub(crate) const STUBBORN: &str = "stubborn";
/// The time of each step in a task's life.
const STEP: Duration = Duration::from_millis(300);
const REPEAT: Duration = Duration::from_secs(2);

/// What is wrong with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    FailsStarts(FailureCause),
    /// Each task exits with 1.
    FailsTasks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starts,
    Warms,
    Serves,
    Ends(Reason),
    Over,
}

#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) held: HeldTask,
    pub(crate) command: String,
    /// The URI of the last file that it has got.
    pub(crate) input: Option<String>,
    pub(crate) usage: TaskUsage,
    /// Its last update, acknowledged or not.
    pub(crate) newest: Option<TaskStatus>,
    /// Its next launch may start while it runs.
    pub(crate) can_overlap: bool,
    /// The tasks of its batch that start, which are not always all.
    batch: Vec<BatchTaskStatus>,
    defect: Option<Defect>,
    phase: Phase,
    next_step: Duration,
    updates: VecDeque<TaskStatus>,
    next_update: Duration,
}

impl Task {
    pub(crate) fn serves(&self) -> bool {
        self.phase == Phase::Serves
    }

    /// Whether its program has started, and nobody has asked it to stop.
    pub(crate) fn runs(&self) -> bool {
        matches!(self.phase, Phase::Warms | Phase::Serves)
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.phase != Phase::Over
    }

    pub(crate) fn end(&mut self, state: TaskState, reason: Reason) {
        self.phase = Phase::Over;
        self.tell(state, reason, None);
    }

    /// `facts`: what its node has observed.
    pub(crate) fn end_with(
        &mut self,
        state: TaskState,
        reason: Reason,
        exit_code: Option<i32>,
        facts: &ContainerStatus,
    ) {
        self.end(state, reason);
        for update in self.updates.back_mut().into_iter().chain(&mut self.newest) {
            update.exit_code = exit_code;
            update.signal = update.signal.filter(|_| exit_code.is_none());
            // Protobuf merges messages that follow each other.
            let container = update.container.as_deref().unwrap_or_default();
            update.container = Some([container, &facts.encode_to_vec()].concat().into());
        }
    }

    pub(crate) fn exit(&mut self, code: u32) {
        let (state, reason) = match code {
            0 => (TaskState::Finished, Reason::None),
            _ => (TaskState::Failed, Reason::CommandFailed),
        };
        self.end_with(state, reason, Some(code.cast_signed()), &ContainerStatus::default());
    }

    fn tell(&mut self, state: TaskState, reason: Reason, check: Option<i32>) {
        let number = u128::from(self.held.handle.number()) << 8 | u128::from(self.stage_number());
        self.held.state = state;
        let container_id = self.held.handle.to_string();
        let run_ms = (self.command == BRIEF && state == TaskState::Finished).then_some(20);
        let (can_overlap, batch) = (self.can_overlap, self.batch.clone());
        let mut container =
            ContainerStatus { can_overlap, container_id, run_ms, batch, ..Default::default() };
        if let Some(Defect::FailsStarts(cause)) = self.defect {
            container.set_cause(cause);
        }
        self.updates.push_back(TaskStatus {
            uuid: Some(number.to_le_bytes()),
            check: check.map(|code| CheckResult::Command(Some(code))),
            signal: (reason == Reason::Preempted).then_some(9),
            container: Some(container.encode_to_vec().into()),
            ..TaskStatus::of(&self.held.name, None, state, reason)
        });
        self.newest = self.updates.back().cloned();
    }

    const fn stage_number(&self) -> u8 {
        match self.phase {
            Phase::Starts | Phase::Warms => 1,
            Phase::Serves => 2,
            Phase::Ends(_) | Phase::Over => 3,
        }
    }

    /// Has the first `count` tasks of its batch succeed. Returns those that had not.
    fn succeed(&mut self, count: usize) -> Vec<String> {
        let open = self.batch.iter_mut().take(count).filter(|one| one.succeeded_ms.is_none());
        let finish = |one: &mut BatchTaskStatus| {
            one.succeeded_ms = Some(1);
            one.task_id.clone()
        };
        open.map(finish).collect()
    }

    /// Returns the tasks that have just finished.
    fn step(&mut self) -> Vec<String> {
        match self.phase {
            Phase::Starts if matches!(self.defect, Some(Defect::FailsStarts(_))) => {
                self.end(TaskState::Failed, Reason::LaunchFailed);
            }
            Phase::Warms if self.defect == Some(Defect::FailsTasks) => self.exit(1),
            Phase::Starts => {
                self.phase = Phase::Warms;
                let finished = self.succeed(self.batch.len().saturating_sub(1));
                // Most batches are over before anybody hears that they run.
                if self.batch.is_empty() || self.held.handle.number().is_multiple_of(3) {
                    self.tell(TaskState::Running, Reason::None, None);
                }
                return finished;
            }
            Phase::Warms if [BRIEF, STEADY].contains(&self.command.as_str()) => {
                let finished = self.succeed(usize::MAX);
                self.end(TaskState::Finished, Reason::None);
                return if self.batch.is_empty() { vec![self.held.name.clone()] } else { finished };
            }
            Phase::Warms if self.command != SICK => {
                self.phase = Phase::Serves;
                self.tell(TaskState::Running, Reason::None, Some(0));
            }
            Phase::Ends(reason) => self.end(TaskState::Killed, reason),
            Phase::Warms | Phase::Serves | Phase::Over => {}
        }
        Vec::new()
    }
}

#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) id: Option<AgentId>,
    pub(crate) total: Amounts,
    pub(crate) tasks: BTreeMap<TaskHandle, Task>,
    /// The names of those that have run to their end.
    pub(crate) finished: Vec<String>,
    /// The names of all its launches.
    pub(crate) launched: Vec<String>,
    pub(crate) defect: Option<Defect>,
    pub(crate) lends_only: bool,
    /// What it reports besides its tasks.
    pub(crate) node_report: AgentReport,
    /// When it links again. `None`: it is linked.
    pub(crate) away_until: Option<Duration>,
    pub(crate) linked_at: Duration,
    hostname: String,
    stored: Vec<TaskHandle>,
}

impl Agent {
    pub(crate) fn new(number: usize, total: Amounts) -> Self {
        Self {
            id: None,
            total,
            tasks: BTreeMap::new(),
            finished: Vec::new(),
            launched: Vec::new(),
            defect: None,
            lends_only: false,
            node_report: AgentReport::default(),
            away_until: Some(Duration::ZERO),
            linked_at: Duration::ZERO,
            hostname: format!("node{number}"),
            stored: Vec::new(),
        }
    }

    pub(crate) fn is_linked_as(&self, id: AgentId) -> bool {
        self.id == Some(id) && self.away_until.is_none()
    }

    pub(crate) fn hello(&mut self) -> Command {
        self.tasks.values_mut().for_each(|task| task.next_update = Duration::ZERO);
        Command::AgentHello(AgentHello {
            agent: self.id,
            instance: self.hostname.clone(),
            hostname: self.hostname.clone(),
            total: self.total.into(),
            lends_only: self.lends_only,
            tasks: self.tasks.values().map(|task| task.held.clone()).collect(),
            ..AgentHello::default()
        })
    }

    pub(crate) fn report(&self) -> Option<Command> {
        let tasks = self.tasks.iter().map(|(handle, task)| (*handle, task.usage)).collect();
        let report = Box::new(AgentReport { tasks, ..self.node_report.clone() });
        Some(Command::AgentReport(self.id?, report))
    }

    pub(crate) fn obey(&mut self, now: Duration, order: AgentOrder) {
        match order {
            AgentOrder::Launch(order) => self.launch(now, &order),
            AgentOrder::Kill { task, reason, grace } => {
                let runs = |task: &&mut Task| !matches!(task.phase, Phase::Ends(_) | Phase::Over);
                if let Some(task) = self.tasks.get_mut(&task).filter(runs) {
                    if task.command == SAVING && reason == Reason::Preempted {
                        task.held.state = TaskState::Killing;
                        return;
                    }
                    task.phase = Phase::Ends(reason);
                    task.next_step = now + STEP;
                    if task.command == STUBBORN {
                        task.held.state = TaskState::Killing;
                        task.next_step += grace.unwrap_or_default();
                    }
                }
            }
            AgentOrder::Promote { task, request, .. } => {
                self.tasks.entry(task).and_modify(|task| task.held.request = request);
            }
            AgentOrder::Acknowledge { task: handle, uuid } => {
                let Some(task) = self.tasks.get_mut(&handle) else { return };
                if task.updates.pop_front_if(|update| update.uuid == Some(uuid)).is_some() {
                    task.next_update = now;
                }
                if !task.is_alive() && task.updates.is_empty() {
                    self.tasks.remove(&handle);
                }
            }
            _ => {}
        }
    }

    fn launch(&mut self, now: Duration, order: &LaunchOrder) {
        let info = TaskInfo::decode(&*order.payload).unwrap_or_default();
        let resources = info.resources.unwrap_or_default();
        let milli = |units: f64| (units * 1e3).round() as u64;
        let held = HeldTask {
            handle: order.handle,
            framework: order.framework,
            name: info.task_id,
            role: order.role.clone(),
            request: Amounts::of(milli(resources.cpus), milli(resources.memory_mib)).into(),
            reserved: order.reserved.clone(),
            revocable: order.revocable,
            shared_gpu: None,
            age: Duration::ZERO,
            state: TaskState::Staging,
            kind: order.kind,
        };
        let started = info.batch.into_iter().take(1 + order.handle.number() as usize % 16);
        let batch = started.map(|one| BatchTaskStatus {
            container_id: format!("{}-{}", order.handle, one.task_id),
            task_id: one.task_id,
            ..Default::default()
        });
        self.stored.push(order.handle);
        if !self.tasks.contains_key(&order.handle) {
            self.launched.push(held.name.clone());
        }
        self.tasks.entry(order.handle).or_insert_with(|| Task {
            held,
            input: info.command.as_ref().and_then(|it| it.uris.last()).map(|uri| uri.value.clone()),
            command: info.command.unwrap_or_default().shell,
            usage: TaskUsage::default(),
            newest: None,
            can_overlap: info.container.is_some(),
            batch: batch.collect(),
            defect: self.defect,
            phase: Phase::Starts,
            next_step: now + STEP,
            updates: VecDeque::new(),
            next_update: now,
        });
    }

    /// Its tasks go on, linked or not. Returns what it would send.
    pub(crate) fn step(&mut self, now: Duration) -> Vec<Command> {
        let Some(agent) = self.id else { return Vec::new() };
        let stored = Some(std::mem::take(&mut self.stored)).filter(|stored| !stored.is_empty());
        let mut said = Vec::from_iter(stored.map(|stored| Command::LaunchesStored(agent, stored)));
        for (handle, task) in &mut self.tasks {
            if now >= task.next_step {
                task.next_step = now + STEP;
                self.finished.extend(task.step());
            }
            if let Some(update) = task.updates.front().filter(|_| now >= task.next_update) {
                let latest = Some(task.held.state).filter(|latest| *latest != update.state);
                let status = Box::new(TaskStatus { latest, ..update.clone() });
                said.push(Command::Status { agent, task: *handle, status });
                task.next_update = now + REPEAT;
            }
        }
        said
    }
}
