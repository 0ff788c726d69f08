//! Which files have to leave which node, and what follows when they have.
//!
//! Nodes keep no list of their own: the engine orders each upload, and orders it again until its answer is durable. All
//! of the queue follows from the jobs' records, so the next leader has the same one.

use super::Engine;
use crate::{
    checkpoint::Checkpoint,
    context::Now,
    job::Job,
    rows,
    stored::{Archive, Stored, StoredOutput, StoredResults},
    task::{Outcome, Phase},
};
use headroom_allocator_core::{
    command::Command,
    ids::{AgentId, FrameworkId, TaskHandle},
    tasks::TaskState,
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// For each kind of file on one node. They are of different jobs, so that a large file holds up no other job.
const MAX_ORDERS_A_NODE: usize = 2;
const MAX_UPLOADS_AN_ORDER: usize = 512;
const MAX_OUTPUTS_AN_ORDER: usize = 2_048;
/// Each order for output costs a file in the store and a commit. So that of a running array is gathered for so long.
const GATHER_TIME: Duration = Duration::from_secs(5);
/// The pause after an order that has failed. It doubles each time.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(120);
/// How often an upload that is due looks whether its node is connected.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Older attempts are left on their nodes, which by default have deleted them.
const MAX_AGE_MS: u64 = 7 * 24 * 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UploadKind {
    Checkpoint,
    Results,
    Output,
}

impl UploadKind {
    const fn max_uploads(self) -> usize {
        if matches!(self, Self::Output) { MAX_OUTPUTS_AN_ORDER } else { MAX_UPLOADS_AN_ORDER }
    }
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
    /// The attempt's number; for a checkpoint, the task's position.
    index: usize,
    pub framework: FrameworkId,
    pub task_id: String,
    pub handle: TaskHandle,
    /// Empty: the attempt runs.
    pub container_id: String,
    pub is_lent: bool,
    pub paths: Vec<UploadPath>,
    /// As in [`Uploaded::Archives`]: this state of a checkpoint is stored already.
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

/// What has become of an [`Upload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uploaded {
    /// With a number that changes when the files do.
    Archives(Vec<Archive>, u64),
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
    is_ordered: bool,
    backoff: Duration,
    not_before: Time,
    /// Until then it waits for more, unless its job has finished.
    gather_until: Time,
}

impl Queue {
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
    /// The agents of which the core was told that they upload, and those for which that may have changed.
    announced: BTreeSet<AgentId>,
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
        (agent, kind): (AgentId, UploadKind),
        job: &Job,
        index: usize,
        gather_until: Time,
    ) {
        let queue = self.queues.entry((agent, kind)).or_default().entry(job.number()).or_default();
        if queue.indices.is_empty() || gather_until < queue.gather_until {
            queue.gather_until = gather_until;
        }
        queue.indices.insert(index);
        if kind != UploadKind::Checkpoint {
            // The job has forgotten these.
            while queue.indices.first().is_some_and(|first| *first < job.attempts.numbers().start) {
                queue.indices.pop_first();
            }
        }
        let due = queue.due(Some(job));
        self.search_by(due);
        self.touched.insert(agent);
    }

    /// Queues what a job has got since the last call.
    pub(super) fn take_new(&mut self, now: Time, job: &mut Job) {
        for number in std::mem::take(&mut job.attempts.added) {
            mark_results(job, number);
            // Somebody may be about to read why a task has failed, or to remove the node that has stopped it.
            let can_wait = job.spec().array().is_some()
                && job.attempts.get(number).is_some_and(|it| it.state == TaskState::Finished);
            self.add_attempt(job, number, if can_wait { now + GATHER_TIME } else { now }, |_| {
                false
            });
        }
        for position in std::mem::take(&mut job.due_checkpoints) {
            self.add_checkpoint(job, position);
        }
    }

    /// Queues what an earlier leader has not stored.
    pub(super) fn restore(&mut self, now_ms: u64, job: &mut Job) {
        for number in job.attempts.numbers() {
            if job.attempts.get(number).is_some_and(|it| now_ms < it.finished_ms + MAX_AGE_MS) {
                // An earlier release has left them on their node.
                mark_results(job, number);
                self.add_attempt(job, number, Time::ZERO, |_| false);
            }
        }
        let awaiting = job.tasks.detailed(0).filter(|(_, task)| task.awaited().is_some());
        awaiting.for_each(|(position, _)| self.add_checkpoint(job, position));
    }

    /// `is_missing`: whether the store has lost a file.
    pub(super) fn add_attempt(
        &mut self,
        job: &Job,
        number: usize,
        output_due: Time,
        is_missing: impl Fn(&str) -> bool,
    ) {
        let attempt = job.attempts.get(number).filter(|attempt| !attempt.container_id.is_empty());
        let Some((agent, stored)) = attempt.and_then(|it| Some((it.agent?, &it.stored))) else {
            return;
        };
        if stored.output == StoredOutput::OnNode || stored.output_id().is_some_and(&is_missing) {
            self.add((agent, UploadKind::Output), job, number, output_due);
        }
        if matches!(stored.results, StoredResults::Due(_))
            || stored.archives().iter().any(|it| is_missing(&it.id))
        {
            self.add((agent, UploadKind::Results), job, number, Time::ZERO);
        }
    }

    fn add_checkpoint(&mut self, job: &Job, position: usize) {
        if let Some((agent, _)) = checkpoint_source(job, position) {
            self.add((agent, UploadKind::Checkpoint), job, position, Time::ZERO);
        }
    }

    pub(super) fn forget_job(&mut self, number: u64) {
        self.queues.retain(|(agent, _), jobs| {
            self.touched.extend(jobs.remove(&number).map(|_| *agent));
            !jobs.is_empty()
        });
    }

    /// A drain does not wait for uploads that fail.
    fn is_uploading(&self, agent: AgentId) -> bool {
        let kinds =
            self.queues.range((agent, UploadKind::Checkpoint)..=(agent, UploadKind::Output));
        kinds.flat_map(|(_, jobs)| jobs.values()).any(|queue| queue.backoff.is_zero())
    }
}

