//! Plays the jobs and the agents of a shared cluster, and times each command that they send to the core.

use crate::{
    cluster::{BenchError, amounts},
    metric::histogram,
    timing,
};
use hdrhistogram::Histogram;
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, TaskTerms, Want},
    effect::{AgentOrder, Effect, FrameworkEvent, OfferMade},
    gang::Gang,
    machine::{Machine, Reply, Settings},
    queue::Plan,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

pub(super) const WAITING_PER_ARRAY: usize = 100;
const SESSION: u64 = 1;
const AGENT_CPUS: u64 = 32;
/// What is left of them after the margin.
const LENDABLE_CPUS: u64 = 30;
const LARGE_CPUS: u64 = 28;
const GANG_TASKS: usize = 8;
/// In each step, one task finishes for so many agents.
const AGENTS_PER_EXIT: usize = 100;
/// From the order to kill a task to its exit.
const EXIT_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// It never runs out of tasks.
    Array,
    Single,
    Large,
    Gang,
}

struct Job {
    user: usize,
    kind: Kind,
    waiting: VecDeque<String>,
    /// Empty for arrays, whose tasks are independent.
    tasks: Vec<TaskHandle>,
}

#[derive(Clone, Copy)]
struct Task {
    job: FrameworkId,
    agent: AgentId,
    cpus: u64,
}

/// In nanoseconds, each with the offers that follow from the command.
pub(super) struct Latencies {
    pub(super) wall: Histogram<u64>,
    /// Empty for reports, which take little longer than reading the CPU clock.
    pub(super) cpu: Histogram<u64>,
}

impl Default for Latencies {
    fn default() -> Self {
        Self { wall: histogram(), cpu: histogram() }
    }
}

#[derive(Default)]
pub(super) struct LatenciesByCommand {
    pub(super) reports: Latencies,
    pub(super) steps: Latencies,
    pub(super) others: Latencies,
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) launches: usize,
    pub(super) preemptions: usize,
    pub(super) large_starts: usize,
    pub(super) gang_starts: usize,
}

pub(super) struct Workload {
    pub(super) latencies: LatenciesByCommand,
    pub(super) counts: Counts,
    machine: Machine,
    now: Time,
    /// Those that nobody has reacted to yet.
    effects: VecDeque<Effect>,
    /// With their tasks.
    agents: BTreeMap<AgentId, Vec<TaskHandle>>,
    jobs: BTreeMap<FrameworkId, Job>,
    tasks: BTreeMap<TaskHandle, Task>,
    /// The tasks that may be chosen to finish. Some have exited already.
    candidates: Vec<TaskHandle>,
    killed: VecDeque<(Time, TaskHandle, Reason)>,
    /// An array requests further tasks until so many wait.
    array_backlog: usize,
    last_name: usize,
}

fn request(cpus: u64) -> Amounts {
    amounts(cpus, cpus * 2_048, 0)
}

fn caller(framework: FrameworkId) -> Caller {
    Caller { framework, session: SESSION }
}

impl Job {
    fn task_cpus(&self) -> u64 {
        match self.kind {
            Kind::Array | Kind::Single => [2, 4, 8][self.user % 3],
            Kind::Large => LARGE_CPUS,
            Kind::Gang => 8,
        }
    }
}

