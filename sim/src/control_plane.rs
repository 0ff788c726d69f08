//! The allocator's core and the job engine, wired together as in the daemon, on a simulated clock.
//!
//! A simulation plays the nodes and the users. It calls [`ControlPlane::run_turns`], carries out the orders, and calls
//! [`ControlPlane::make_offers`], until [`ControlPlane::is_settled`].

use headroom_allocator_core::{
    accept::RequestedTask,
    command::{AgentHello, Caller, Command, FrameworkInfo, TaskTerms},
    effect::{AgentOrder, Effect},
    machine::{DEFAULT_REFUSAL, Machine, Refusal, Reply, Settings, State},
};
use headroom_jobs::{
    attempt::Container,
    context::{Action, Now, Start},
    engine::{Engine, Moment, Submission},
    job::Summary,
    limits::Limits,
    spec::{GangSpec, JobSpec, Kind, TaskSpec},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::{Time, millis},
};
use std::time::Duration;

const SESSION: u64 = 1;

/// A queued job that runs on lent resources.
#[derive(Debug)]
pub(crate) struct NewJob {
    pub(crate) user: String,
    /// Its name is the job's. With indices, they are the ranks of a gang.
    pub(crate) task: TaskSpec,
    pub(crate) time_limit: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct ControlPlane {
    /// The time since the start of the simulation.
    pub(crate) now: Duration,
    pub(crate) engine: Engine,
    machine: Machine,
    /// Those that the nodes have not carried out yet.
    orders: Vec<(AgentId, AgentOrder)>,
}

impl ControlPlane {
    pub(crate) fn new(settings: Settings, limits: Limits) -> Self {
        Self {
            now: Duration::ZERO,
            engine: Engine::new(SESSION, limits, |_| Container::default()),
            machine: Machine::new(settings, 1),
            orders: Vec::new(),
        }
    }

    pub(crate) fn at(&self) -> Now {
        Now { time: Time::ZERO + self.now, unix_ms: millis(self.now) }
    }

    pub(crate) fn state(&self) -> &State {
        self.machine.state()
    }

    /// When the core or a job next acts by itself.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        let deadlines = [self.machine.next_deadline(), self.engine.next_deadline()];
        deadlines.into_iter().flatten().min().map(|due| due.since(Time::ZERO))
    }

    pub(crate) fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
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

    /// Registers a node that only lends.
    pub(crate) fn add_node(&mut self, name: &str, total: Amounts) -> Result<AgentId, Refusal> {
        let hello = AgentHello {
            hostname: name.to_owned(),
            total: total.into(),
            lends_only: true,
            ..AgentHello::default()
        };
        match self.decide(Command::AgentHello(hello))? {
            Reply::Agent(agent) => Ok(agent),
            _ => Err(Refusal::Invalid(format!("node {name} was not registered"))),
        }
    }

    /// Sends a task's status update.
    pub(crate) fn update(
        &mut self,
        agent: AgentId,
        task: TaskHandle,
        state: TaskState,
        reason: Reason,
    ) -> Result<(), Refusal> {
        let status = Box::new(TaskStatus::of("", Some(agent), state, reason));
        self.decide(Command::Status { agent, task, status }).map(drop)
    }

    pub(crate) fn submit(&mut self, job: NewJob) -> Result<FrameworkId, Refusal> {
        let NewJob { user, task, time_limit } = job;
        let name = task.name.clone();
        let is_gang = task.indices.is_some();
        let info = FrameworkInfo {
            name: name.clone(),
            roles: vec!["*".to_owned()],
            accepts_revocable: true,
            only_revocable: true,
            says_wants: true,
            is_job: true,
            person: user.clone(),
            queue_priority: Some(0),
            terms: TaskTerms { time_limit, is_gang, ..TaskTerms::default() },
            ..FrameworkInfo::default()
        };
        let subscribe =
            Command::Subscribe { framework: None, info, suppressed: Vec::new(), session: SESSION };
        let Reply::Framework(framework) = self.decide(subscribe)? else {
            return Err(Refusal::Invalid(format!("{name} has got no framework")));
        };
        let kind = if is_gang { Kind::Gang } else { Kind::Task };
        let gang = is_gang.then(GangSpec::default);
        let submission = Submission {
            summary: Summary { name, kind, owner: user, ..Summary::default() },
            spec: JobSpec { tasks: vec![task], gang, ..JobSpec::default() },
            ..Submission::default()
        };
        let moment = Moment { now: self.at(), next_handle: self.machine.next_handle() };
        self.engine.submit(moment, submission, |_, _: &_, _: &_| Ok(framework))?;
        Ok(framework)
    }

    /// Gives each job that is due its turn, and passes on what it asks for.
    pub(crate) fn run_turns(&mut self) -> Result<(), Refusal> {
        while let Some((number, actions)) = self.engine.turn(self.at(), &self.machine) {
            actions.into_iter().try_for_each(|action| self.act(number, action))?;
        }
        // Nobody reads them here.
        self.engine.take_changed();
        self.engine.take_events();
        Ok(())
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

    pub(crate) fn take_orders(&mut self) -> Vec<(AgentId, AgentOrder)> {
        std::mem::take(&mut self.orders)
    }

    pub(crate) fn make_offers(&mut self) {
        let mut effects = Vec::new();
        self.machine.make_offers(self.at().time, &mut effects);
        self.observe(effects);
    }

    /// Whether no job and no node has anything left to do at this time.
    pub(crate) fn is_settled(&self) -> bool {
        self.orders.is_empty() && self.engine.next_deadline().is_none_or(|due| due > self.at().time)
    }

    /// Frees the memory of the finished jobs that exceed the engine's bound on history.
    pub(crate) fn trim_history(&mut self) {
        self.engine.expire(self.at(), self.machine.state());
        self.engine.save(&mut Vec::new());
    }
}
