//! All jobs. The engine reads each effect of the core before it passes the gate, gives the jobs their turns, and adds
//! its own records to the effects.

mod changes;
mod controls;
mod dependencies;
mod failed_dependency;
mod inputs;
mod lost_results;
mod resolve;
mod retention;
mod storage;
mod stored_files;
mod uploads;
mod why;

pub use changes::{Moment, Retry, Submission, Subscribe};
pub use controls::{Pause, Update};
pub use lost_results::{RESULT_RETURN_TIME, TasksToRepeat};
pub use resolve::{ResolveError, Selected, Viewer};
pub use stored_files::{MissingFiles, NamedFiles};
pub use uploads::{Packed, Upload, UploadKind, UploadMetrics, UploadOrder, UploadPath, Uploaded};
pub use why::Explanation;

use crate::{
    attempt::{Attempt, Container},
    bad_nodes::SetAsideNodes,
    context::{Action, Context, Event, Now},
    controller::{self, updates},
    exit_wording::preemption_reason,
    job::{Job, Status},
    limits::Limits,
    spec::Kind,
    starvation::Moves,
};
use headroom_allocator_core::{
    effect::{AgentOrder, Effect, Fact, FrameworkEvent},
    machine::{Machine, State},
    record::Record,
    tasks::Task,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// For how long a check of an owner's rights counts. A change of the registry's rights cuts that short.
const PERMIT_TIME: Duration = Duration::from_secs(1);

/// What an agent says of a launch that it had before it registered.
#[derive(Clone, Copy, Debug)]
pub struct Returned<'a> {
    pub framework: FrameworkId,
    pub handle: TaskHandle,
    pub agent: AgentId,
    pub since_ms: Option<u64>,
    pub newest: Option<&'a TaskStatus>,
}

#[derive(Debug)]
pub struct Engine {
    /// In which it is subscribed as the frameworks of its jobs.
    session: u64,
    limits: Limits,
    read_container: fn(&[u8]) -> Container,
    jobs: BTreeMap<u64, Job>,
    by_framework: BTreeMap<FrameworkId, u64>,
    by_name: BTreeMap<String, BTreeSet<u64>>,
    unfinished: BTreeSet<u64>,
    /// By the time when they finished.
    finished: BTreeSet<(u64, u64)>,
    /// A job, and one that waits for it.
    dependents: BTreeSet<(u64, u64)>,
    /// The next turns.
    timers: BTreeSet<(Time, u64)>,
    set_aside: SetAsideNodes,
    moves: Moves,
    uploads: uploads::Uploads,
    lost_results: lost_results::LostResults,
    /// The IDs of the named files that the store lacks.
    missing: BTreeSet<String>,
    last_number: u64,
    last_sequence: u64,
    last_token: u64,
    storage: storage::Storage,
    retention: retention::Retention,
    changed: BTreeSet<u64>,
    events: Vec<(u64, Event)>,
}