impl Workload {
    /// A full cluster, of which the users hold between nothing and twice an equal share.
    pub(super) fn new(agents: usize, users: usize, single_jobs: usize) -> Result<Self, BenchError> {
        let mut workload = Self {
            latencies: LatenciesByCommand::default(),
            counts: Counts::default(),
            machine: Machine::new(Settings::default(), 1),
            now: Time::ZERO,
            effects: VecDeque::new(),
            agents: BTreeMap::new(),
            jobs: BTreeMap::new(),
            tasks: BTreeMap::new(),
            candidates: Vec::new(),
            killed: VecDeque::new(),
            array_backlog: 0,
            last_name: 0,
        };
        for at in 0..agents {
            workload.add_agent(at)?;
        }
        let mut arrays = Vec::new();
        for user in 0..users {
            let array = workload.submit(user, Kind::Array)?;
            let cpus = 2 * agents * LENDABLE_CPUS as usize * user / (users * users);
            workload.request_tasks(array, cpus / workload.jobs[&array].task_cpus() as usize)?;
            workload.react()?;
            arrays.push(array);
        }
        workload.array_backlog = WAITING_PER_ARRAY;
        for array in arrays {
            workload.request_tasks(array, WAITING_PER_ARRAY)?;
            workload.react()?;
        }
        let singles = (0..single_jobs).map(|at| (at % users, Kind::Single));
        let large = (0..users).step_by(50).map(|user| (user, Kind::Large));
        let gangs = (25..users).step_by(50).map(|user| (user, Kind::Gang));
        for (user, kind) in singles.chain(large).chain(gangs) {
            workload.submit(user, kind)?;
            workload.react()?;
        }
        workload.counts = Counts::default();
        workload.latencies = LatenciesByCommand::default();
        Ok(workload)
    }

    /// Lets a step pass, in which each agent reports, and some tasks exit.
    pub(super) fn run_step(&mut self) -> Result<(), BenchError> {
        let agents: Vec<_> = self.agents.keys().copied().collect();
        let between = self.machine.settings().step / agents.len() as u32;
        for (at, agent) in agents.into_iter().enumerate() {
            self.now = self.now + between;
            self.report(agent)?;
            if at.is_multiple_of(AGENTS_PER_EXIT) {
                self.finish_any_task()?;
            }
            while let Some(&(_, task, reason)) = self.killed.front().filter(|it| it.0 <= self.now) {
                self.killed.pop_front();
                self.exit(task, TaskState::Killed, reason)?;
            }
            self.react()?;
        }
        self.apply(Command::Step)?;
        self.react()
    }

    pub(super) fn waiting_tasks(&self) -> usize {
        self.jobs.values().map(|job| job.waiting.len()).sum()
    }

    /// The number of large tasks and gangs that nodes are kept for.
    pub(super) fn reservations(&self) -> usize {
        let wide = self.jobs.iter().filter(|(_, job)| matches!(job.kind, Kind::Large | Kind::Gang));
        let ids: Vec<_> = wide.map(|(id, _)| *id).collect();
        let outlooks = self.machine.state().queue().outlooks(self.now, &ids);
        outlooks.into_iter().flatten().filter(|outlook| outlook.plan != Plan::Waits).count()
    }

    /// The share of the lendable CPUs that tasks hold, by the core's own account.
    pub(super) fn fill(&self) -> f64 {
        let held: f64 = self.machine.state().agents.iter().map(|agent| agent.lent.cpus()).sum();
        held / (self.agents.len() as u64 * LENDABLE_CPUS) as f64
    }

    fn apply(&mut self, command: Command) -> Result<Reply, BenchError> {
        let is_report = matches!(command, Command::AgentReport(..));
        let latencies = match command {
            Command::AgentReport(..) => &mut self.latencies.reports,
            Command::Step => &mut self.latencies.steps,
            _ => &mut self.latencies.others,
        };
        let mut effects = Vec::new();
        let decide = || self.machine.apply(self.now, command, &mut effects);
        let (reply, took) =
            if is_report { timing::timed_without_cpu(decide) } else { timing::timed(decide) };
        latencies.wall.saturating_record(took.wall.as_nanos() as u64);
        if !is_report {
            latencies.cpu.saturating_record(took.cpu.as_nanos() as u64);
        }
        self.effects.extend(effects);
        reply.map_err(|refusal| BenchError(refusal.to_string()))
    }

    fn add_agent(&mut self, at: usize) -> Result<(), BenchError> {
        let hello = AgentHello {
            hostname: format!("node-{at:05}.example.com"),
            total: amounts(AGENT_CPUS, 131_072, 0).into(),
            lends_only: true,
            ..AgentHello::default()
        };
        let Reply::Agent(agent) = self.apply(Command::AgentHello(hello))? else {
            return Err(BenchError("an agent was not registered".to_owned()));
        };
        self.agents.insert(agent, Vec::new());
        self.report(agent)
    }