/// Has an attempt's results be due. What one has left that another one follows is of no use.
fn mark_results(job: &mut Job, number: usize) {
    let Some(attempt) = job.attempts.get(number).filter(|_| !job.summary().outputs.is_empty())
    else {
        return;
    };
    let is_last = || {
        job.attempts.last_number_of(&attempt.task_id) == Some(number)
            && job
                .spec()
                .position(&attempt.task_id)
                .is_none_or(|at| job.tasks.get(at).outcome().is_some())
    };
    let is_new =
        attempt.stored.results == StoredResults::Unwanted && !attempt.container_id.is_empty();
    if is_new && (attempt.state == TaskState::Finished || is_last()) {
        job.attempts
            .update_stored(number, |stored| stored.results = StoredResults::Due(Box::default()));
    }
}

/// The only attempt whose checkpoint counts for a task. Any other one is superseded.
fn checkpoint_source(job: &Job, position: usize) -> Option<(AgentId, TaskHandle)> {
    let task = (position < job.tasks.count()).then(|| job.tasks.get(position))?;
    match task.phase {
        Phase::Launched { handle, agent } => Some((agent, handle)),
        _ => task.awaited().map(|awaited| (awaited.agent, awaited.handle)),
    }
}

fn attempt_upload(job: &Job, kind: UploadKind, number: usize) -> Option<Upload> {
    let attempt = job.attempts.get(number)?;
    let outputs = job.summary().outputs.iter().filter(|_| kind == UploadKind::Results);
    let row = job.spec().position(&attempt.task_id).and_then(|position| job.rows().get(position));
    let (columns, row) = (&job.spec().columns, row.map_or("", |it| it));
    let path = |output: &String| UploadPath {
        name: output.clone(),
        path: rows::fill(output, columns, row),
        glob: if rows::is_glob(output) { rows::glob(output, columns, row) } else { String::new() },
    };
    Some(Upload {
        index: number,
        framework: attempt.framework,
        task_id: attempt.task_id.clone(),
        handle: attempt.handle?,
        container_id: attempt.container_id.clone(),
        is_lent: attempt.is_lent,
        paths: outputs.map(path).collect(),
        version: 0,
    })
}

