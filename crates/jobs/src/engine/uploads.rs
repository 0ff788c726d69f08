//! Which files have to leave which node, and what follows when they have.
//!
//! Nodes keep no list of their own: the engine orders each upload, and orders it again until its answer is durable. All
//! of the queue follows from the jobs' records, so the next leader has the same one.

mod answers;
mod metrics;
mod orders;

pub use metrics::UploadMetrics;

use super::Engine;
use crate::{
    context::Now,
    expiry::ExpiryClock,
    job::Job,
    stored::{Archive, StoredOutput},
};
use headroom_allocator_core::command::Command;
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskState,
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// For each kind of file on one node. They are of different jobs, so that a large file holds up no other job.
const MAX_ORDERS_A_NODE: usize = 2;
const MAX_OUTPUTS_AN_ORDER: usize = 2_048;
/// Each order for output costs a file in the store and a commit. So that of a running array is gathered for so long.
const GATHER_TIME: Duration = Duration::from_secs(5);
/// The pause after an order that has failed. It doubles each time.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(120);
/// How often an upload that is due looks whether its node is connected.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// The output of older attempts is left on their nodes, which by default have deleted it.
const MAX_AGE_MS: u64 = 7 * 24 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UploadKind {
    /// Of a task that has exited. Its next start waits for it, so it has a queue of its own.
    LastCheckpoint,
    /// Of a task that runs.
    Checkpoint,
    Results,
    Output,
}

/// What becomes one archive.
#[derive(Clone, Debug)]
pub struct UploadPath {
    /// As in [`Archive::path`].
    pub name: String,
    /// With the task's cells in place of its columns.
    pub path: String,
    /// Empty: it has no wildcards.
    pub glob: String,
}

/// Files of one attempt.
#[derive(Clone, Debug)]
pub struct Upload {
    /// The number of the attempt or result; for a checkpoint, the task's position.
    index: usize,
    pub framework: FrameworkId,
    pub task_id: String,
    pub handle: TaskHandle,
    /// Empty: the attempt runs.
    pub container_id: String,
    pub is_lent: bool,
    pub paths: Vec<UploadPath>,
    /// With a checkpoint: the job's outputs, which go into its archive too.
    pub carried: Vec<UploadPath>,
    /// As in [`Packed`]: this state of a checkpoint is stored already.
    pub version: u64,
}

#[derive(Clone, Debug)]
pub struct UploadOrder {
    pub agent: AgentId,
    pub kind: UploadKind,
    pub job: u64,
    pub owner: String,
    pub uploads: Vec<Upload>,
}

/// What a node has stored for an [`Upload`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Packed {
    /// A path at which nothing is has none.
    pub archives: Vec<Archive>,
    /// Changes when the files do.
    pub version: u64,
    /// How many of the files a running task had open for writing.
    pub open_files: u32,
    /// What the archives lack.
    pub warning: String,
}

/// What has become of an [`Upload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uploaded {
    Archives(Packed),
    /// `None`: the task wrote nothing.
    Output(Option<Box<str>>),
    Unchanged,
    /// Another try would not help.
    Refused(String),
    Failed(String),
}

/// What one job has on one node.
#[derive(Debug, Default)]
struct Queue {
    indices: BTreeSet<usize>,
    /// Where the next order begins, so that slow uploads do not always come first.
    next_index: usize,
    is_ordered: bool,
    backoff: Duration,
    not_before: Time,
    /// Until then it waits for more, unless its job has finished.
    gather_until: Time,
}

impl Queue {
    fn pop(&mut self) -> Option<usize> {
        let index = *self.indices.range(self.next_index..).next().or(self.indices.first())?;
        self.indices.take(&index)
    }

    /// `None`: it waits for the answer to an order.
    fn due(&self, job: Option<&Job>) -> Option<Time> {
        let gathers =
            self.indices.len() < MAX_OUTPUTS_AN_ORDER && job.is_some_and(|job| !job.is_finished());
        let gathered = if gathers { self.gather_until } else { Time::ZERO };
        (!self.is_ordered).then(|| gathered.max(self.not_before))
    }
}