    fn report(&mut self, agent: AgentId) -> Result<(), BenchError> {
        let usage = |cpus: u64| Usage {
            cpus_milli: Some(cpus * 1_000),
            memory_milli_mib: Some(request(cpus).memory_milli_mib()),
        };
        let cpus = |task: &TaskHandle| self.tasks[task].cpus;
        let of_task = |task| TaskUsage { usage: usage(cpus(task)), ..TaskUsage::default() };
        let tasks = &self.agents[&agent];
        let report = AgentReport {
            tasks: tasks.iter().map(|task| (*task, of_task(task))).collect(),
            usage: usage(tasks.iter().map(cpus).sum()),
            system_forecast: usage(0),
            joint_forecast: usage(0),
            owners_cpus_now_milli: Some(0),
            risk_milli: Some(0),
            lending: true,
            ..AgentReport::default()
        };
        self.apply(Command::AgentReport(agent, Box::new(report))).map(drop)
    }

    fn submit(&mut self, user: usize, kind: Kind) -> Result<FrameworkId, BenchError> {
        let info = FrameworkInfo {
            name: format!("job-{}", self.last_name),
            roles: vec!["*".to_owned()],
            accepts_revocable: true,
            only_revocable: true,
            says_wants: true,
            is_job: true,
            person: format!("user-{user}"),
            // A user's endless array would keep all later jobs waiting.
            queue_priority: Some(match kind {
                Kind::Array => 0,
                Kind::Single => 1,
                Kind::Large | Kind::Gang => 2,
            }),
            terms: TaskTerms {
                time_limit: user.is_multiple_of(2).then_some(Duration::from_secs(3_600)),
                is_gang: kind == Kind::Gang,
                ..TaskTerms::default()
            },
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: Vec::new(), session: SESSION };
        let Reply::Framework(id) = self.apply(subscribe)? else {
            return Err(BenchError("a job got no framework".to_owned()));
        };
        self.jobs.insert(id, Job { user, kind, waiting: VecDeque::new(), tasks: Vec::new() });
        self.request_all(id)?;
        Ok(id)
    }

    fn request_all(&mut self, id: FrameworkId) -> Result<(), BenchError> {
        let count = match self.jobs[&id].kind {
            Kind::Array => self.array_backlog,
            Kind::Single | Kind::Large => 1,
            Kind::Gang => GANG_TASKS,
        };
        self.request_tasks(id, count)
    }

    /// Adds waiting tasks until there are `count`. Each request repeats all of them, as those of the job engine do.
    fn request_tasks(&mut self, id: FrameworkId, count: usize) -> Result<(), BenchError> {
        let Some(job) = self.jobs.get_mut(&id) else { return Ok(()) };
        while job.waiting.len() < count {
            self.last_name += 1;
            job.waiting.push_back(format!("task-{:08}", self.last_name));
        }
        let amounts = request(job.task_cpus());
        let want = |name: &String| Want { name: name.clone(), role: None, request: amounts.into() };
        let wants = job.waiting.iter().map(want).collect();
        let command = if job.kind == Kind::Gang {
            let gang = Gang { at_least: GANG_TASKS, ..Gang::default() };
            Command::WantGang { caller: caller(id), wants, gang }
        } else {
            Command::Want(caller(id), wants)
        };
        self.apply(command).map(drop)
    }