fn checkpoint_upload(job: &Job, agent: AgentId, position: usize) -> Option<Upload> {
    let (_, handle) = checkpoint_source(job, position).filter(|(own, _)| *own == agent)?;
    let directory = &job.spec().task(position).checkpoint.as_ref()?.directory;
    let task_id = job.spec().task_id(position);
    let exited = job.attempts.of_task(&task_id).rfind(|attempt| attempt.handle == Some(handle));
    let launch = job.launches.get(&handle);
    // A new leader does not follow the progress of a launch that is already moving.
    let runs_lent = launch.is_some_and(|it| it.progress.is_some() || it.is_moving());
    Some(Upload {
        index: position,
        framework: exited.map(|attempt| attempt.framework).or(job.framework)?,
        handle,
        container_id: exited.map(|attempt| attempt.container_id.clone()).unwrap_or_default(),
        is_lent: exited.map_or(runs_lent, |it| it.is_lent),
        paths: vec![UploadPath {
            name: directory.clone(),
            path: directory.clone(),
            glob: String::new(),
        }],
        version: launch.map_or(0, |launch| launch.saving.version),
        task_id,
    })
}

fn note_attempt(stored: &mut Stored, kind: UploadKind, uploaded: Uploaded, until_ms: u64) {
    let is_stored = matches!(uploaded, Uploaded::Archives(..) | Uploaded::Output(Some(_)));
    match (uploaded, kind) {
        // The store has lost a file, and the node was asked again. Unchanged results have their former IDs. If the node
        // has less by now, the record stays, because another allocator may still return what it names.
        (_, UploadKind::Results) if !matches!(stored.results, StoredResults::Due(_)) => {}
        (Uploaded::Output(None), _) if stored.output_id().is_some() => {}
        (Uploaded::Archives(archives, _), _) => stored.results = StoredResults::In(archives.into()),
        (Uploaded::Output(id), _) => {
            stored.output = id.map_or(StoredOutput::Empty, StoredOutput::In)
        }
        (Uploaded::Refused(why), UploadKind::Results) => {
            stored.results = StoredResults::Refused(why.into())
        }
        (Uploaded::Failed(why), UploadKind::Results) => {
            stored.results = StoredResults::Due(why.into())
        }
        (Uploaded::Refused(_), _) if stored.output == StoredOutput::OnNode => {
            stored.output = StoredOutput::Gone
        }
        _ => {}
    }
    if is_stored {
        stored.until_ms = until_ms;
    }
}