#[derive(Debug, Default)]
pub(super) struct Uploads {
    /// By job.
    queues: BTreeMap<(AgentId, UploadKind), BTreeMap<u64, Queue>>,
    /// Where the next search begins, so that all nodes get their turn.
    cursor: Option<(AgentId, UploadKind)>,
    /// No order is due before it. `None`: none will be until something changes.
    next_search: Option<Time>,
    /// The results that only their node has, by job and number.
    only_on_node: BTreeSet<(AgentId, u64, usize)>,
    /// The agents of which the core was told that they upload, or have an only copy.
    uploading: BTreeSet<AgentId>,
    with_only_copy: BTreeSet<AgentId>,
    /// Those for which that may have changed.
    touched: BTreeSet<AgentId>,
    saved: Vec<TaskHandle>,
}

impl Uploads {
    pub(super) fn search_by(&mut self, time: Option<Time>) {
        let earliest = self.next_search.into_iter().chain(time).min();
        self.next_search = earliest.filter(|_| !self.queues.is_empty());
    }

    fn add(
        &mut self,
        agent: AgentId,
        kind: UploadKind,
        job: &Job,
        index: usize,
        gather_until: Time,
    ) {
        let queue = self.queues.entry((agent, kind)).or_default().entry(job.number()).or_default();
        if queue.indices.is_empty() || gather_until < queue.gather_until {
            queue.gather_until = gather_until;
        }
        queue.indices.insert(index);
        // The job has forgotten some.
        if kind == UploadKind::Output && queue.indices.len() > 2 * job.attempts.count() {
            queue.indices.retain(|number| job.attempts.get(*number).is_some());
        }
        let due = queue.due(Some(job));
        self.search_by(due);
        self.touched.insert(agent);
    }

    /// Queues what a job has got since the last call.
    pub(super) fn take_new(&mut self, now: Time, job: &mut Job) {
        for number in std::mem::take(&mut job.attempts.added) {
            // Somebody may be about to read why a task has failed, or to remove the node that has stopped it.
            let can_wait = job.spec().array().is_some()
                && job.attempts.get(number).is_some_and(|it| it.state == TaskState::Finished);
            self.add_output(job, number, if can_wait { now + GATHER_TIME } else { now });
        }
        for (number, agent) in std::mem::take(&mut job.results.changed) {
            let result = job.results.get(number);
            if result.is_some_and(|result| result.is_only_on_node()) {
                self.only_on_node.insert((agent, job.number(), number));
            } else {
                self.only_on_node.remove(&(agent, job.number(), number));
            }
            if result.is_some_and(|result| result.needs_upload()) {
                self.add(agent, UploadKind::Results, job, number, Time::ZERO);
            }
            self.touched.insert(agent);
        }
        for position in std::mem::take(&mut job.due_checkpoints) {
            if let Some(source) = orders::checkpoint_source(job, position) {
                self.add(source.agent, source.kind, job, position, Time::ZERO);
            }
        }
    }

    /// Queues what an earlier leader has not stored.
    pub(super) fn restore(&mut self, clock: &ExpiryClock, job: &mut Job) {
        for (number, attempt) in job.attempts.numbered() {
            if attempt.stored.output == StoredOutput::OnNode
                && !clock.has_passed(attempt.finished_ms + MAX_AGE_MS)
            {
                self.add_output(job, number, Time::ZERO);
            }
        }
        let awaiting = job.checkpoints().filter(|(_, checkpoints)| checkpoints.awaited.is_some());
        job.due_checkpoints = awaiting.map(|(position, _)| position).collect();
        self.take_new(Time::ZERO, job);
    }

    pub(super) fn add_output(&mut self, job: &Job, number: usize, due: Time) {
        let attempt = job.attempts.get(number).filter(|attempt| !attempt.container_id.is_empty());
        if let Some(agent) = attempt.and_then(|attempt| attempt.agent) {
            self.add(agent, UploadKind::Output, job, number, due);
        }
    }

