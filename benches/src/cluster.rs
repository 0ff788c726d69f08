//! A cluster inside the core, without daemons. Its agents are full or partly full of tasks of many
//! frameworks.
//!
//! The core gets the cluster as an allocator does after a restart: from records, subscriptions and
//! the agents' registrations with their running tasks. So even 10,000 agents are ready within a
//! second.

use crate::error::BenchError;
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask, Want},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    machine::{Machine, Settings},
    record::Record,
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId, TaskHandle},
    ports::Ports,
    report::{AgentReport, TaskUsage, Usage},
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    hint::black_box,
    time::{Duration, Instant},
};

/// Number of tasks that fill an agent.
pub const SLOTS: u64 = 8;
const FRAMEWORKS_A_ROLE: usize = 10;
/// Virtual time between two commands, so short that no deadline passes during a measurement.
const BETWEEN: Duration = Duration::from_nanos(100);
const FORMER_EPOCH: u32 = 1;

/// The size of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    pub agents: usize,
    /// Number of frameworks; ten share a role.
    pub frameworks: usize,
}

/// A running task.
#[derive(Clone, Debug)]
pub struct Running {
    pub agent: AgentId,
    pub handle: TaskHandle,
    pub owner: Caller,
    /// The framework's id of the task.
    pub name: String,
}

/// The core with a cluster, and its virtual clock.
#[derive(Debug)]
pub struct Cluster {
    machine: Machine,
    now: Time,
    /// The effects of the last command.
    pub effects: Vec<Effect>,
    /// All frameworks with their sessions.
    pub frameworks: Vec<Caller>,
    pub running: Vec<Running>,
    random: u64,
    names: u64,
}

/// The resources of one task: an eighth of an agent.
#[must_use]
pub fn slot() -> Amounts {
    Amounts::of(2_000, 4_096_000).with_disk(10_240_000)
}

fn agent_total() -> Resources {
    let ports = Ports::from_ranges(&[(31_000, 32_000)]).unwrap_or_default();
    Resources { amounts: Amounts(slot().0.map(|amount| amount * SLOTS)), ports }
}

/// The final status of a task, which its framework must acknowledge.
#[must_use]
pub fn finished(task: &Running) -> TaskStatus {
    let status = TaskStatus::of(&task.name, Some(task.agent), TaskState::Finished, Reason::None);
    TaskStatus { exit_code: Some(0), uuid: Some([7; 16]), timestamp_ms: 1, ..status }
}

impl Cluster {
    /// A cluster whose frameworks accept any resources, and which has no agents yet.
    ///
    /// # Errors
    /// The core refused a command.
    pub fn without_agents(shape: Shape) -> Result<Self, BenchError> {
        let mut cluster = Self::restored(shape.frameworks, &[])?;
        cluster.subscribe(shape.frameworks)?;
        Ok(cluster)
    }

    /// A cluster with `occupied(i)` tasks on agent `i`; its frameworks want nothing yet.
    ///
    /// # Errors
    /// The core refused a command.
    pub fn occupied(
        shape: Shape,
        mut occupied: impl FnMut(&mut Self) -> u64,
    ) -> Result<Self, BenchError> {
        let ids: Vec<_> = (0..shape.agents).map(|at| AgentId::from_number(former(at))).collect();
        let mut cluster = Self::restored(shape.frameworks, &ids)?;
        cluster.subscribe(shape.frameworks)?;
        for caller in cluster.frameworks.clone() {
            cluster.apply(Command::Want(caller, Vec::new()))?;
        }
        for (at, id) in ids.iter().enumerate() {
            let tasks = occupied(&mut cluster).min(SLOTS);
            cluster.bring(*id, at, tasks)?;
        }
        Ok(cluster)
    }

    fn restored(frameworks: usize, agents: &[AgentId]) -> Result<Self, BenchError> {
        let mut machine = Machine::new(Settings::default(), FORMER_EPOCH + 1);
        let frameworks = (0..frameworks)
            .map(|at| Record::Framework(FrameworkId::from_number(former(at)), info(at).into()));
        let agents = agents
            .iter()
            .enumerate()
            .map(|(at, id)| Record::Agent(*id, hostname(at).as_str().into()));
        let restored = machine.restore(Time::ZERO, frameworks.chain(agents));
        restored.map_err(|problem| BenchError::Core(problem.to_string()))?;
        Ok(Self {
            machine,
            now: Time::ZERO,
            effects: Vec::new(),
            frameworks: Vec::new(),
            running: Vec::new(),
            random: 0x9E37_79B9_7F4A_7C15,
            names: 0,
        })
    }

    fn subscribe(&mut self, frameworks: usize) -> Result<(), BenchError> {
        for at in 0..frameworks {
            let framework = FrameworkId::from_number(former(at));
            let session = at as u64 + 1;
            self.apply(Command::Subscribe {
                framework: Some(framework),
                info: info(at),
                suppressed: Vec::new(),
                session,
            })?;
            self.frameworks.push(Caller { framework, session });
        }
        Ok(())
    }

