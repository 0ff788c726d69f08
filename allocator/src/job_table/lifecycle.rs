//! What the core's effects mean for jobs: they are submitted, their tasks start and exit, and they finish.

use super::{JobTable, Submission, attempts, entry::Entry, result, storage::Key};
use crate::{convert::task::status_time_ms, jobs::description, task_metadata};
use headroom_allocator_core::{
    command::FrameworkInfo,
    effect::{AgentOrder, Effect, Fact, FrameworkEvent, LaunchOrder},
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, State},
    record::Record,
    tasks::{EndedTask, Reason, TaskState, TaskStatus},
};
use headroom_proto::{
    jobs::job_name,
    v1::{JobKind, JobRecord, JobState, TaskAttempt},
};

/// The name of a framework's job. `None`: it is no job.
pub(super) fn name_of(info: &FrameworkInfo) -> Option<&str> {
    let is_ours = info.says_wants && info.payload.is_empty();
    match job_name(&info.name) {
        name if !info.job.is_empty() => name.or(Some(&info.name)),
        name => name.filter(|_| is_ours),
    }
}

/// An attempt that says only where it ran.
fn on(state: &State, agent: AgentId) -> TaskAttempt {
    let hostname = state.agents.get(agent).map(|it| it.node.hostname.clone()).unwrap_or_default();
    TaskAttempt { agent_id: agent.to_string(), hostname, ..TaskAttempt::default() }
}

impl JobTable {
    pub(super) fn apply(&mut self, state: &State, effect: &Effect, now_ms: u64) {
        match effect {
            Effect::Persist(Record::Framework(id, info)) => {
                self.framework_stored(*id, info, now_ms)
            }
            Effect::Persist(Record::FrameworkRemoved(id)) => self.framework_removed(*id, now_ms),
            Effect::Agent(_, AgentOrder::Launch(order)) => self.launched(order, now_ms),
            Effect::Note(Fact::Returned(handle)) => {
                self.returned(state, *handle, (None, None), now_ms)
            }
            Effect::Framework(id, FrameworkEvent::Update(status))
            | Effect::Note(Fact::Updated(id, status)) => self.updated(state, *id, status, now_ms),
            Effect::Note(Fact::Ended(ended)) => self.exited(ended, now_ms),
            Effect::Note(Fact::Forgotten(handle)) => {
                if let Some((number, _)) = self.deactivate(*handle) {
                    self.finish_if_done(number, now_ms);
                }
            }
            _ => {}
        }
    }

    pub(super) fn framework_stored(&mut self, id: FrameworkId, info: &FrameworkInfo, now_ms: u64) {
        let submission = self.submission.take();
        let Some(number) = self.of_framework(id).or_else(|| {
            let retried = submission.as_ref().and_then(|submission| submission.retried);
            let number = retried.or_else(|| Some(self.create(name_of(info)?, info, now_ms)))?;
            self.open(number, id).then_some(number)
        }) else {
            return;
        };
        let Some(entry) = self.jobs.get_mut(&number) else { return };
        entry.framework = Some(id);
        if entry.is_finished() {
            return;
        }
        let mut is_unsaved = entry.describe(info);
        if let Some(Submission { owner, outputs, inputs, request_id, lines, retried: None }) =
            submission
        {
            if info.job.is_empty() {
                entry.stored.inputs = inputs;
            }
            (entry.stored.record.owner, entry.stored.record.outputs) = (owner, outputs);
            (entry.stored.request_id, is_unsaved) = (request_id, true);
            self.set_lines(number, lines);
        }
        self.changed.insert(number);
        self.unsaved.extend(is_unsaved.then_some(Key::Job(number)));
    }

    fn create(&mut self, name: &str, info: &FrameworkInfo, now_ms: u64) -> u64 {
        self.last_number += 1;
        let job = description::decode(&info.job).map(|(_, job)| job);
        let reserved_numbers = job.as_ref().map_or(0, |job| job.reserved_numbers);
        // For a job of an earlier release, which has no submission.
        let owner = match job.map(|job| job.submitter) {
            _ if !info.principal.is_empty() => info.principal.clone(),
            Ok(submitter) if !submitter.is_empty() => submitter,
            Err(_) if !info.user.is_empty() => info.user.clone(),
            _ => self.operator.clone(),
        };
        let (number, name, mut entry) = (self.last_number, name.to_owned(), Entry::default());
        entry.stored.record =
            JobRecord { number, name, owner, submitted_ms: now_ms, ..JobRecord::default() };
        self.jobs.insert(number, entry);
        self.last_number += u64::from(reserved_numbers);
        self.unsaved.insert(Key::Counter);
        number
    }