/// Returns whether the task has a new checkpoint.
fn note_checkpoint(job: &mut Job, upload: &Upload, uploaded: Uploaded, now_ms: u64) -> bool {
    let Upload { index: position, handle, .. } = *upload;
    if checkpoint_source(job, position).is_none_or(|(_, own)| own != handle) {
        return false;
    }
    let mut checkpoints = job.tasks.get(position).checkpoints.clone().unwrap_or_default();
    let is_last = !upload.container_id.is_empty();
    let awaited =
        checkpoints.awaited.take_if(|_| is_last && !matches!(uploaded, Uploaded::Failed(_)));
    let is_requested = awaited.is_some_and(|awaited| awaited.is_requested);
    let (mut is_new, mut is_stuck) = (false, false);
    match uploaded {
        Uploaded::Archives(mut archives, version) => {
            job.launches.entry(handle).and_modify(|launch| launch.saving.version = version);
            let may_be_torn = is_last && !is_requested;
            let checkpoint = archives.pop().map(|archive| Checkpoint {
                archive,
                handle,
                saved_ms: now_ms,
                may_be_torn,
            });
            is_stuck = is_requested && checkpoint.is_none();
            is_new = checkpoint.is_some_and(|checkpoint| checkpoints.add(checkpoint));
            if is_stuck {
                "the directory is empty".clone_into(&mut checkpoints.problem);
            }
        }
        Uploaded::Refused(why) => {
            is_stuck = is_requested;
            checkpoints.problem = why;
        }
        Uploaded::Failed(why) => checkpoints.problem = why,
        Uploaded::Unchanged | Uploaded::Output(_) => {}
    }
    job.tasks.update(position, |task| task.checkpoints = Some(checkpoints));
    if is_new {
        // A task that gets on is in no crash loop.
        job.controller.waits.remove(&position);
        let progress = job.launches.get_mut(&handle).and_then(|launch| launch.progress.as_mut());
        progress.into_iter().for_each(|progress| progress.unsaved = Duration::ZERO);
    }
    // It would repeat the same work for ever.
    if is_stuck && job.tasks.get(position).phase == Phase::Waiting {
        job.finish_task(position, Outcome::Failed);
    }
    is_new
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
            for (number, queue) in
                due.take(MAX_ORDERS_A_NODE.saturating_sub(ordered).min(most - orders.len()))
            {
                let Some(job) = self.jobs.get(number) else { continue };
                let mut uploads = Vec::new();
                while uploads.len() < kind.max_uploads()
                    && let Some(index) = queue.indices.pop_first()
                {
                    uploads.extend(match kind {
                        UploadKind::Checkpoint => checkpoint_upload(job, agent, index),
                        _ => attempt_upload(job, kind, index),
                    });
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

    /// Takes the answers for the first uploads of an order. The others are ordered again. The store keeps what it has
    /// got for `kept_ms`.
    pub fn uploaded(&mut self, now: Now, order: UploadOrder, answers: Vec<Uploaded>, kept_ms: u64) {
        let UploadOrder { agent, kind, job: number, uploads, .. } = order;
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let (mut answers, mut again, mut has_got_on) = (answers.into_iter(), Vec::new(), false);
        for upload in &uploads {
            let answer = answers.next();
            match answer {
                None | Some(Uploaded::Failed(_)) => again.push(upload.index),
                Some(_) => has_got_on = true,
            }
            let Some(answer) = answer else { continue };
            if kind != UploadKind::Checkpoint {
                let until_ms =
                    job.attempts.get(upload.index).map_or(0, |it| it.finished_ms + kept_ms);
                job.attempts.update_stored(upload.index, |stored| {
                    note_attempt(stored, kind, answer, until_ms)
                });
            } else if note_checkpoint(job, upload, answer, now.unix_ms) {
                self.uploads.saved.push(upload.handle);
            }
        }
        let jobs = self.uploads.queues.entry((agent, kind)).or_default();
        let queue = jobs.entry(number).or_default();
        if !again.is_empty() {
            queue.gather_until = now.time;
        }
        queue.indices.extend(again);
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

    /// What the core has to learn of uploads. It must get that before the actions of the next turn.
    pub fn take_commands(&mut self) -> Vec<Command> {
        let uploads = &mut self.uploads;
        let mut commands: Vec<_> = uploads.saved.drain(..).map(Command::WorkSaved).collect();
        for agent in std::mem::take(&mut uploads.touched) {
            let is_uploading = uploads.is_uploading(agent);
            let has_changed = if is_uploading {
                uploads.announced.insert(agent)
            } else {
                uploads.announced.remove(&agent)
            };
            commands.extend(has_changed.then_some(Command::Uploading(agent, is_uploading)));
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_upload_takes_nothing_from_the_record() {
        let archive = |id: &str| Archive { path: "out".into(), id: id.into(), bytes: 1 };
        let before = Stored {
            output: StoredOutput::In("tails".into()),
            results: StoredResults::In([archive("whole")].into()),
            until_ms: 9,
        };
        for (kind, answer) in [
            (UploadKind::Results, Uploaded::Archives(Vec::new(), 1)),
            (UploadKind::Results, Uploaded::Archives(vec![archive("part")], 1)),
            (UploadKind::Results, Uploaded::Refused("deleted".into())),
            (UploadKind::Output, Uploaded::Output(None)),
            (UploadKind::Output, Uploaded::Refused("deleted".into())),
        ] {
            let mut stored = before.clone();
            note_attempt(&mut stored, kind, answer, 9);
            assert_eq!(stored, before);
        }
    }
}
