//! Decides for one framework with a job: events and looks at the core go in, calls come out. It does no I/O, so the
//! simulator runs it too.

mod batches;
mod containers;
mod drain;
mod gang;
mod launch;
mod peers;
mod rollback;
mod sizes;
mod start_first;
mod updates;
mod window;

use super::{
    array, cron, description,
    framework::for_core,
    snapshot::{CoreSnapshot, Place, Question},
    task_updates,
};
use crate::convert::{Wrong, event::session_out};
use headroom_allocator_core::{
    command::{Caller, Command, ExpectedAgent, FrameworkInfo},
    effect::FrameworkEvent,
    ids::{AgentId, TaskHandle},
};
use headroom_jobs::{job_state::JobProgress, rollout::Rollout, sizing::Size};
use headroom_proto::v1;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tracing::info;

/// Pause between two looks at the core.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same for a job whose only task has waited for resources for that long. There may be 10,000 of them.
const QUEUED_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// What a controller wants done, in this order. A command's records are durable before the next call.
#[derive(Debug)]
pub enum Call {
    Core(Box<Command>),
    Peers(AgentId, v1::Peers),
}

#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Since the controller began.
    pub time: Duration,
    pub unix_ms: u64,
}

/// What is known of a task's present launch. None of it is stored.
#[derive(Debug, Default)]
struct Instance {
    /// That of its newest update.
    handle: Option<TaskHandle>,
    /// The launch that ended last. Agents repeat updates, and the next launch has the same name.
    ended: Option<TaskHandle>,
    /// A launch that the last look has seen, and of which no update has come.
    unheard: Option<TaskHandle>,
    place: Option<Place>,
    /// The key and port at which the other tasks reach it.
    endpoint: Option<(String, u32)>,
    due_since: Option<Duration>,
    /// Its agent lets the next launch start while this one runs.
    can_overlap: bool,
    /// Of CPUs and memory.
    sizes: [Size; 2],
}

#[derive(Debug)]
pub struct JobController {
    caller: Caller,
    /// As the core knows it.
    info: FrameworkInfo,
    /// With each of its tasks, or those in its window.
    job: v1::Job,
    window: Option<window::Window>,
    by_name: BTreeMap<String, usize>,
    instances: Vec<Instance>,
    progress: JobProgress,
    rollout: Rollout,
    asked: launch::Asked,
    left: Vec<drain::Left>,
    replaced: Vec<start_first::Replaced>,
    told: peers::Told,
    now: Duration,
    unix_ms: u64,
    next_poll: Duration,
    /// Since when it has sizes that are not stored.
    resized_at: Option<Duration>,
    has_changed: bool,
    has_ended: bool,
    /// Its owner lacks a right that its tasks need.
    is_held: bool,
    may_borrow: bool,
    /// As of the last look at the core. The first turn has one.
    next_handle: u64,
    calls: Vec<Call>,
}

impl JobController {
    /// Takes the place of a framework that has left. It has to subscribe with [`Self::info`] and this session.
    ///
    /// # Errors
    /// The framework has no job.
    pub fn new(caller: Caller, known: &FrameworkInfo, lines: Arc<[String]>) -> Result<Self, Wrong> {
        let (framework, stored) = description::decode(&known.job)?;
        let (window, job) = window::Window::open(&stored, lines).unzip();
        let job = job.unwrap_or_else(|| array::spread(&stored));
        let mut controller = Self {
            caller,
            info: for_core(framework, &stored, known)?,
            by_name: job
                .tasks
                .iter()
                .map(|one| task_updates::name(one).to_owned())
                .zip(0..)
                .collect(),
            instances: job.tasks.iter().map(|_| Instance::default()).collect(),
            progress: JobProgress::new(Vec::new()),
            job,
            window,
            rollout: Rollout::default(),
            asked: launch::Asked::default(),
            left: Vec::new(),
            replaced: Vec::new(),
            told: peers::Told::default(),
            now: Duration::ZERO,
            unix_ms: 0,
            next_poll: Duration::ZERO,
            resized_at: None,
            has_changed: false,
            has_ended: false,
            is_held: false,
            may_borrow: true,
            next_handle: 0,
            calls: Vec::new(),
        };
        controller.begin();
        controller.reconcile_batches();
        // All that the core knows: its job may have had other tasks before.
        controller.call(Command::Reconcile(controller.caller, Vec::new()));
        Ok(controller)
    }

    #[must_use]
    pub const fn info(&self) -> &FrameworkInfo {
        &self.info
    }

    #[must_use]
    pub const fn caller(&self) -> Caller {
        self.caller
    }