    fn react(&mut self) -> Result<(), BenchError> {
        while let Some(effect) = self.effects.pop_front() {
            match effect {
                Effect::Framework(id, FrameworkEvent::Offers(offers)) => {
                    offers.iter().try_for_each(|offer| self.answer(id, offer))?;
                }
                Effect::Agent(agent, AgentOrder::Launch(order)) => {
                    self.launch(agent, order.handle, order.framework)?;
                }
                Effect::Agent(_, AgentOrder::Kill { task, reason, .. }) => {
                    self.counts.preemptions += 1;
                    self.killed.push_back((self.now + EXIT_TIME, task, reason));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn answer(&mut self, id: FrameworkId, offer: &Arc<OfferMade>) -> Result<(), BenchError> {
        let stands = self.machine.state().offers.get(offer.offer).is_some();
        if !stands {
            return Ok(());
        }
        let Some(job) = self.jobs.get_mut(&id) else { return Ok(()) };
        let kind = job.kind;
        let amounts = request(job.task_cpus());
        let fitting = offer.resources.amounts.cpus_milli() / amounts.cpus_milli();
        let names = job.waiting.drain(..job.waiting.len().min(fitting as usize));
        let task =
            |name| RequestedTask { name, request: amounts.into(), ..RequestedTask::default() };
        let actions = Vec::from_iter(names.map(task)).into();
        let offers = vec![offer.offer];
        self.apply(Command::Accept {
            caller: caller(id),
            offers,
            actions,
            refusal: Duration::ZERO,
        })?;
        if kind == Kind::Array && self.array_backlog > 0 {
            self.request_all(id)?;
        }
        Ok(())
    }

    fn launch(
        &mut self,
        agent: AgentId,
        task: TaskHandle,
        id: FrameworkId,
    ) -> Result<(), BenchError> {
        let job =
            self.jobs.get_mut(&id).ok_or_else(|| BenchError("a launch has no job".to_owned()))?;
        if job.kind != Kind::Array {
            job.tasks.push(task);
        }
        self.counts.launches += 1;
        self.counts.large_starts += usize::from(job.kind == Kind::Large);
        self.counts.gang_starts += usize::from(job.tasks.len() == GANG_TASKS);
        self.tasks.insert(task, Task { job: id, agent, cpus: job.task_cpus() });
        self.agents.entry(agent).or_default().push(task);
        self.candidates.push(task);
        self.update(agent, task, TaskState::Running, Reason::None)
    }

    fn finish_any_task(&mut self) -> Result<(), BenchError> {
        while !self.candidates.is_empty() {
            // Fibonacci hashing of the time spreads the exits, the same way in every run.
            let hash = self.now.as_nanos().wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
            let task = self.candidates.swap_remove(hash as usize % self.candidates.len());
            if self.tasks.contains_key(&task) {
                return self.exit(task, TaskState::Finished, Reason::None);
            }
        }
        Ok(())
    }

    /// A gang exits as a whole. A preempted job waits again, and a finished one is replaced by one of its kind.
    fn exit(
        &mut self,
        task: TaskHandle,
        state: TaskState,
        reason: Reason,
    ) -> Result<(), BenchError> {
        let Some(id) = self.tasks.get(&task).map(|task| task.job) else { return Ok(()) };
        let Some(job) = self.jobs.get_mut(&id) else { return Ok(()) };
        let Job { user, kind, .. } = *job;
        let exiting = if kind == Kind::Array { vec![task] } else { std::mem::take(&mut job.tasks) };
        for task in exiting {
            let Some(Task { agent, .. }) = self.tasks.remove(&task) else { continue };
            self.agents.entry(agent).or_default().retain(|other| *other != task);
            self.update(agent, task, state, reason)?;
        }
        match (kind, state) {
            (Kind::Array, _) => Ok(()),
            (_, TaskState::Killed) => self.request_all(id),
            _ => {
                self.jobs.remove(&id);
                self.apply(Command::Unregister(caller(id)))?;
                self.submit(user, kind).map(drop)
            }
        }
    }

    fn update(
        &mut self,
        agent: AgentId,
        task: TaskHandle,
        state: TaskState,
        reason: Reason,
    ) -> Result<(), BenchError> {
        let status = Box::new(TaskStatus::of("", Some(agent), state, reason));
        self.apply(Command::Status { agent, task, status }).map(drop)
    }
}