    /// Cuts long pauses short, because a user has freed space in the store.
    pub(super) fn retry_soon(&mut self, now: Time) {
        for queue in self.queues.values_mut().flat_map(BTreeMap::values_mut) {
            queue.backoff = queue.backoff.min(FIRST_BACKOFF);
            queue.not_before = queue.not_before.min(now + FIRST_BACKOFF);
        }
        self.search_by(Some(now + FIRST_BACKOFF));
    }

    pub(super) fn forget_job(&mut self, number: u64) {
        self.queues.retain(|(agent, _), jobs| {
            self.touched.extend(jobs.remove(&number).map(|_| *agent));
            !jobs.is_empty()
        });
    }

    /// The results that only this node has, by job and number.
    pub(super) fn results_on(&self, agent: AgentId) -> impl Iterator<Item = (u64, usize)> {
        let range = self.only_on_node.range((agent, 0, 0)..=(agent, u64::MAX, usize::MAX));
        range.map(|(_, job, number)| (*job, *number))
    }

    pub(super) fn agents_with_only_copy(&self) -> impl Iterator<Item = AgentId> {
        self.with_only_copy.iter().copied()
    }

    /// A drain that keeps the node does not wait for uploads that fail.
    fn is_uploading(&self, agent: AgentId) -> bool {
        let kinds =
            self.queues.range((agent, UploadKind::LastCheckpoint)..=(agent, UploadKind::Output));
        kinds.flat_map(|(_, jobs)| jobs.values()).any(|queue| queue.backoff.is_zero())
    }

    fn has_only_copy(&self, agent: AgentId) -> bool {
        self.results_on(agent).next().is_some()
            || self.queues.contains_key(&(agent, UploadKind::LastCheckpoint))
    }
}

/// Returns whether that is a change.
fn set_member(agents: &mut BTreeSet<AgentId>, agent: AgentId, is_member: bool) -> bool {
    if is_member { agents.insert(agent) } else { agents.remove(&agent) }
}

impl Engine {
    /// When [`Self::take_uploads`] may next have an order.
    #[must_use]
    pub fn next_upload(&self) -> Option<Time> {
        self.uploads.next_search.filter(|_| !self.storage.is_read_only)
    }

    /// At most `most` orders. Each has to be answered by [`Self::uploaded`].
    pub fn take_uploads(
        &mut self,
        now: Time,
        most: usize,
        is_connected: impl Fn(AgentId) -> bool,
    ) -> Vec<UploadOrder> {
        if self.next_upload().is_none_or(|next| now < next) {
            return Vec::new();
        }
        let Uploads { queues, cursor, touched, next_search, .. } = &mut self.uploads;
        let mut keys: Vec<_> =
            queues.keys().copied().filter(|(agent, _)| is_connected(*agent)).collect();
        let served = keys.partition_point(|key| Some(*key) <= *cursor);
        keys.rotate_left(served);
        let mut orders = Vec::new();
        for key @ (agent, kind) in keys {
            let Some(jobs) = queues.get_mut(&key).filter(|_| orders.len() < most) else { break };
            let ordered = jobs.values().filter(|queue| queue.is_ordered).count();
            let due = jobs.iter_mut().filter(|(number, queue)| {
                queue.due(self.jobs.get(number)).is_some_and(|due| due <= now)
            });
            let mut due: Vec<_> = due.collect();
            // The jobs that were served last come last.
            due.sort_by_key(|(_, queue)| queue.not_before);
            due.truncate(MAX_ORDERS_A_NODE.saturating_sub(ordered).min(most - orders.len()));
            let max_uploads = match kind {
                UploadKind::Output => MAX_OUTPUTS_AN_ORDER,
                _ => self.limits.uploads_per_order,
            };
            for (number, queue) in due {
                let Some(job) = self.jobs.get(number) else { continue };
                let mut uploads = Vec::new();
                while uploads.len() < max_uploads
                    && let Some(index) = queue.pop()
                {
                    uploads.extend(orders::upload(job, agent, kind, index));
                }
                queue.is_ordered = !uploads.is_empty();
                let owner = job.summary().owner.clone();
                orders.extend(queue.is_ordered.then_some(UploadOrder {
                    agent,
                    kind,
                    job: *number,
                    owner,
                    uploads,
                }));
                *cursor = Some(key);
            }
            jobs.retain(|_, queue| queue.is_ordered || !queue.indices.is_empty());
            if jobs.is_empty() {
                queues.remove(&key);
            }
            touched.insert(agent);
        }
        let left =
            queues.values().flatten().filter_map(|(number, it)| it.due(self.jobs.get(number)));
        *next_search = left.map(|due| if due > now { due } else { now + SEARCH_INTERVAL }).min();
        orders
    }

