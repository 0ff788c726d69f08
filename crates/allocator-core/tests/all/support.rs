//! A cluster of one agent and one framework.

use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask, RequestedTask},
    effect::Effect,
    machine::{Machine, Refusal, Reply, Settings},
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId, OfferId, TaskHandle},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::time::Duration;

/// The id of each status update.
pub(crate) const UUID: [u8; 16] = [7; 16];

pub(crate) struct Cluster {
    pub(crate) machine: Machine,
    pub(crate) agent: AgentId,
    pub(crate) caller: Caller,
    pub(crate) now: Time,
}

/// The registration of an agent with 8 CPUs and 8000 MiB of memory.
pub(crate) fn hello() -> AgentHello {
    let total = Amounts::of(8_000, 8_000_000).into();
    AgentHello { hostname: "n".into(), total, ..AgentHello::default() }
}

pub(crate) fn info(role: &str) -> FrameworkInfo {
    FrameworkInfo { name: "f".into(), roles: vec![role.into()], ..FrameworkInfo::default() }
}

/// A running task "t" in the first terms of a registry, as its agent names it.
pub(crate) fn held(framework: FrameworkId) -> HeldTask {
    HeldTask {
        handle: TaskHandle::from_number(ids::number(3, 9)),
        framework,
        name: "t".into(),
        role: "a".into(),
        request: Amounts::of(1_000, 1_000).into(),
        reserved: Default::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Default::default(),
    }
}

impl Cluster {
    pub(crate) fn of(hello: AgentHello, info: FrameworkInfo) -> Self {
        let mut machine = Machine::new(Settings::default(), 1);
        let mut effects = Vec::new();
        let reply = machine.apply(Time::ZERO, Command::AgentHello(hello), &mut effects).unwrap();
        let Reply::Agent(agent) = reply else { panic!("{reply:?}") };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: vec![], session: 7 };
        let reply = machine.apply(Time::ZERO, subscribe, &mut effects).unwrap();
        let Reply::Framework(framework) = reply else { panic!("{reply:?}") };
        Self { machine, agent, caller: Caller { framework, session: 7 }, now: Time::ZERO }
    }

    pub(crate) fn try_apply(&mut self, command: Command) -> Result<Vec<Effect>, Refusal> {
        let mut effects = Vec::new();
        self.machine.apply(self.now, command, &mut effects)?;
        self.machine.check(self.now).unwrap();
        Ok(effects)
    }

    pub(crate) fn apply(&mut self, command: Command) -> Vec<Effect> {
        self.try_apply(command).unwrap()
    }

    /// The only offer after the framework has revived its offers.
    pub(crate) fn offer(&mut self) -> OfferId {
        self.apply(Command::Revive(self.caller, vec![]));
        self.machine.state().offers.iter().next().unwrap().made.offer
    }

    /// Launches tasks on the only offer.
    pub(crate) fn launch(&mut self, launches: Vec<RequestedTask>) -> Vec<Effect> {
        let offers = vec![self.offer()];
        let refusal = Duration::ZERO;
        self.apply(Command::Accept {
            caller: self.caller,
            offers,
            actions: launches.into(),
            refusal,
        })
    }

    /// Reports the state of a task, as its agent does.
    pub(crate) fn status(&mut self, task: TaskHandle, state: TaskState) -> Vec<Effect> {
        let status = TaskStatus::of("?", None, state, Reason::None);
        let status = Box::new(TaskStatus { uuid: Some(UUID), exit_code: Some(3), ..status });
        self.apply(Command::Status { agent: self.agent, task, status })
    }

    pub(crate) fn acknowledge(&mut self, name: &str) -> Vec<Effect> {
        self.apply(Command::Acknowledge { caller: self.caller, task: name.into(), uuid: UUID })
    }
}