    /// Makes a new or finished job live, with this framework. False: there is no such job.
    fn open(&mut self, number: u64, id: FrameworkId) -> bool {
        self.unlist_finished(number);
        let Some(entry) = self.jobs.get_mut(&number) else { return false };
        self.last_sequence += 1;
        entry.stored.sequence = self.last_sequence;
        entry.stored.frameworks.push(id.number());
        entry.reported_exit_code = None;
        let record = &mut entry.stored.record;
        (record.state, record.result, record.finished_ms) = Default::default();
        (record.framework_id, record.cancelled_by) = (id.to_string(), String::new());
        let namesakes = self.by_name.entry(record.name.clone()).or_default();
        if entry.stored.frameworks.len() > 1 {
            namesakes.retain(|other| *other != number);
        }
        namesakes.push(number);
        self.by_framework.insert(id, number);
        self.live.insert(number);
        self.touch(number);
        true
    }

    fn framework_removed(&mut self, id: FrameworkId, now_ms: u64) {
        let Some(number) = self.of_framework(id) else { return };
        let Some(entry) = self.jobs.get_mut(&number) else { return };
        entry.framework = None;
        self.cancelling.remove(&number);
        if !entry.is_finished() {
            entry.stored.record.set_state(JobState::Cancelling);
            self.touch(number);
            self.finish_if_done(number, now_ms);
        }
    }

    fn launched(&mut self, order: &LaunchOrder, now_ms: u64) {
        let Some(entry) = self.activate(order.framework, order.handle) else { return };
        let record = &mut entry.stored.record;
        if record.started_ms.is_none() {
            record.started_ms = Some(now_ms);
            if entry.stored.description.is_empty() {
                record.command =
                    task_metadata::shown(task_metadata::within(&order.payload).as_deref()).command;
            }
            let number = record.number;
            self.touch(number);
            self.emit_started(number, now_ms);
        }
    }

    /// An agent has brought a task, perhaps with the time when it got that, and with its newest update.
    pub fn returned(
        &mut self,
        state: &State,
        handle: TaskHandle,
        (since_ms, newest): (Option<u64>, Option<&TaskStatus>),
        now_ms: u64,
    ) {
        let Some(task) = state.tasks.by_handle.get(&handle) else { return };
        if let Some(entry) = self.activate(task.framework, handle) {
            entry.active.entry(handle).and_modify(|started| *started = started.or(since_ms));
        }
        if let Some(status) = newest.filter(|status| status.state == TaskState::Running) {
            self.batch_updated(
                (task.framework, Some(handle)),
                status,
                || on(state, task.agent),
                now_ms,
            );
        }
    }

    /// An agent has brought a task that has exited, and the core ignores it because its framework is gone.
    pub fn returned_after_exit(
        &mut self,
        state: &State,
        (id, handle, agent): (FrameworkId, TaskHandle, AgentId),
        status: &TaskStatus,
        now_ms: u64,
    ) {
        let is_ignored = status.state.is_terminal() && !state.frameworks.contains_key(&id);
        let Some(number) = self.of_framework(id).filter(|_| is_ignored) else { return };
        if !self.batch_updated((id, Some(handle)), status, || on(state, agent), now_ms) {
            let (TaskAttempt { agent_id, hostname, .. }, start_id) =
                (on(state, agent), handle.to_string());
            let attempt = attempts::finished(id, status, now_ms);
            self.add_attempt(number, &TaskAttempt { start_id, agent_id, hostname, ..attempt });
        }
        self.task_exited(number, &status.name, now_ms);
    }

    fn activate(&mut self, id: FrameworkId, handle: TaskHandle) -> Option<&mut Entry> {
        let number = self.of_framework(id)?;
        let entry = self.jobs.get_mut(&number)?;
        self.launches.insert(handle, number);
        entry.active.entry(handle).or_default();
        self.changed.insert(number);
        Some(entry)
    }