impl Engine {
    /// `session` must be a secret. `read_container` decodes [`TaskStatus::container`].
    #[must_use]
    pub fn new(session: u64, limits: Limits, read_container: fn(&[u8]) -> Container) -> Self {
        Self {
            session,
            limits,
            missing: BTreeSet::new(),
            read_container,
            jobs: BTreeMap::new(),
            by_framework: BTreeMap::new(),
            by_name: BTreeMap::new(),
            unfinished: BTreeSet::new(),
            finished: BTreeSet::new(),
            dependents: BTreeSet::new(),
            timers: BTreeSet::new(),
            set_aside: SetAsideNodes::default(),
            moves: Moves::default(),
            uploads: uploads::Uploads::default(),
            lost_results: lost_results::LostResults::default(),
            last_number: 0,
            last_sequence: 0,
            last_token: 0,
            storage: storage::Storage::default(),
            retention: retention::Retention::default(),
            changed: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    #[must_use]
    pub const fn session(&self) -> u64 {
        self.session
    }

    #[must_use]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    #[must_use]
    pub fn job(&self, number: u64) -> Option<&Job> {
        self.jobs.get(&number)
    }

    #[must_use]
    pub fn of_framework(&self, id: FrameworkId) -> Option<&Job> {
        self.jobs.get(self.by_framework.get(&id)?)
    }

    /// The jobs with lower numbers, the newest first.
    pub fn all_below(&self, number: u64) -> impl Iterator<Item = &Job> {
        self.jobs.range(..number).rev().map(|(_, job)| job)
    }

    /// As [`Self::all_below`], without those that have finished.
    pub fn unfinished_below(&self, number: u64) -> impl Iterator<Item = &Job> {
        self.unfinished.range(..number).rev().filter_map(|number| self.jobs.get(number))
    }

    /// The latest first.
    #[must_use]
    pub fn finished_since(&self, time_ms: u64) -> impl DoubleEndedIterator<Item = &Job> {
        self.finished.range((time_ms, 0)..).rev().filter_map(|(_, number)| self.jobs.get(number))
    }

    /// The greatest [`crate::job::Header::sequence`].
    #[must_use]
    pub const fn last_sequence(&self) -> u64 {
        self.last_sequence
    }

    #[must_use]
    pub const fn set_aside(&self) -> &SetAsideNodes {
        &self.set_aside
    }

    /// The jobs whose answers may have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.changed)
    }

    pub fn take_events(&mut self) -> Vec<(u64, Event)> {
        std::mem::take(&mut self.events)
    }

    /// Takes one effect of the core's last command.
    pub fn observe(&mut self, now: Now, machine: &Machine, effect: &Effect) {
        match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => {
                self.follow(now, machine, order.framework, |job, cx| {
                    updates::launched(job, cx, order.handle, true)
                });
            }
            Effect::Framework(id, FrameworkEvent::Subscribed { .. }) => {
                self.follow(now, machine, *id, |job, _| job.controller.asked = None);
            }
            Effect::Framework(id, FrameworkEvent::Offers(offers))
                if self.is_subscribed(machine.state(), *id) =>
            {
                self.follow(now, machine, *id, |job, _| {
                    job.controller.offers.extend_from_slice(offers)
                });
            }
            // The core has forgotten the request of a gang that it has made offers for.
            Effect::Framework(id, FrameworkEvent::Rescind { .. }) => {
                self.follow(now, machine, *id, |job, _| job.controller.asked = None);
            }
            Effect::Framework(id, FrameworkEvent::Update(status)) => {
                if let Some(uuid) = status.uuid.filter(|_| self.is_subscribed(machine.state(), *id))
                {
                    self.follow(now, machine, *id, |job, _| {
                        job.controller.acknowledgements.push((status.name.clone(), uuid))
                    });
                }
                self.updated(now, machine, *id, status);
            }
            Effect::Note(Fact::Updated(id, status)) => self.updated(now, machine, *id, status),
            Effect::Note(Fact::Ended(ended)) => {
                self.exited(now, machine, ended.task.framework, &ended.status, |exit| Attempt {
                    task_id: ended.task.name.to_string(),
                    hostname: ended.hostname.clone(),
                    ..of_task(machine.state(), &ended.task, exit)
                });
            }
            Effect::Persist(Record::FrameworkRemoved(id)) => {
                self.follow(now, machine, *id, |job, _| {
                    job.framework = None;
                    job.controller.acknowledgements.clear();
                    if job.is_live() {
                        job.header_mut().status = Status::Cancelling;
                    }
                })
            }
            Effect::Persist(
                Record::Closing(..)
                | Record::Credential(..)
                | Record::Grant(..)
                | Record::Secret(..),
            ) => {
                for number in self.unfinished.clone() {
                    self.forget_permit(number);
                }
            }
            _ => {}
        }
    }

    fn is_subscribed(&self, state: &State, id: FrameworkId) -> bool {
        state.frameworks.get(&id).is_some_and(|it| it.connected && it.session == self.session)
    }

    fn container(&self, status: &TaskStatus) -> Container {
        status.container.as_deref().map(self.read_container).unwrap_or_default()
    }

