//! The replay: the core, the job engine and the nodes, in steps of simulated time.

use super::{
    arguments::LongJobsError,
    node::{Node, Task},
    servers::Servers,
    summary::JobRecord,
};
use headroom_agent_core::reclaim::Policy;
use headroom_allocator_core::{
    accept::RequestedTask,
    command::{AgentHello, Caller, Command, FrameworkInfo, Queue},
    effect::{AgentOrder, Effect},
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{DEFAULT_REFUSAL, Machine, Refusal, Reply, Settings},
    resources::Amounts,
    tasks::{Reason, TaskState, TaskStatus},
    time::{Time, millis},
};
use headroom_jobs::{
    attempt::Container,
    context::{Action, Now, Start},
    engine::{Engine, Moment, Packed, Submission, UploadKind, Uploaded},
    job::Summary,
    limits::Limits,
    spec::CheckpointSpec,
    spec::{JobSpec, TaskSpec},
    stored::Archive,
};
use std::{collections::BTreeMap, time::Duration};

const SESSION: u64 = 1;
/// How long a task takes to load its checkpoint.
const LOADING: Duration = Duration::from_secs(60);
/// The replay is given up so long after the last arrival.
const MAX_OVERTIME: Duration = Duration::from_secs(60 * 86_400);

/// The jobs of one replay. All have the same size.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) request: Amounts,
    /// How long one takes with all its CPUs.
    pub(super) length: Duration,
    /// After how much work it saves a checkpoint.
    pub(super) checkpoint: Option<Duration>,
    /// The step in which each is submitted, in order.
    pub(super) arrivals: Vec<usize>,
}

