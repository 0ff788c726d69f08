//! Connects the job engine ([`headroom_jobs`]) with the core, and converts between its types and the wire's. It does no
//! I/O: the core's thread runs it, and so does `sim/jobs`.

pub mod backup;
mod credentials;
pub mod ended;
pub mod events;
mod launch;
mod limits;
pub mod overview;
pub mod queue;
pub mod records;
pub mod results_of;
pub mod secrets;
pub mod spec;
pub mod submission;
pub mod usage;

use crate::convert::{task::container_status, task_metadata};
use credentials::Credentials;
use headroom_allocator_core::{
    agent_status::Standing,
    command::Command,
    effect::{AgentOrder, Effect, Fact},
    machine::{Machine, Refusal, Reply, State},
    record::{NotRestored, Record},
};
use headroom_jobs::{
    context::{Action, Event, Now},
    engine::{Engine, Moment, Retry, Selected, Submission, Update},
    error::JobError,
    job::{Job, Summary},
    limits::Limits,
    spec::JobSpec,
};
use headroom_proto::{jobs::MAX_DIRECTORY_NODES, v1};
use headroom_tls::Key;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    task_status::Reason,
};
use std::{collections::BTreeMap, time::Duration};
use tracing::warn;

/// Later events are dropped.
const MAX_WAITING_EVENTS: usize = 20_000;
/// Maximum number of turns before the core's thread takes its next inputs.
const MAX_TURNS: usize = 4_096;

/// The core, for one decision.
#[derive(Debug)]
pub struct Core<'a> {
    pub now: Now,
    pub machine: &'a mut Machine,
    pub effects: &'a mut Vec<Effect>,
}

/// What the engine needs done outside the core's thread.
#[derive(Debug)]
pub enum Request {
    /// The answer goes to [`Engine::authorized`].
    Authorize {
        number: u64,
        token: u64,
        principal: String,
        specification: Box<v1::FrameworkInfo>,
    },
    Peers(Vec<AgentId>, v1::Peers),
}

#[derive(Debug)]
pub struct Jobs {
    pub engine: Engine,
    pub requests: Vec<Request>,
    /// They wait here until they are durable and published.
    pub events: Vec<v1::EventRecord>,
    credentials: Credentials,
    /// How many streams hold each job's lease. They outlast a term.
    attached: BTreeMap<u64, usize>,
}

impl Core<'_> {
    fn moment(&self) -> Moment {
        Moment { now: self.now, next_handle: self.machine.next_handle() }
    }

    pub fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
        self.machine.decide(self.now.time, command, self.effects)
    }

    /// Subscribes the engine as a job's framework.
    fn subscriber(
        &mut self,
        session: u64,
    ) -> impl FnOnce(Option<FrameworkId>, &Summary, &JobSpec) -> Result<FrameworkId, Refusal> {
        move |framework, summary, job| {
            let info = spec::framework(summary, job)?;
            match self.decide(Command::Subscribe {
                framework,
                info,
                suppressed: Vec::new(),
                session,
            })? {
                Reply::Framework(id) => Ok(id),
                other => Err(Refusal::Invalid(format!("a subscription was answered by {other:?}"))),
            }
        }
    }
}

impl Jobs {
    /// The jobs of a term that begins with these records, which `state` has restored. `session` must be a secret.
    ///
    /// # Errors
    /// A record is damaged.
    pub fn restore(
        now: Now,
        state: &State,
        records: &[Record],
        session: u64,
        limits: Limits,
    ) -> Result<Self, NotRestored> {
        let mut engine = Engine::new(session, limits, |bytes| {
            records::container_in(container_status(Some(bytes)).unwrap_or_default())
        });
        engine.restore(now, state, records)?;
        let mut jobs = Self {
            engine,
            requests: Vec::new(),
            events: Vec::new(),
            credentials: Credentials::default(),
            attached: BTreeMap::new(),
        };
        jobs.take_engine_events(now);
        Ok(jobs)
    }

    #[cfg(test)]
    pub(crate) fn empty() -> Self {
        let machine = Machine::new(Default::default(), 1);
        let now = Now { time: Default::default(), unix_ms: 0 };
        Self::restore(now, machine.state(), &[], 1, Limits::default()).unwrap()
    }

    /// Those of the term that follows this one in the same process.
    pub(crate) fn next_term(
        &self,
        now: Now,
        state: &State,
        records: &[Record],
    ) -> Result<Self, NotRestored> {
        let mut next =
            Self::restore(now, state, records, self.engine.session(), self.engine.limits())?;
        next.attached.clone_from(&self.attached);
        self.attached.keys().for_each(|number| next.engine.set_attached(now, *number, true, true));
        Ok(self.credentials.cluster_key().cloned().into_iter().fold(next, Self::with_cluster_key))
    }

