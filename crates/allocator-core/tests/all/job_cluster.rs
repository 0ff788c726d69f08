//! Nodes, and jobs that launch on each offer.

use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, TaskTerms, Want},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    machine::{Machine, Refusal, Reply, Settings},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::{AgentReport, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

/// Tasks may take so long after a preemption, but exit at once.
pub(crate) const SIGNAL_LEAD: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Job {
    pub(crate) name: &'static str,
    pub(crate) role: &'static str,
    pub(crate) cpus: u64,
    pub(crate) left: usize,
    pub(crate) seconds: u64,
    pub(crate) time_limit_s: Option<u64>,
    pub(crate) is_service: bool,
}

pub(crate) struct Running {
    framework: FrameworkId,
    name: String,
    pub(crate) agent: AgentId,
    exits: Time,
    killed_for: Option<Reason>,
}

pub(crate) struct Cluster {
    pub(crate) machine: Machine,
    pub(crate) agents: Vec<AgentId>,
    pub(crate) now: Time,
    lends: bool,
    jobs: BTreeMap<FrameworkId, Job>,
    pub(crate) running: BTreeMap<TaskHandle, Running>,
    /// The name of each task's job.
    pub(crate) started: String,
    /// The same of the tasks that the allocator has killed.
    pub(crate) killed: String,
}

pub(crate) fn size(cpus: u64) -> Amounts {
    Amounts::of(1_000 * cpus, 1_000_000 * cpus)
}

fn caller(framework: FrameworkId) -> Caller {
    Caller { framework, session: 1 }
}

impl Cluster {
    pub(crate) fn with_cpus(cpus: u64) -> Self {
        Self::new(&[cpus], false)
    }

    /// Nodes with so many CPUs. Jobs use guaranteed resources, or with `lends` only lent ones.
    pub(crate) fn new(nodes: &[u64], lends: bool) -> Self {
        let settings =
            Settings { cpu_margin_milli: 0, memory_margin_milli: 0, ..Settings::default() };
        let mut machine = Machine::new(settings, 1);
        let mut add = |(at, cpus): (usize, &u64)| {
            let hello = AgentHello {
                hostname: format!("node{at}"),
                total: size(*cpus).into(),
                lends_only: lends,
                ..AgentHello::default()
            };
            let reply = machine.apply(Time::ZERO, Command::AgentHello(hello), &mut Vec::new());
            let Ok(Reply::Agent(agent)) = reply else { panic!("{reply:?}") };
            agent
        };
        let agents = nodes.iter().enumerate().map(&mut add).collect();
        // An offer at time zero could not be told from none.
        let now = Time::ZERO + Duration::from_secs(1);
        let (jobs, running, started, killed) = Default::default();
        let mut cluster = Self { machine, agents, now, lends, jobs, running, started, killed };
        cluster.report();
        cluster
    }

    pub(crate) fn submit(&mut self, user: &str, priority: i32, job: Job) -> FrameworkId {
        self.try_submit(user, priority, job).unwrap()
    }

    pub(crate) fn try_submit(
        &mut self,
        user: &str,
        priority: i32,
        job: Job,
    ) -> Result<FrameworkId, Refusal> {
        let time_limit = job.time_limit_s.map(Duration::from_secs);
        let info = FrameworkInfo {
            name: job.name.to_owned(),
            roles: vec![job.role.to_owned()],
            says_wants: true,
            accepts_revocable: self.lends,
            only_revocable: self.lends,
            person: user.to_owned(),
            queue_priority: (!job.is_service).then_some(priority),
            hands_over: job.is_service,
            terms: TaskTerms { time_limit, signal_lead: SIGNAL_LEAD, ..TaskTerms::default() },
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: vec![], session: 1 };
        let reply = self.machine.apply(self.now, subscribe, &mut Vec::new())?;
        let Reply::Framework(id) = reply else { panic!("{reply:?}") };
        let want =
            |at| Want { name: format!("t{at:03}"), role: None, request: size(job.cpus).into() };
        let wants = (0..job.left).map(want).collect();
        self.jobs.insert(id, job);
        self.apply(Command::Want(caller(id), wants));
        Ok(id)
    }

    /// The CPUs that the tasks of the jobs with this name hold.
    pub(crate) fn held_cpus(&self, name: &str) -> u64 {
        let jobs = self.running.values().map(|task| &self.jobs[&task.framework]);
        jobs.filter(|job| job.name == name).map(|job| job.cpus).sum()
    }

    fn report(&mut self) {
        let idle = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };
        let report = AgentReport {
            usage: idle,
            system_forecast: idle,
            joint_forecast: idle,
            owners_cpus_now_milli: Some(0),
            lending: self.lends,
            ..AgentReport::default()
        };
        for agent in self.agents.clone() {
            self.apply(Command::AgentReport(agent, Box::new(report.clone())));
        }
    }

    pub(crate) fn apply(&mut self, command: Command) {
        let mut commands = VecDeque::from([command]);
        while let Some(command) = commands.pop_front() {
            let mut effects = Vec::new();
            self.machine.apply(self.now, command, &mut effects).unwrap();
            effects.into_iter().for_each(|effect| commands.extend(self.answer(effect)));
        }
    }

    fn answer(&mut self, effect: Effect) -> Vec<Command> {
        match effect {
            Effect::Framework(id, FrameworkEvent::Offers(made)) => {
                let by_agent = made.chunk_by(|one, other| one.agent == other.agent);
                by_agent.map(|offers| self.accept(id, offers)).collect()
            }
            Effect::Agent(agent, AgentOrder::Launch(order)) => {
                let job = &self.jobs[&order.framework];
                self.started += job.name;
                let task = Running {
                    framework: order.framework,
                    name: String::from_utf8(order.payload.clone()).unwrap(),
                    agent,
                    exits: self.now + Duration::from_secs(job.seconds),
                    killed_for: None,
                };
                let status =
                    TaskStatus::of(&task.name, Some(agent), TaskState::Running, Reason::None);
                self.running.insert(order.handle, task);
                vec![Command::Status { agent, task: order.handle, status: Box::new(status) }]
            }
            Effect::Agent(_, AgentOrder::Kill { task, reason, .. }) => {
                let task = self.running.get_mut(&task).unwrap();
                self.killed += self.jobs[&task.framework].name;
                task.exits = self.now;
                task.killed_for = Some(reason);
                vec![]
            }
            _ => vec![],
        }
    }

    /// Launches as many tasks as fit into the offers of one agent.
    fn accept(&mut self, id: FrameworkId, made: &[Arc<OfferMade>]) -> Command {
        let job = self.jobs.get_mut(&id).unwrap();
        let cpus_milli: u64 = made.iter().map(|it| it.resources.amounts.cpus_milli()).sum();
        let launches = (0..cpus_milli / 1_000 / job.cpus).map(|_| {
            job.left -= 1;
            let name = format!("t{:03}", job.left);
            RequestedTask {
                payload: name.clone().into_bytes(),
                name,
                request: size(job.cpus).into(),
                ..RequestedTask::default()
            }
        });
        let actions = launches.collect::<Vec<_>>().into();
        let offers = made.iter().map(|it| it.offer).collect();
        Command::Accept { caller: caller(id), offers, actions, refusal: Duration::ZERO }
    }

    pub(crate) fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            let now = self.now;
            let exited: Vec<_> = self.running.extract_if(.., |_, task| task.exits <= now).collect();
            for (task, Running { framework, name, agent, killed_for, .. }) in exited {
                let state =
                    if killed_for.is_some() { TaskState::Killed } else { TaskState::Finished };
                let status =
                    TaskStatus::of(&name, Some(agent), state, killed_for.unwrap_or(Reason::None));
                let status = Box::new(TaskStatus { uuid: Some([1; 16]), ..status });
                self.apply(Command::Status { agent, task, status });
                self.apply(Command::Acknowledge {
                    caller: caller(framework),
                    task: name,
                    uuid: [1; 16],
                });
            }
            self.report();
            self.apply(Command::Step);
        }
    }
}

/// An array of tasks with one CPU that run for a second.
pub(crate) const fn job(name: &'static str, left: usize) -> Job {
    Job { name, role: "*", cpus: 1, left, seconds: 1, time_limit_s: None, is_service: false }
}

/// The same with tasks that outlast each test.
pub(crate) const fn endless(name: &'static str, left: usize) -> Job {
    Job { seconds: 1_000_000, ..job(name, left) }
}
