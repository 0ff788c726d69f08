//! The core with a cluster, built as an allocator builds it after a restart.

use crate::timing::{self, Took};
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, HeldTask},
    effect::{Effect, FrameworkEvent, OfferMade},
    epoch::Epoch,
    machine::{Machine, Settings},
    record::Record,
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId, TaskHandle},
    ports::Ports,
    resources::{Amounts, Resources},
    task_status::TaskState,
    time::Time,
};
use std::{fmt, hint::black_box, sync::Arc, time::Duration};
use thiserror::Error;

/// Virtual time between two commands, so short that no deadline passes during a measurement.
const BETWEEN: Duration = Duration::from_nanos(100);
const FORMER_EPOCH: u32 = 1;
/// Tasks of each agent where agents have several.
pub(crate) const TASKS_AN_AGENT: usize = 10;
/// The longest time for which a decline can refuse offers.
pub(crate) const FOR_EVER: Duration = headroom_allocator_core::filter::MAX_REFUSAL;

/// The core's answer did not fit the workload.
#[derive(Debug, Error)]
#[error("{0}")]
pub(crate) struct BenchError(pub(crate) String);

/// The size of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) agents: usize,
    pub(crate) frameworks: usize,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{} x {}", self.agents, self.frameworks))
    }
}

/// The core, and its virtual clock.
pub(crate) struct Cluster {
    pub(crate) machine: Machine,
    now: Time,
    pub(crate) effects: Vec<Effect>,
    pub(crate) callers: Vec<Caller>,
    /// Outstanding offers, by framework.
    pub(crate) out: Vec<Vec<Arc<OfferMade>>>,
    /// Whether the CPU time of each command is measured.
    pub(crate) reads_cpu_clock: bool,
    random: u64,
    names: u64,
}

/// The id number that a former allocator gave its object number `at`.
pub(crate) fn former(at: usize) -> u64 {
    ids::number(FORMER_EPOCH, at as u64 + 1)
}

/// `cpus`, and MiB of memory and of disk.
pub(crate) const fn amounts(cpus: u64, memory_mib: u64, disk_mib: u64) -> Amounts {
    Amounts::of(cpus * 1_000, memory_mib * 1_000).with_disk(disk_mib * 1_000)
}

/// An agent of Mesos' benchmarks: 24 CPUs, 4 GiB of memory, 4 GiB of disk, 1,001 ports.
pub(crate) fn total() -> Resources {
    let ports = Ports::from_ranges(&[(31_000, 32_000)]).unwrap_or_default();
    Resources { amounts: amounts(24, 4_096, 4_096), ports }
}

/// The used resources of such an agent: two thirds of each amount, and 16 ranges of ports.
pub(crate) fn in_use() -> Resources {
    let ranges: Vec<_> = (0..16).map(|at| (31_000 + at * 60, 31_000 + at * 60 + 30)).collect();
    let ports = Ports::from_ranges(&ranges).unwrap_or_default();
    Resources { amounts: amounts(16, 2_014, 1_024), ports }
}

pub(crate) fn hello(at: usize, total: Resources) -> AgentHello {
    AgentHello {
        agent: Some(AgentId::from_number(former(at))),
        hostname: format!("node-{at:05}.example.com"),
        total,
        ..AgentHello::default()
    }
}

/// A task that is already running when its agent registers.
pub(crate) fn held(number: usize, framework: usize, request: Resources) -> HeldTask {
    HeldTask {
        handle: TaskHandle::from_number(former(number)),
        framework: FrameworkId::from_number(former(framework)),
        name: format!("task-{number:07}"),
        role: String::new(),
        request,
        reserved: Default::default(),
        revocable: false,
        shared_gpu: None,
        age: Duration::ZERO,
        state: TaskState::Running,
        kind: Default::default(),
    }
}

impl Cluster {
    /// A core that has restored its records. All frameworks are subscribed; no node has registered
    /// yet.
    pub(crate) fn new(
        agents: usize,
        frameworks: impl IntoIterator<Item = FrameworkInfo>,
    ) -> Result<Self, BenchError> {
        let infos: Vec<_> = frameworks.into_iter().collect();
        // Frameworks that join later have ids of the former epoch too.
        let epoch = Epoch { number: FORMER_EPOCH + 1, complete_since: FORMER_EPOCH + 1 };
        let mut machine = Machine::new(Settings::default(), epoch);
        let framework = |(at, info): (usize, &FrameworkInfo)| {
            Record::Framework(FrameworkId::from_number(former(at)), info.clone().into())
        };
        let agent = |at| Record::Agent(AgentId::from_number(former(at)), "".into());
        let records = infos.iter().enumerate().map(framework).chain((0..agents).map(agent));
        machine.restore(Time::ZERO, records).map_err(|problem| BenchError(problem.to_string()))?;
        let mut cluster = Self {
            machine,
            now: Time::ZERO,
            effects: Vec::new(),
            callers: Vec::new(),
            out: Vec::new(),
            reads_cpu_clock: true,
            random: 0x9E37_79B9_7F4A_7C15,
            names: 0,
        };
        for info in infos {
            cluster.subscribe(info)?;
        }
        Ok(cluster)
    }