pub(super) struct Cluster<'a> {
    workload: &'a Workload,
    step: Duration,
    now: Duration,
    machine: Machine,
    engine: Engine,
    nodes: BTreeMap<AgentId, Node<'a>>,
    jobs: Vec<JobRecord>,
    by_framework: BTreeMap<FrameworkId, usize>,
    /// Those that the nodes have not carried out yet.
    orders: Vec<(AgentId, AgentOrder)>,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(servers: &'a Servers, workload: &'a Workload) -> Result<Self, Refusal> {
        let step = servers.step;
        let settings = Settings { step, agent_timeout: step * 10, ..Settings::default() };
        let mut cluster = Self {
            workload,
            step,
            now: Duration::ZERO,
            machine: Machine::new(settings, 1),
            engine: Engine::new(SESSION, Limits::default(), |_| Container::default()),
            nodes: BTreeMap::new(),
            jobs: Vec::new(),
            by_framework: BTreeMap::new(),
            orders: Vec::new(),
        };
        for server in &servers.all {
            let (hostname, total) = (server.name.clone(), server.total.into());
            let hello = AgentHello { hostname, total, lends_only: true, ..AgentHello::default() };
            if let Reply::Agent(agent) = cluster.decide(Command::AgentHello(hello))? {
                cluster.nodes.insert(agent, Node::new(agent, server, workload.request));
            }
        }
        Ok(cluster)
    }

    /// Runs until all jobs have finished.
    pub(super) fn run(mut self) -> Result<Vec<JobRecord>, LongJobsError> {
        let mut arrivals = self.workload.arrivals.iter().peekable();
        let last_arrival = self.step * self.workload.arrivals.last().map_or(0, |at| *at as u32);
        for step in 0.. {
            self.now = self.step * (step as u32 + 1);
            self.work()?;
            self.follow_owners(step)?;
            while arrivals.next_if(|at| **at <= step).is_some() {
                self.submit()?;
            }
            self.decide(Command::Step)?;
            self.settle()?;
            let left = self.engine.unfinished_below(u64::MAX).count();
            if left == 0 && arrivals.peek().is_none() {
                break;
            } else if self.now > last_arrival + MAX_OVERTIME {
                return Err(LongJobsError::NeverDone(left));
            }
        }
        Ok(self.jobs)
    }

    fn at(&self) -> Now {
        Now { time: Time::ZERO + self.now, unix_ms: millis(self.now) }
    }

    fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
        let mut effects = Vec::new();
        let reply = self.machine.decide(self.at().time, command, &mut effects);
        self.observe(effects);
        reply
    }

    fn observe(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            self.engine.observe(self.at(), &self.machine, &effect);
            if let Effect::Agent(agent, order) = effect {
                self.orders.push((agent, order));
            }
        }
    }

    fn report(
        &mut self,
        agent: AgentId,
        task: TaskHandle,
        state: TaskState,
    ) -> Result<(), Refusal> {
        let reason = if state == TaskState::Killed { Reason::Preempted } else { Reason::None };
        let status = Box::new(TaskStatus::of("", Some(agent), state, reason));
        self.decide(Command::Status { agent, task, status }).map(drop)
    }

    /// Has the tasks work for the step that ends now.
    fn work(&mut self) -> Result<(), Refusal> {
        let Workload { length, checkpoint, .. } = *self.workload;
        let mut finished = Vec::new();
        for node in self.nodes.values_mut() {
            let speed = node.speed();
            node.tasks.retain_mut(|task| {
                let (job, time) = (&mut self.jobs[task.job], self.step.mul_f64(speed));
                task.unsaved += time.saturating_sub(task.loading);
                task.loading = task.loading.saturating_sub(time);
                if let Some(spare) = (job.saved + task.unsaved).checked_sub(length) {
                    job.finished = self.now - spare.div_f64(speed);
                    finished.push((node.agent, task.handle));
                    return false;
                }
                if checkpoint.is_some_and(|interval| task.unsaved >= interval) {
                    job.saved += std::mem::take(&mut task.unsaved);
                }
                true
            });
        }
        finished
            .into_iter()
            .try_for_each(|(agent, task)| self.report(agent, task, TaskState::Finished))
    }

    /// The owners' usage changes. The nodes reclaim what they have to, and report.
    fn follow_owners(&mut self, step: usize) -> Result<(), Refusal> {
        let (now, mut killed, mut reports) = (self.at().time, Vec::new(), Vec::new());
        for node in self.nodes.values_mut() {
            node.begin_step(now, step);
            // It checks again when tasks have been frozen for as long as it allows, and once more after each kill.
            let checks = (0..).map(|count| now + Policy::default().max_frozen * count);
            for (count, time) in checks.take_while(|time| *time < now + self.step).enumerate() {
                let victims = node.reclaim(time);
                if victims.is_empty() && count > 0 {
                    break;
                }
                killed.extend(victims.into_iter().map(|task| (node.agent, task)));
            }
            reports.push(Command::AgentReport(node.agent, Box::new(node.report(self.step))));
        }
        killed.into_iter().try_for_each(|(agent, task)| self.lose(agent, task))?;
        reports.into_iter().try_for_each(|report| self.decide(report).map(drop))
    }

    fn lose(&mut self, agent: AgentId, task: Task) -> Result<(), Refusal> {
        let job = &mut self.jobs[task.job];
        job.lost += task.unsaved;
        job.preemptions += 1;
        self.report(agent, task.handle, TaskState::Killed)
    }

    fn submit(&mut self) -> Result<(), Refusal> {
        let name = format!("job{}", self.jobs.len());
        let info = FrameworkInfo {
            name: name.clone(),
            roles: vec!["*".to_owned()],
            accepts_revocable: true,
            only_revocable: true,
            says_wants: true,
            is_job: true,
            queue: Some(Queue { name: "user".into(), priority: 0 }),
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: Vec::new(), session: SESSION };
        let Reply::Framework(framework) = self.decide(subscribe)? else {
            return Err(Refusal::Invalid(format!("{name} has got no framework")));
        };
        // The directory is uploaded in the step in which the program has changed it.
        let checkpoint = self.workload.checkpoint.map(|_| CheckpointSpec::default());
        let task = TaskSpec {
            name: name.clone(),
            request: self.workload.request,
            checkpoint,
            ..TaskSpec::default()
        };
        let submission = Submission {
            summary: Summary { name, ..Summary::default() },
            spec: JobSpec { tasks: vec![task], ..JobSpec::default() },
            ..Submission::default()
        };
        let moment = Moment { now: self.at(), next_handle: self.machine.next_handle() };
        self.engine.submit(moment, submission, |_, _: &_, _: &_| Ok(framework))?;
        self.by_framework.insert(framework, self.jobs.len());
        self.jobs.push(JobRecord { submitted: self.now, ..JobRecord::default() });
        Ok(())
    }

    /// Lets jobs, core and nodes answer each other until nothing is left to do.
    fn settle(&mut self) -> Result<(), Refusal> {
        loop {
            while let Some((number, actions)) = self.engine.turn(self.at(), &self.machine) {
                actions.into_iter().try_for_each(|action| self.act(number, action))?;
            }
            self.upload_checkpoints()?;
            for (agent, order) in std::mem::take(&mut self.orders) {
                self.obey(agent, order)?;
            }
            let mut effects = Vec::new();
            self.machine.make_offers(self.at().time, &mut effects);
            self.observe(effects);
            if self.engine.next_deadline().is_none_or(|due| due > self.at().time) {
                // Nobody reads them here.
                self.engine.take_changed();
                self.engine.take_events();
                return Ok(());
            }
        }
    }

    fn upload_checkpoints(&mut self) -> Result<(), Refusal> {
        for order in self.engine.take_uploads(self.at().time, usize::MAX, |_| true) {
            let answers = order.uploads.iter().map(|upload| {
                match self.jobs[self.by_framework[&upload.framework]].saved {
                    saved if order.kind != UploadKind::Output && !saved.is_zero() => {
                        let archive =
                            Archive { id: millis(saved).to_string(), ..Archive::default() };
                        Uploaded::Archives(Packed { archives: vec![archive], ..Packed::default() })
                    }
                    _ => Uploaded::Unchanged,
                }
            });
            let answers = answers.collect();
            self.engine.uploaded(self.at(), order, answers);
        }
        self.engine
            .take_commands()
            .into_iter()
            .try_for_each(|command| self.decide(command).map(drop))
    }

    fn act(&mut self, number: u64, action: Action) -> Result<(), Refusal> {
        let framework = self.engine.job(number).and_then(|job| job.framework);
        let command = match (action, framework) {
            (Action::Core(command), _) => *command,
            (Action::Launch(offer, starts), Some(framework)) => {
                let task = |start: Start| RequestedTask {
                    name: start.name,
                    request: start.resources,
                    ..RequestedTask::default()
                };
                Command::Accept {
                    caller: Caller { framework, session: SESSION },
                    offers: vec![offer.offer],
                    actions: Vec::from_iter(starts.into_iter().map(task)).into(),
                    refusal: DEFAULT_REFUSAL,
                }
            }
            _ => return Ok(()),
        };
        self.decide(command).map(drop)
    }

    fn obey(&mut self, agent: AgentId, order: AgentOrder) -> Result<(), Refusal> {
        let since = self.at().time;
        let Some(node) = self.nodes.get_mut(&agent) else { return Ok(()) };
        match order {
            AgentOrder::Launch(order) => {
                let (handle, job) = (order.handle, self.by_framework[&order.framework]);
                let loading = if self.jobs[job].saved.is_zero() { Duration::ZERO } else { LOADING };
                node.tasks.push(Task { handle, job, since, unsaved: Duration::ZERO, loading });
                self.report(agent, handle, TaskState::Running)
            }
            AgentOrder::Kill { task: handle, .. } => {
                let task = node.tasks.extract_if(.., |task| task.handle == handle).next();
                task.map_or(Ok(()), |task| self.lose(agent, task))
            }
            _ => Ok(()),
        }
    }
}