    /// Exits of launches come as [`Fact::Ended`].
    fn updated(&mut self, now: Now, machine: &Machine, id: FrameworkId, status: &TaskStatus) {
        if status.reason.is_answer() || !self.by_framework.contains_key(&id) {
            return;
        }
        match status.handle.map(|handle| machine.state().tasks.by_handle.get(&handle)) {
            Some(Some(task)) if status.state == TaskState::Running => {
                let container = self.container(status);
                let update = of_task(
                    machine.state(),
                    task,
                    updates::attempt(id, status, &container, now.unix_ms),
                );
                self.follow(now, machine, id, |job, cx| {
                    updates::running(job, cx, &update, status, &container)
                });
            }
            // A client that sends a launch twice is told that its ID is in use.
            None if status.state.is_terminal()
                && machine
                    .state()
                    .frameworks
                    .get(&id)
                    .is_some_and(|it| !it.tasks.contains_key(&status.name)) =>
            {
                self.exited(now, machine, id, status, |exit| exit);
            }
            _ => {}
        }
    }

    fn exited(
        &mut self,
        now: Now,
        machine: &Machine,
        id: FrameworkId,
        status: &TaskStatus,
        complete: impl FnOnce(Attempt) -> Attempt,
    ) {
        if !self.by_framework.contains_key(&id) {
            return;
        }
        let container = self.container(status);
        let exit = complete(updates::attempt(id, status, &container, now.unix_ms));
        self.storage.note_exit(exit.handle);
        self.follow(now, machine, id, |job, cx| updates::exited(job, cx, exit, &container));
    }

    /// Takes a launch that an agent has brought. Call it before the effects of the agent's hello are observed.
    pub fn returned(&mut self, now: Now, machine: &Machine, returned: Returned<'_>) {
        let Returned { framework, handle, agent, since_ms, newest } = returned;
        let state = machine.state();
        let task = state.tasks.by_handle.get(&handle);
        if task.is_some_and(|task| !task.state.is_terminal()) {
            self.follow(now, machine, framework, |job, cx| {
                updates::launched(job, cx, handle, false);
                job.launches
                    .entry(handle)
                    .and_modify(|launch| launch.started_ms = launch.started_ms.or(since_ms));
            });
        }
        let Some(status) = newest else { return };
        let status = TaskStatus { handle: Some(handle), agent: Some(agent), ..status.clone() };
        if !status.state.is_terminal() {
            return self.updated(now, machine, framework, &status);
        }
        // Before the core offers this node again, so that a late success is not repeated.
        self.exited(now, machine, framework, &status, |exit| {
            let exit = Attempt {
                hostname: hostname(state, agent),
                started_ms: since_ms.filter(|_| exit.has_sandbox()),
                ..exit
            };
            task.into_iter().fold(exit, |exit, task| of_task(state, task, exit))
        });
    }

    /// The core has refused the job's last request for resources, so the tasks in it could never start.
    pub fn request_refused(&mut self, now: Now, machine: &Machine, id: FrameworkId, message: &str) {
        self.follow(now, machine, id, |job, cx| updates::refused(job, cx, id, message));
    }

    /// Changes the job of a framework, and has its next turn be due.
    fn follow(
        &mut self,
        now: Now,
        machine: &Machine,
        id: FrameworkId,
        change: impl FnOnce(&mut Job, &Context<'_>),
    ) {
        let store_until_ms = self.store_until_ms(now);
        let Some(job) = self.by_framework.get(&id).and_then(|number| self.jobs.get_mut(number))
        else {
            return;
        };
        let (session, number) = (self.session, job.number());
        let cx = Context {
            now,
            machine,
            session,
            limits: &self.limits,
            store_until_ms,
            set_aside: &mut self.set_aside,
            moves: &mut self.moves,
            last_token: &mut self.last_token,
            actions: Vec::new(),
        };
        change(job, &cx);
        self.touch(now, number);
    }

    /// Call it after each change of a job.
    fn touch(&mut self, now: Now, number: u64) {
        self.changed.insert(number);
        self.schedule(number, Some(Time::ZERO));
        self.index(now, number);
    }

    /// Finishes a job that is done, and passes on what has happened to it.
    fn index(&mut self, now: Now, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let is_torn_down = job.framework.is_none()
            && (job.launches.is_empty() || job.header().reported_exit_code.is_some());
        // Such a job has one launch, and no specification by which it could start another.
        let has_run = !job.has_spec()
            && job.summary().kind == Kind::Task
            && job.attempts.last_of(&job.summary().name).is_some();
        // Its framework cannot be removed now. The nodes keep the exits until they are saved, so the result is safe.
        let is_done = self.storage.is_read_only && job.has_spec() && job.is_done();
        if !job.is_finished() && (is_torn_down || has_run || is_done) {
            job.finish(now.unix_ms);
            let is_recurring = job.is_recurring();
            let header = job.header_mut();
            header.kept_since_ms = self.retention.clock.latest_ms(now.unix_ms);
            if !is_recurring && !header.summary.outputs.is_empty() {
                header.results_until_ms = header.kept_since_ms + self.limits.store_retention_ms;
            }
            self.unfinished.remove(&number);
            self.finished.insert((now.unix_ms, number));
            self.set_aside.forget_job(number);
            self.retention.has_grown = true;
            self.uploads.search_by(Some(now.time));
        }
        self.uploads.take_new(now.time, job);
        self.storage.touch(number);
        if !job.events.is_empty() {
            self.events.extend(job.events.drain(..).map(|event| (number, event)));
            self.wake_dependents(number);
        }
    }

    fn schedule(&mut self, number: u64, at: Option<Time>) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if let Some(before) = std::mem::replace(&mut job.controller.wake_at, at) {
            self.timers.remove(&(before, number));
        }
        self.timers.extend(at.map(|at| (at, number)));
    }