    /// Gives jobs credentials, also those that run already.
    pub fn with_cluster_key(mut self, key: Key) -> Self {
        self.credentials = Credentials::new(key);
        let started =
            self.engine.unfinished_below(u64::MAX).filter(|job| job.header().started_ms.is_some());
        started.for_each(|job| _ = self.credentials.issue(job));
        self
    }

    /// The live job that the key with this fingerprint proves.
    pub(crate) fn proved_by(&self, fingerprint: &str) -> Option<&Job> {
        self.engine.job(self.credentials.job_of(fingerprint)?)
    }

    /// Whether the tasks of such a job would get their secrets now.
    pub fn check_secrets(&self, job: &Summary, state: &State) -> Result<(), secrets::Unavailable> {
        secrets::variables(job, &state.access, self.credentials.cluster_key()).map(drop)
    }

    pub fn worker_ticket(&self, job: &Job) -> Option<String> {
        self.credentials.worker_ticket(job)
    }

    /// Gives a job its record back that the registry has lost, by the description of a task that an agent has brought.
    pub(crate) fn adopt_orphan(
        &mut self,
        now: Now,
        state: &State,
        id: FrameworkId,
        about: Option<&[u8]>,
    ) {
        let framework =
            state.frameworks.get(&id).filter(|_| self.engine.of_framework(id).is_none());
        let Some((framework, job)) =
            framework.and_then(|it| Some((it, task_metadata::job(about?)?)))
        else {
            return;
        };
        let summary = Summary {
            name: headroom_proto::jobs::job_name(&job.framework_name)
                .unwrap_or(&job.framework_name)
                .to_owned(),
            kind: records::KINDS
                .iter()
                .find(|(_, wire)| *wire as i32 == job.kind)
                .map(|(kind, _)| *kind)
                .unwrap_or_default(),
            role: framework.info.roles.join(", "),
            command: task_metadata::shown(about).command,
            labels: task_metadata::labels(about),
            owner: job.owner,
            framework_name: job.framework_name,
            user: job.user,
            principal: job.principal,
            ..Summary::default()
        };
        self.engine.insert_orphan(now, job.number, summary, id);
    }

    /// Gives the engine the effects of the core's last command, and completes the launch orders among them.
    pub fn observe(&mut self, now: Now, machine: &Machine, effects: &mut [Effect]) {
        for effect in effects {
            match effect {
                Effect::Agent(_, AgentOrder::Launch(order)) => {
                    if let Some(job) = self.engine.of_framework(order.framework) {
                        launch::add_context(order, job, self.credentials.issue(job));
                        let key = self.credentials.cluster_key();
                        let access = &machine.state().access;
                        launch::add_secrets(order, secrets::variables(job.summary(), access, key));
                    }
                }
                Effect::Note(Fact::Ended(ended)) if ended.status.reason == Reason::Preempted => {
                    self.emit(events::preempted(
                        self.engine.of_framework(ended.task.framework),
                        ended,
                        now,
                    ));
                }
                _ => {}
            }
            self.engine.observe(now, machine, effect);
        }
        self.take_engine_events(now);
    }

    fn take_engine_events(&mut self, now: Now) {
        for (number, event) in self.engine.take_events() {
            if matches!(event, Event::Finished) {
                self.credentials.revoke(number);
            }
            let record = self.engine.job(number).map(|job| events::of_job(job, &event, now));
            record.into_iter().for_each(|record| self.emit(record));
        }
    }

    fn emit(&mut self, event: v1::EventRecord) {
        if self.events.len() < MAX_WAITING_EVENTS {
            self.events.push(event);
        }
    }

    /// The events of jobs that have finished after this time, unless they wait here.
    pub fn results_since(&self, time_ms: u64) -> Vec<v1::EventRecord> {
        let finished = self.engine.finished_since(time_ms.saturating_add(1)).rev();
        let unpublished =
            finished.filter(|job| self.events.iter().all(|event| event.job != job.number()));
        unpublished.map(events::result).collect()
    }