    /// Registers an agent again with its running tasks, and sends a report of them.
    fn bring(&mut self, id: AgentId, at: usize, tasks: u64) -> Result<(), BenchError> {
        let mut hello = hello(at);
        hello.agent = Some(id);
        for _ in 0..tasks {
            let owner = self.any_framework();
            let handle = TaskHandle::from_number(former(self.running.len()));
            let name = self.new_name();
            hello.tasks.push(HeldTask {
                handle,
                framework: owner.framework,
                name: name.clone(),
                role: String::new(),
                request: slot().into(),
                reserved: Default::default(),
                revocable: false,
                shared_gpu: None,
                age: Duration::ZERO,
                state: TaskState::Running,
                kind: Default::default(),
            });
            self.running.push(Running { agent: id, handle, owner, name });
        }
        let report = report(&hello);
        self.apply(Command::AgentHello(hello))?;
        self.apply(Command::AgentReport(id, Box::new(report)))
    }

    /// Applies a command. `effects` holds its effects until the next command.
    ///
    /// # Errors
    /// The core refused the command.
    pub fn apply(&mut self, command: Command) -> Result<(), BenchError> {
        self.timed(command).map(|_| ())
    }

    /// Applies a command and returns the time the core took.
    ///
    /// # Errors
    /// The core refused the command.
    pub fn timed(&mut self, command: Command) -> Result<Duration, BenchError> {
        self.effects.clear();
        self.now = self.now + BETWEEN;
        let start = Instant::now();
        let reply = black_box(self.machine.apply(self.now, black_box(command), &mut self.effects));
        let took = start.elapsed();
        reply.map_err(|refusal| BenchError::Core(refusal.to_string()))?;
        Ok(took)
    }

    /// The first offer among the effects of the last command, and the framework it went to.
    ///
    /// # Errors
    /// There is no offer.
    pub fn offered(&self) -> Result<(FrameworkId, &OfferMade), BenchError> {
        let offered = self.effects.iter().find_map(|effect| match effect {
            Effect::Framework(to, FrameworkEvent::Offers(offers)) => {
                offers.first().map(|offer| (*to, &**offer))
            }
            _ => None,
        });
        offered.ok_or_else(|| BenchError::Core(format!("no offer in {:?}", self.effects)))
    }

    /// The launch among the effects of the last command.
    ///
    /// # Errors
    /// There is no launch.
    pub fn launched(&self) -> Result<TaskHandle, BenchError> {
        let launched = self.effects.iter().find_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => Some(order.handle),
            _ => None,
        });
        launched.ok_or_else(|| BenchError::Core(format!("no launch in {:?}", self.effects)))
    }

    /// The framework with its session.
    ///
    /// # Errors
    /// The cluster has no such framework.
    pub fn caller(&self, id: FrameworkId) -> Result<Caller, BenchError> {
        let found = self.frameworks.iter().find(|caller| caller.framework == id);
        found.copied().ok_or_else(|| BenchError::Core(format!("framework {id} is a stranger")))
    }

    /// A request for one more task of this size.
    pub fn one_more(&mut self, of: Caller, request: Amounts) -> Command {
        let name = self.new_name();
        Command::Want(of, vec![Want { name, role: None, request: request.into() }])
    }

    /// The core, to read its state.
    #[must_use]
    pub const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The core, for changes that do not show in its state.
    pub const fn machine_mut(&mut self) -> &mut Machine {
        &mut self.machine
    }

    /// A framework chosen at random.
    pub fn any_framework(&mut self) -> Caller {
        let at = self.below(self.frameworks.len());
        self.frameworks[at]
    }

    /// A task name that has not been used before.
    pub fn new_name(&mut self) -> String {
        self.names += 1;
        format!("task-{:08}", self.names)
    }

    /// A pseudorandom number below `bound`; the sequence is the same in every run (xorshift).
    pub fn below(&mut self, bound: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % bound.max(1) as u64) as usize
    }
}

/// The id number that a former allocator gave its object number `at`.
fn former(at: usize) -> u64 {
    ids::number(FORMER_EPOCH, at as u64 + 1)
}

fn hostname(at: usize) -> String {
    format!("node-{at:05}.example.com")
}

fn info(at: usize) -> FrameworkInfo {
    FrameworkInfo {
        name: format!("framework-{at}"),
        roles: vec![format!("role-{}", at / FRAMEWORKS_A_ROLE)],
        failover_timeout: Duration::from_secs(3_600),
        ..FrameworkInfo::default()
    }
}

/// The registration of an agent without tasks.
#[must_use]
pub fn hello(at: usize) -> AgentHello {
    AgentHello {
        agent: None,
        hostname: hostname(at),
        total: agent_total(),
        attributes: [("rack".to_owned(), format!("r{}", at / 40))].into(),
        ..AgentHello::default()
    }
}

/// A report whose tasks use a tenth of their resources and are predicted to use a fifth, so that
/// the rest can be offered as revocable.
fn report(hello: &AgentHello) -> AgentReport {
    let part = |of: Amounts, divisor| Usage {
        cpus_milli: Some(of.cpus_milli() / divisor),
        memory_milli_mib: Some(of.memory_milli_mib() / divisor),
    };
    let tasks = hello.tasks.iter().map(|task| {
        let usage = TaskUsage {
            usage: part(slot(), 10),
            forecast: part(slot(), 5),
            wait_ms: Some(1.0),
            ..TaskUsage::default()
        };
        (task.handle, usage)
    });
    AgentReport {
        tasks: tasks.collect(),
        usage: part(agent_total().amounts, 10),
        system_forecast: part(agent_total().amounts, 50),
        lending: true,
        ..AgentReport::default()
    }
}