    /// While a job is held, no task starts and none is replaced.
    pub const fn hold(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    fn may_launch(&self) -> bool {
        self.job.earlier.is_empty() && !self.is_held && !self.job.is_paused
    }

    #[must_use]
    pub fn wants_job_variables(&self) -> bool {
        let template = self.window.iter().map(|window| window.array.template());
        template.chain(&self.job.tasks).any(|one| one.with_job_variables)
    }

    /// Whether its last call has ended the framework.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// What the next turn needs to know of the core, if anything.
    #[must_use]
    pub fn question(&self, now: Duration) -> Option<Question> {
        (now >= self.next_poll).then(|| Question {
            id: self.caller.framework,
            earlier: self.job.earlier.clone(),
            has_grown: self.job.tasks.iter().any(|one| one.memory_mib.is_some()),
        })
    }

    /// When the next turn is due if no event comes.
    #[must_use]
    pub fn next_turn(&self) -> Duration {
        let is_asleep = self.job.earlier.is_empty()
            && self.progress.scheduled().len() == self.job.tasks.len()
            && self.progress.due(self.now).is_empty();
        let poll = if is_asleep { self.now + cron::LONGEST_PAUSE } else { self.next_poll };
        self.progress.next(self.now).map_or(poll, |pause| pause.min(poll))
    }

    /// Takes all events that have come since the last turn.
    ///
    /// # Errors
    /// The job's description is wrong. The controller is of no further use then.
    pub fn turn(
        &mut self,
        now: Now,
        events: Vec<FrameworkEvent>,
        snapshot: Option<CoreSnapshot>,
    ) -> Result<Vec<Call>, Wrong> {
        (self.now, self.unix_ms) = (now.time, now.unix_ms);
        if !events.is_empty() {
            self.next_poll = self.next_poll.min(self.now + POLL_INTERVAL);
        }
        self.next_handle = snapshot.as_ref().map_or(self.next_handle, |it| it.next_handle);
        let heard = self.hear(events);
        self.fill_window();
        // Before anything is acknowledged, so that the next leader hears each end that is not stored.
        self.store()?;
        heard.acknowledgements.into_iter().for_each(|command| self.call(command));
        if let Some(snapshot) = snapshot {
            self.see(snapshot);
        }
        self.judge_change(heard.failure)?;
        self.keep_gang()?;
        if !self.is_held {
            self.replace_outdated();
        }
        self.kill_replaced();
        self.end_left();
        self.free_node();
        self.has_changed |= cron::plan(&mut self.job, &mut self.progress, now.time, now.unix_ms);
        self.has_ended = self.is_over();
        if self.has_ended {
            self.store()?;
            info!(job = self.info.name, "its tasks do not start again");
            self.call(Command::Unregister(self.caller));
        } else {
            self.choose(heard.offers)?;
            self.fill_window();
            self.store()?;
            self.ask()?;
            self.tell_peers();
        }
        Ok(std::mem::take(&mut self.calls))
    }

    /// Begins a course from what is stored, and asks what became of each task.
    fn begin(&mut self) {
        self.progress = JobProgress::new(task_updates::tasks(&self.job));
        self.rollout = Rollout::default();
        let unknown = self.by_name.iter().filter(|(_, at)| !self.job.tasks[**at].never_launched);
        let names = unknown.map(|(name, _)| (name.clone(), ExpectedAgent::Any));
        self.call(Command::Reconcile(self.caller, names.collect()));
    }

    fn see(&mut self, snapshot: CoreSnapshot) {
        let is_queued = self.instances.len() == 1
            && self.has_waited(0) >= QUEUED_POLL_INTERVAL
            && snapshot.tasks.is_empty()
            && self.job.earlier.is_empty()
            && !self.is_held;
        let pause = if is_queued { QUEUED_POLL_INTERVAL } else { POLL_INTERVAL };
        (self.next_poll, self.may_borrow) = (self.now + pause, snapshot.may_borrow);
        if snapshot.pending.len() < self.job.earlier.len() {
            (self.job.earlier, self.has_changed) = (snapshot.pending, true);
        }
        snapshot.most_memory_mib.into_iter().for_each(|mib| self.limit_growth(mib));
        self.sync_replaced(&snapshot.handed_over);
        for seen in snapshot.tasks {
            let Some(at) = self.by_name.get(&*seen.name).copied() else {
                self.drain_batch(&seen);
                continue;
            };
            // The look is older than the events of this turn.
            if Some(seen.handle) <= self.instances[at].ended {
                continue;
            }
            self.instances[at].place = Some(seen.place.clone());
            self.stay_with_volumes(at);
            self.compare(at, &seen);
            match seen.is_drained {
                true => self.leave(at, &seen),
                false => self.resize(at, &seen),
            }
        }
        self.remember_sizes();
    }

    /// Stores the job if it has changed. The next leader goes on from there.
    fn store(&mut self) -> Result<(), Wrong> {
        if !std::mem::take(&mut self.has_changed) {
            return Ok(());
        }
        let (framework, descriptions) = description::decode(&self.info.job)?;
        let stored = match &mut self.window {
            Some(window) => window.fold(&mut self.job),
            None => array::fold(&descriptions, &mut self.job),
        };
        self.info = for_core(framework, &stored, &self.info)?;
        // The core forgets whose offers are suppressed.
        (self.asked, self.resized_at) = (launch::Asked::default(), None);
        let (caller, info) = (self.caller, self.info.clone());
        self.call(Command::UpdateFramework { caller, info, suppressed: Vec::new() });
        Ok(())
    }

    fn kill(&mut self, at: usize, why: &str) {
        self.kill_named(task_updates::name(&self.job.tasks[at]).to_owned(), why);
    }

    fn kill_named(&mut self, task: String, why: &str) {
        info!(job = self.info.name, task, "it ends, because {why}");
        let (caller, agent) = (self.caller, ExpectedAgent::Any);
        self.call(Command::Kill { caller, task, agent, grace: None });
    }

    fn call(&mut self, command: Command) {
        self.calls.push(Call::Core(Box::new(command)));
    }

    fn wire_caller(&self) -> Option<v1::Caller> {
        let Caller { framework, session } = self.caller;
        Some(v1::Caller { framework_id: framework.to_string(), session: session_out(session) })
    }
}