    /// Gives the jobs the turns that are due, and observes their effects. `inspect` sees each command before the core
    /// does, and may withhold it. Returns whether there was a turn.
    pub fn settle(
        &mut self,
        core: &mut Core<'_>,
        mut inspect: impl FnMut(&Machine, &Command) -> bool,
    ) -> bool {
        let mut turns = usize::from(self.announce_uploads(core));
        while turns < MAX_TURNS
            && let Some((number, actions)) = self.engine.turn(core.now, core.machine)
        {
            turns += 1;
            self.announce_uploads(core);
            for action in actions {
                let observed = core.effects.len();
                let requester = match &action {
                    Action::Core(command) => match &**command {
                        Command::Want(caller, _) | Command::WantGang { caller, .. } => {
                            Some(caller.framework)
                        }
                        _ => None,
                    },
                    _ => None,
                };
                let decided = self.command_for(number, action).and_then(|command| {
                    command
                        .filter(|command| inspect(core.machine, command))
                        .map(|command| core.decide(command))
                        .transpose()
                });
                match (decided, requester) {
                    // The task has exited since.
                    (Ok(_) | Err(Refusal::UnknownTask(_)), _) => {}
                    (Err(Refusal::Invalid(why)), Some(id)) => {
                        self.engine.request_refused(core.now, core.machine, id, &why)
                    }
                    (Err(refusal), _) => {
                        warn!(job = number, "cannot start its tasks now: {refusal}")
                    }
                }
                self.observe(core.now, core.machine, &mut core.effects[observed..]);
            }
        }
        self.take_engine_events(core.now);
        turns > 0
    }

    /// Has the tasks run again whose results a node has taken with it. Call it once a step.
    pub fn repeat_lost_tasks(&mut self, core: &mut Core<'_>) {
        for (number, task_ids) in self.engine.take_lost_results(core.now, core.machine.state()) {
            if let Err(refusal) = self.retry(core, (number, &Retry::Named(task_ids)), None) {
                warn!(job = number, "cannot repeat the tasks whose results are lost: {refusal}");
            }
        }
    }

    /// Returns whether the core had anything to learn.
    fn announce_uploads(&mut self, core: &mut Core<'_>) -> bool {
        let (commands, observed) = (self.engine.take_commands(), core.effects.len());
        let has_any = !commands.is_empty();
        commands.into_iter().for_each(|command| _ = core.decide(command));
        self.observe(core.now, core.machine, &mut core.effects[observed..]);
        has_any
    }

    fn command_for(&mut self, number: u64, action: Action) -> Result<Option<Command>, Refusal> {
        let Some(job) = self.engine.job(number) else { return Ok(None) };
        let session = self.engine.session();
        let request = match action {
            Action::Core(command) => return Ok(Some(*command)),
            Action::RolledBack => {
                let (name, why) = (&job.summary().framework_name, &job.header().rolled_back);
                warn!(job = name, "rolling back to its previous specification: {why}");
                return Ok(None);
            }
            Action::Subscribe => {
                let info = spec::framework(job.summary(), job.spec())?;
                return Ok(Some(Command::Subscribe {
                    framework: job.framework,
                    info,
                    suppressed: Vec::new(),
                    session,
                }));
            }
            Action::Launch(offer, starts) => {
                let secret = self.credentials.issue(job);
                let ticket = self.credentials.worker_ticket(job);
                return Ok(launch::accept(
                    (&self.engine, job),
                    (&offer, starts),
                    &secret,
                    ticket.as_deref(),
                ));
            }
            Action::Authorize(token) => {
                let specification = Box::new(spec::specification(job));
                Request::Authorize {
                    number,
                    token,
                    principal: job.summary().principal.clone(),
                    specification,
                }
            }
            Action::Peers(agents, peers) => Request::Peers(agents, launch::peers_out(job, peers)),
        };
        self.requests.push(request);
        Ok(None)
    }

    /// Creates or updates a job, and returns its number. A submission that is repeated changes nothing.
    ///
    /// # Errors
    /// The engine or the core refuses it.
    pub fn submit(
        &mut self,
        core: &mut Core<'_>,
        mut submission: Submission,
    ) -> Result<u64, Refusal> {
        if let Some(job) =
            self.engine.repeated(&submission.summary).filter(|_| submission.framework.is_none())
        {
            return Ok(job.number());
        }
        limits::apply(core.machine.state(), &submission.summary, &mut submission.spec.tasks)?;
        let (moment, session) = (core.moment(), self.engine.session());
        Ok(self.engine.submit(moment, submission, core.subscriber(session))?)
    }