    /// Returns its job, and when it began to run.
    fn deactivate(&mut self, handle: TaskHandle) -> Option<(u64, Option<u64>)> {
        let number = self.launches.remove(&handle)?;
        self.changed.insert(number);
        let entry = self.jobs.get_mut(&number)?;
        entry.batch_tasks.remove(&handle);
        Some((number, entry.active.remove(&handle)?))
    }

    fn updated(&mut self, state: &State, id: FrameworkId, status: &TaskStatus, now_ms: u64) {
        let Some(number) = self.of_framework(id) else { return };
        let is_passing = || {
            status.reason == Reason::InvalidOffers || status.message.contains(Machine::ID_IN_USE)
        };
        let node = || status.agent.map(|agent| on(state, agent)).unwrap_or_default();
        match (status.state, status.handle, self.jobs.get_mut(&number)) {
            (TaskState::Running, Some(handle), Some(entry)) => {
                let at_ms = status_time_ms(status, now_ms);
                entry.active.entry(handle).and_modify(|started| _ = started.get_or_insert(at_ms));
                self.changed.insert(number);
                self.batch_updated((id, Some(handle)), status, node, now_ms);
            }
            (TaskState::Error, None, _) if !is_passing() => {
                if !self.batch_updated((id, None), status, node, now_ms) {
                    self.add_attempt(number, &attempts::finished(id, status, now_ms));
                }
                self.task_exited(number, &status.name, now_ms);
            }
            _ => {}
        }
    }

    fn exited(&mut self, ended: &EndedTask, now_ms: u64) {
        let task = &ended.task;
        if ended.status.reason == Reason::Preempted {
            self.emit_preempted(ended, now_ms);
        }
        let Some(number) = self.of_framework(task.framework) else { return };
        let mut attempt = TaskAttempt {
            task_id: task.name.to_string(),
            start_id: task.handle.to_string(),
            agent_id: task.agent.to_string(),
            hostname: ended.hostname.clone(),
            ..attempts::finished(task.framework, &ended.status, now_ms)
        };
        let launch = (task.framework, Some(task.handle));
        let is_batch = self.batch_updated(launch, &ended.status, || attempt.clone(), now_ms);
        attempt.started_ms = self.deactivate(task.handle).and_then(|(_, started_ms)| started_ms);
        if !is_batch {
            self.add_attempt(number, &attempt);
        }
        self.task_exited(number, &attempt.task_id, now_ms);
        if !self.unsaved.is_empty() {
            self.unsaved_exits.entry(task.handle).or_default();
        }
    }

    pub(super) fn add_attempt(&mut self, number: u64, attempt: &TaskAttempt) {
        if let Some(segment) = self.jobs.get_mut(&number).and_then(|it| it.attempts.add(attempt)) {
            self.unsaved.insert(Key::Attempts(number, segment));
            self.changed.insert(number);
            self.attempt_added(number);
            self.emit_attempt(number, attempt);
        }
    }

    fn task_exited(&mut self, number: u64, task_id: &str, now_ms: u64) {
        // Such a job has one launch, so its client need not come back to finish it.
        let is_all = self.jobs.get(&number).is_some_and(|entry| {
            entry.stored.description.is_empty()
                && entry.record().kind() == JobKind::Task
                && entry.record().name == task_id
        });
        if is_all { self.finish(number, now_ms) } else { self.finish_if_done(number, now_ms) }
    }

    pub(super) fn finish_if_done(&mut self, number: u64, now_ms: u64) {
        let is_done = |entry: &Entry| {
            entry.framework.is_none()
                && (entry.active.is_empty() || entry.reported_exit_code.is_some())
        };
        if self.jobs.get(&number).is_some_and(is_done) {
            self.finish(number, now_ms);
        }
    }

    /// The only place where a result is decided.
    fn finish(&mut self, number: u64, now_ms: u64) {
        let Some(entry) = self.jobs.get_mut(&number).filter(|entry| !entry.is_finished()) else {
            return;
        };
        result::decide(entry);
        if entry.stored.description.is_empty() {
            // Only its client could have started it again.
            entry.stored.inputs.clear();
        }
        self.credentials.revoke(number);
        entry.stored.record.finished_ms = Some(now_ms);
        self.live.remove(&number);
        self.cancelling.remove(&number);
        self.touch(number);
        self.emit_finished(number);
        self.list_finished(number);
    }
}