    /// Takes the answers for the first uploads of an order. The others are ordered again.
    pub fn uploaded(&mut self, now: Now, order: UploadOrder, answers: Vec<Uploaded>) {
        let UploadOrder { agent, kind, job: number, uploads, .. } = order;
        let until_ms = self.store_until_ms(now);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let mut again: Vec<_> =
            uploads.iter().skip(answers.len()).map(|upload| upload.index).collect();
        let mut has_got_on = false;
        let mut next_index = 0;
        for (upload, answer) in uploads.iter().zip(answers) {
            next_index = upload.index + 1;
            match answer {
                Uploaded::Failed(_) => again.push(upload.index),
                _ => has_got_on = true,
            }
            match kind {
                UploadKind::Output => job.attempts.update_stored(upload.index, |stored| {
                    answers::note_output(stored, answer, until_ms)
                }),
                UploadKind::Results => {
                    answers::note_result(job, upload, answer, now.time, until_ms)
                }
                UploadKind::LastCheckpoint | UploadKind::Checkpoint => {
                    let source = orders::checkpoint_source(job, upload.index);
                    if source.is_some_and(|source| source.handle == upload.handle)
                        && answers::note_checkpoint(job, upload, answer, now)
                    {
                        self.uploads.saved.push(upload.handle);
                    }
                }
            }
        }
        let jobs = self.uploads.queues.entry((agent, kind)).or_default();
        let queue = jobs.entry(number).or_default();
        if !again.is_empty() {
            queue.gather_until = now.time;
        }
        queue.indices.extend(again);
        queue.next_index = next_index;
        queue.is_ordered = false;
        queue.backoff = if has_got_on {
            Duration::ZERO
        } else {
            (queue.backoff * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF)
        };
        queue.not_before = now.time + queue.backoff;
        jobs.retain(|_, queue| queue.is_ordered || !queue.indices.is_empty());
        if jobs.is_empty() {
            self.uploads.queues.remove(&(agent, kind));
        }
        // Another order may have waited for its place.
        self.uploads.search_by(Some(now.time));
        self.uploads.touched.insert(agent);
        match kind {
            UploadKind::Output => self.storage.touch(number),
            _ => self.touch(now, number),
        }
    }

    /// Whether [`Self::take_commands`] may have any.
    #[must_use]
    pub fn has_commands(&self) -> bool {
        !self.uploads.touched.is_empty()
    }

    /// What the core has to learn of uploads. It must get that before the actions of the next turn.
    pub fn take_commands(&mut self) -> Vec<Command> {
        let uploads = &mut self.uploads;
        let mut commands: Vec<_> = uploads.saved.drain(..).map(Command::WorkSaved).collect();
        for agent in std::mem::take(&mut uploads.touched) {
            // First, because the end of its uploads may end its drain.
            let has_only_copy = uploads.has_only_copy(agent);
            if set_member(&mut uploads.with_only_copy, agent, has_only_copy) {
                commands.push(Command::HasOnlyCopy(agent, has_only_copy));
            }
            let is_uploading = uploads.is_uploading(agent);
            if set_member(&mut uploads.uploading, agent, is_uploading) {
                commands.push(Command::Uploading(agent, is_uploading));
            }
        }
        commands
    }
}