    /// Subscribes one more framework. Returns the time the core took.
    pub(crate) fn subscribe(&mut self, info: FrameworkInfo) -> Result<Took, BenchError> {
        let at = self.callers.len();
        let (framework, session) = (FrameworkId::from_number(former(at)), at as u64 + 1);
        self.callers.push(Caller { framework, session });
        self.out.resize(self.callers.len(), Vec::new());
        self.apply(Command::Subscribe {
            framework: Some(framework),
            info,
            suppressed: Vec::new(),
            session,
        })
    }

    /// A cluster whose frameworks share one role and accept any resources.
    pub(crate) fn with_one_role(shape: Shape) -> Result<Self, BenchError> {
        Self::new(shape.agents, (0..shape.frameworks).map(|at| info(at, "role")))
    }

    /// Registers an agent of Mesos' benchmarks with its used resources. Returns the time the core
    /// took.
    pub(crate) fn add_used_agent(&mut self, at: usize) -> Result<Took, BenchError> {
        let task = held(at, at % self.callers.len(), in_use());
        let hello = AgentHello { tasks: vec![task], ..hello(at, total()) };
        self.apply(Command::AgentHello(hello))
    }

    /// Applies a command and makes the offers that follow from it. Returns the time the core took.
    pub(crate) fn apply(&mut self, command: Command) -> Result<Took, BenchError> {
        self.timed(|machine, now, effects| {
            let reply = machine.apply(now, command, effects);
            reply.map(|_| ()).map_err(|refusal| BenchError(refusal.to_string()))
        })
    }

    /// Applies a command without making offers. Returns the time the core took.
    pub(crate) fn decide(&mut self, command: Command) -> Result<Took, BenchError> {
        self.timed(|machine, now, effects| {
            let reply = machine.decide(now, command, effects);
            reply.map(|_| ()).map_err(|refusal| BenchError(refusal.to_string()))
        })
    }

    /// Makes all offers that are possible now. Returns the time the core took.
    pub(crate) fn offer(&mut self) -> Result<Took, BenchError> {
        self.timed(|machine, now, effects| {
            machine.make_offers(now, effects);
            Ok(())
        })
    }

    fn timed(
        &mut self,
        act: impl FnOnce(&mut Machine, Time, &mut Vec<Effect>) -> Result<(), BenchError>,
    ) -> Result<Took, BenchError> {
        self.effects.clear();
        self.now = self.now + BETWEEN;
        let act = || black_box(act(&mut self.machine, self.now, &mut self.effects));
        let (done, took) =
            if self.reads_cpu_clock { timing::timed(act) } else { timing::timed_without_cpu(act) };
        done?;
        for effect in self.effects.extract_if(.., |effect| {
            matches!(effect, Effect::Framework(_, FrameworkEvent::Offers(_)))
        }) {
            if let Effect::Framework(to, FrameworkEvent::Offers(offers)) = effect {
                self.out[to.count() as usize - 1].extend(offers);
            }
        }
        Ok(took)
    }

    /// Number of outstanding offers.
    pub(crate) fn outstanding_offers(&self) -> usize {
        self.out.iter().map(Vec::len).sum()
    }

    /// Declines all offers of all frameworks and refuses new ones of the same resources for
    /// `refusal`. Makes no new offers. Returns the time the core took.
    pub(crate) fn decline_all(&mut self, refusal: Duration) -> Result<Took, BenchError> {
        let mut sum = Took::default();
        for at in 0..self.callers.len() {
            let offers: Vec<_> = self.out[at].drain(..).map(|made| made.offer).collect();
            if !offers.is_empty() {
                sum +=
                    self.decide(Command::Decline { caller: self.callers[at], offers, refusal })?;
            }
        }
        Ok(sum)
    }

    /// Lets a step pass, after which the shortest filters have ended. Makes no offers. Returns the time
    /// the core took.
    pub(crate) fn wait_a_step(&mut self) -> Result<Took, BenchError> {
        self.now = self.now + self.machine.settings().step;
        self.decide(Command::Wake)
    }

    /// Marks every agent as changed, as after a change of quota, so that the next cycle considers
    /// all.
    pub(crate) fn mark_all_changed(&mut self) -> Result<(), BenchError> {
        self.decide(Command::SetQuota("*".to_owned(), None)).map(|_| ())
    }

    /// A task name that has not been used before.
    pub(crate) fn new_name(&mut self) -> String {
        self.names += 1;
        format!("new-{:08}", self.names)
    }

    /// A pseudorandom number below `bound`; the sequence is the same in every run (xorshift).
    pub(crate) fn random_below(&mut self, bound: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % bound.max(1) as u64) as usize
    }
}

/// A framework that survives a disconnection.
pub(crate) fn info(at: usize, role: &str) -> FrameworkInfo {
    FrameworkInfo {
        name: format!("framework-{at}"),
        roles: vec![role.to_owned()],
        failover_timeout: Duration::from_secs(3_600),
        ..FrameworkInfo::default()
    }
}