    /// As [`Engine::retry`].
    ///
    /// # Errors
    /// The engine or the core refuses it.
    pub fn retry(
        &mut self,
        core: &mut Core<'_>,
        which: (u64, &Retry),
        changed: Option<&Submission>,
    ) -> Result<Vec<String>, Refusal> {
        let mut changed = changed.cloned();
        match (&mut changed, self.engine.job(which.0)) {
            (Some(changed), Some(job)) => {
                // A job stays its owner's when an operator changes it.
                let summary =
                    Summary { role: changed.summary.role.clone(), ..job.summary().clone() };
                limits::apply(core.machine.state(), &summary, &mut changed.spec.tasks)?;
            }
            _ => self.apply_limits(core, which.0)?,
        }
        let (moment, session) = (core.moment(), self.engine.session());
        Ok(self.engine.retry(moment, which, changed.as_ref(), core.subscriber(session))?)
    }

    /// For a job that starts again as it is. The limit may be newer than the job.
    fn apply_limits(&mut self, core: &Core<'_>, number: u64) -> Result<(), Refusal> {
        let job = self.engine.restartable(number)?;
        let mut tasks = job.spec().tasks.clone();
        if limits::apply(core.machine.state(), job.summary(), &mut tasks)? {
            self.engine.amend(core.now, number, tasks)?;
        }
        Ok(())
    }

    /// As [`Engine::update`].
    pub fn update(
        &mut self,
        core: &mut Core<'_>,
        number: u64,
        update: Update,
    ) -> Result<(), Refusal> {
        let now = core.now;
        let subscriber = core.subscriber(self.engine.session());
        Ok(self.engine.update(now, number, update, subscriber)?)
    }

    /// As [`Engine::cancel`].
    ///
    /// # Errors
    /// The engine or the core refuses it.
    pub fn cancel(
        &mut self,
        core: &mut Core<'_>,
        selected: &Selected,
        how: (&str, Option<Duration>, Option<u32>),
    ) -> Result<(), Refusal> {
        for command in self.engine.cancel(core.now, selected, how)? {
            match core.decide(command) {
                // The teardown has forgotten a task that had exited.
                Ok(_) | Err(Refusal::UnknownTask(_)) => {}
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(())
    }

    /// Removes a node for good.
    ///
    /// # Errors
    /// It has the only copy of a result or checkpoint and `is_forced` is false, or the core refuses it.
    pub fn mark_gone(
        &self,
        core: &mut Core<'_>,
        agent: AgentId,
        is_forced: bool,
    ) -> Result<(), Refusal> {
        let results = self.engine.results_only_on(agent).count();
        let checkpoints = self.engine.checkpoints_only_on(agent).count();
        let is_gone = core.machine.state().absent.get(&agent) == Some(&Standing::Gone);
        if results + checkpoints > 0 && !is_forced && !is_gone {
            return Err(JobError::OnlyCopy { results, checkpoints }.into());
        }
        core.decide(Command::MarkGone(agent)).map(drop)
    }

    /// Lets a job use a node that has given these `answers` about the directories of `wanted`. Returns false if the job
    /// has other directories by now.
    pub fn add_node(
        &mut self,
        now: Now,
        number: u64,
        (wanted, hostname): (&v1::LaterNodes, String),
        answers: &[v1::DirectoryAccess],
    ) -> Result<bool, Refusal> {
        let Some(job) = self.engine.job(number).filter(|job| job.is_live()) else {
            return Ok(true);
        };
        let is_same = spec::later_nodes(job.spec()).is_some_and(|(now, _)| now == *wanted);
        let ([one], true) = (&job.spec().tasks[..], is_same) else { return Ok(false) };
        if (1..MAX_DIRECTORY_NODES).contains(&one.hostnames.len())
            && !one.hostnames.contains(&hostname)
            && let Ok(wider) = spec::with_node(one, hostname, (&wanted.directories, answers))
        {
            self.engine.amend(now, number, vec![wider])?;
        }
        Ok(true)
    }

    /// As [`Engine::authorized`].
    pub fn authorized(&mut self, now: Now, number: u64, token: u64, verdict: Result<bool, String>) {
        if let (Some(job), Err(denial)) =
            (self.engine.job(number).filter(|job| !job.is_denied()), &verdict)
        {
            warn!(job = job.summary().framework_name, "none of its tasks starts: {denial}");
        }
        self.engine.authorized(now, number, token, verdict);
    }

    /// A stream begins or ceases to hold a job's lease.
    pub fn attach(&mut self, now: Now, number: u64, is_attached: bool) {
        let streams = self.attached.remove(&number).unwrap_or(0);
        let streams = if is_attached { streams + 1 } else { streams.saturating_sub(1) };
        self.attached.extend((streams > 0).then_some((number, streams)));
        self.engine.set_attached(now, number, streams > 0, false);
    }
}
