//! The record of every job: its number, owner, state and result, and the attempts of its tasks.
//!
//! The table does no I/O. It reads the effects of each command before they pass the gate, and adds its own records to
//! them. So a job is stored in one commit with its framework, and an attempt before its exit is acknowledged.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator or the commit, before an attempt is durable | its agent reports the exit again |
//! | the allocator, after that | the agent may report it again, and the table knows the launch |
//! | the allocator, while a cancelled job's tasks are killed | the job is cancelled; their attempts are added when their agents return |
//! | the registry cannot be written | records wait here, and so do the acknowledgements of exits |
//! | a framework has no record, as after an upgrade | it gets one |
//! | a live record has no framework, as after a downgrade | the job has failed: nobody knows its result |
//!
//! `sim/jobs` compares its answers with a model, under these faults.

mod attempts;
mod batches;
mod control;
mod entry;
mod events;
mod health;
mod launch_context;
mod lifecycle;
mod overview;
mod resolve;
mod result;
mod retention;
mod storage;
mod tasks;

pub use control::Cancellation;
pub(crate) use health::{JobUsage, JobsUsage};
pub(crate) use overview::Grid;
pub use resolve::{ResolveError, Selected, Viewer};

use entry::Entry;
use headroom_allocator_core::{
    effect::{AgentOrder, Effect},
    ids::{FrameworkId, TaskHandle},
    machine::State,
};
use headroom_proto::v1::{EventRecord, JobState, TaskAttempt};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use storage::Key;

/// What a job's record needs besides its framework.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    pub owner: String,
    pub outputs: Vec<String>,
    pub inputs: Vec<String>,
    /// As in `FrameworkInfo`.
    pub request_id: u64,
    pub lines: Arc<[String]>,
    /// The framework goes on with this finished job. The other fields do not count then.
    pub retried: Option<u64>,
}

#[derive(Debug, Default)]
pub struct JobTable {
    jobs: BTreeMap<u64, Entry>,
    by_framework: BTreeMap<FrameworkId, u64>,
    /// In the order of submissions and retries.
    by_name: BTreeMap<String, Vec<u64>>,
    live: BTreeSet<u64>,
    /// By the time when they finished.
    finished: BTreeSet<(u64, u64)>,
    /// Cancelled jobs that still have a framework.
    cancelling: BTreeSet<u64>,
    /// The job of each active launch.
    launches: BTreeMap<TaskHandle, u64>,
    last_number: u64,
    last_sequence: u64,
    /// Owns jobs that an earlier release stored without a submitter.
    operator: String,
    /// For the command that is being decided.
    submission: Option<Submission>,
    unsaved: BTreeSet<Key>,
    is_read_only: bool,
    /// Exits whose attempts are not stored yet, each with its acknowledgement once the core has made one.
    unsaved_exits: BTreeMap<TaskHandle, Option<Effect>>,
    changed: BTreeSet<u64>,
    events: Vec<EventRecord>,
    retention: retention::Retention,
    credentials: launch_context::Credentials,
}

impl JobTable {
    /// The next framework that is stored belongs to this submission.
    pub fn expect(&mut self, submission: Submission) {
        self.submission = Some(submission);
    }

    /// While it is read-only, the table adds no records.
    pub const fn set_read_only(&mut self, is_read_only: bool) {
        self.is_read_only = is_read_only;
    }

    /// Takes the effects of one command, and adds the records that follow from them.
    pub fn observe(&mut self, state: &State, effects: &mut Vec<Effect>, now_ms: u64) {
        effects.iter().for_each(|effect| self.apply(state, effect, now_ms));
        effects.iter_mut().for_each(|effect| self.add_context(effect));
        self.submission = None;
        if self.is_read_only {
            return self.withhold_acknowledgements(effects);
        }
        if !self.unsaved.is_empty() {
            let records = std::mem::take(&mut self.unsaved).into_iter().map(|key| self.save(key));
            effects.extend(records.map(Effect::Persist));
            effects.extend(std::mem::take(&mut self.unsaved_exits).into_values().flatten());
        }
    }

    fn withhold_acknowledgements(&mut self, effects: &mut Vec<Effect>) {
        effects.retain(|effect| {
            let Effect::Agent(_, AgentOrder::Acknowledge { task, .. }) = effect else {
                return true;
            };
            self.unsaved_exits.get_mut(task).map(|held| *held = Some(effect.clone())).is_none()
        });
    }

    /// The jobs that have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.changed)
    }

    #[must_use]
    pub fn of_framework(&self, id: FrameworkId) -> Option<u64> {
        self.by_framework.get(&id).copied()
    }

    /// Final, `Cancelling`, or else `Unspecified`. `None`: there is no such job.
    #[must_use]
    pub fn stored_state(&self, number: u64) -> Option<JobState> {
        Some(self.jobs.get(&number)?.stored.record.state())
    }

    #[must_use]
    pub fn has_started(&self, number: u64) -> bool {
        self.jobs.get(&number).is_some_and(|entry| entry.record().started_ms.is_some())
    }

    /// How many finished attempts of a task got as far as a sandbox.
    #[must_use]
    pub fn starts_of(&self, number: u64, task_id: &str) -> usize {
        let attempts = self.jobs.get(&number).map(|entry| entry.attempts.of_task(task_id));
        attempts.into_iter().flatten().filter(TaskAttempt::has_sandbox).count()
    }

    #[must_use]
    pub fn restarts_for_ever(&self, number: u64) -> bool {
        self.jobs.get(&number).is_some_and(|entry| entry.restarts_for_ever && entry.holds_name())
    }

    #[must_use]
    pub fn lines(&self, id: FrameworkId) -> Arc<[String]> {
        let entry = self.of_framework(id).and_then(|number| self.jobs.get(&number));
        entry.map(|entry| Arc::clone(&entry.lines)).unwrap_or_default()
    }

    #[must_use]
    pub fn live_lines_bytes(&self, owner: &str) -> usize {
        let live = self.live.iter().filter_map(|number| self.jobs.get(number));
        let own = live.filter(|entry| entry.record().owner == owner);
        own.flat_map(|entry| &*entry.lines).map(String::len).sum()
    }

    /// The URIs of a job's input files.
    #[must_use]
    pub fn inputs_of(&self, number: u64) -> &[String] {
        self.jobs.get(&number).map_or(&[], |entry| &entry.stored.inputs)
    }

    #[must_use]
    pub fn inputs(&self, only_live: bool) -> Vec<String> {
        let jobs = self.jobs.values().filter(|entry| !only_live || !entry.is_finished());
        jobs.flat_map(|entry| &entry.stored.inputs).cloned().collect()
    }

    fn touch(&mut self, number: u64) {
        self.unsaved.insert(Key::Job(number));
        self.changed.insert(number);
    }
}