    /// When the next turn is due. There is none while the registry cannot be written.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at).filter(|_| !self.storage.is_read_only)
    }

    /// Gives a job its turn. The core must decide on its actions, and the engine observe the effects, before the next
    /// one. `None`: no turn is due.
    pub fn turn(&mut self, now: Now, machine: &Machine) -> Option<(u64, Vec<Action>)> {
        self.next_deadline().filter(|at| *at <= now.time)?;
        let (_, number) = self.timers.pop_first()?;
        self.release_inputs(number);
        let next_check = self.check_dependencies(now, machine.state(), number);
        let next_check = next_check
            .into_iter()
            .chain(self.check_inputs(now.time, number, machine.next_handle()))
            .min();
        let store_until_ms = self.store_until_ms(now);
        let job = self.jobs.get_mut(&number)?;
        let session = self.session;
        let mut cx = Context {
            now,
            machine,
            session,
            limits: &self.limits,
            store_until_ms,
            set_aside: &mut self.set_aside,
            moves: &mut self.moves,
            last_token: &mut self.last_token,
            actions: Vec::new(),
        };
        let next = controller::turn(job, &mut cx);
        let actions = cx.actions;
        if job.unsaved.header || !job.tasks.unsaved.is_empty() {
            self.changed.insert(number);
        }
        self.schedule(number, next.into_iter().chain(next_check).min());
        self.index(now, number);
        Some((number, actions))
    }

    /// Takes the answer to [`Action::Authorize`]: whether the job's tasks must be confined, or why none may start.
    pub fn authorized(&mut self, now: Now, number: u64, token: u64, verdict: Result<bool, String>) {
        let Some(job) =
            self.jobs.get_mut(&number).filter(|job| job.controller.permit.asked == Some(token))
        else {
            return;
        };
        let permit = &mut job.controller.permit;
        permit.asked = None;
        permit.valid_until = now.time + PERMIT_TIME;
        permit.confines = verdict == Ok(true);
        permit.denial = verdict.err();
        self.schedule(number, Some(Time::ZERO));
    }

    fn forget_permit(&mut self, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.controller.permit.valid_until = Time::ZERO;
        if job.controller.permit.asked.take().is_some() {
            self.schedule(number, Some(Time::ZERO));
        }
    }
}

fn hostname(state: &State, agent: AgentId) -> String {
    state.agents.get(agent).map(|agent| agent.node.hostname.clone()).unwrap_or_default()
}

/// Adds what the core knows of a launch.
fn of_task(state: &State, task: &Task, attempt: Attempt) -> Attempt {
    Attempt {
        handle: Some(task.handle),
        agent: Some(task.agent),
        hostname: hostname(state, task.agent),
        request: task.request.amounts,
        is_lent: task.revocable,
        message: match preemption_reason(task) {
            Some(reason) if attempt.reason == Reason::Preempted => reason.to_owned(),
            _ => attempt.message.clone(),
        },
        ..attempt
    }
}
