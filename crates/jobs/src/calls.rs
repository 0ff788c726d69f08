//! The queue of a [pool](crate::job::pool): the calls that a Python executor has submitted, the worker that has each,
//! and their outcomes until the executor releases them. Payloads are text that the queue does not read.
//!
//! `allocator/pools/src/lib.rs` lists what may fail.

mod health;
mod interruptions;
mod messages;
mod output;
#[cfg(test)]
mod tests;

pub use messages::{
    Call, CallInterruption, Change, Ending, Failure, Orders, Outcome, Report, SharedFiles, Totals,
};
pub use output::{Output, Text};

use crate::{
    attempt::Cause,
    job::pool::{Demand, FailedWorker, WorkerId, Workers},
    verdict::{self, Interruption, Verdict},
};
use headroom_types::time::Time;
use health::Health;
use interruptions::Interruptions;
use messages::bytes_of;
use std::collections::{BTreeMap, BTreeSet};

/// What the tables need for a call, besides its text.
const ENTRY_BYTES: usize = 512;
/// An outcome that only names objects is at most so large, and is accepted however little room there is.
const SMALL_OUTCOME_BYTES: usize = 256;
const MAX_CALLS_PER_WORKER: usize = 1_000;
const MAX_REPLY_BYTES: usize = 4 << 20;
/// `EX_TEMPFAIL`. A worker exits with it when it cannot go on itself, and never passes it on from a call.
const WORKER_ERROR_EXIT_CODE: u32 = 75;

/// Whether the cluster has caused the failure of a worker.
fn interruption_of(worker: &FailedWorker) -> Option<CallInterruption> {
    match worker.attempt.verdict {
        Verdict::Interrupted(Interruption::DiskFull) => Some(CallInterruption::DiskFull),
        Verdict::Interrupted(Interruption::NodeNotReady) => match worker.attempt.cause {
            Some(Cause::InputUnavailable) => Some(CallInterruption::TransferFailed),
            _ => Some(CallInterruption::DiskFull),
        },
        Verdict::Interrupted(_) => Some(CallInterruption::WorkerLost),
        _ => (worker.exit_code == WORKER_ERROR_EXIT_CODE).then_some(CallInterruption::WorkerError),
    }
}

/// What an outcome means for its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Finishes,
    UsesRetry,
    /// The call starts again without using a retry.
    Interrupts,
}

impl Effect {
    fn of(outcome: &Outcome) -> Self {
        match outcome.failure.as_ref().and_then(|failure| failure.interruption) {
            // No other worker would get it. The executor repeats the call.
            Some(CallInterruption::ArgumentLost) => Self::Finishes,
            Some(_) => Self::Interrupts,
            None if outcome.may_retry && outcome.ending != Ending::Returned => Self::UsesRetry,
            None => Self::Finishes,
        }
    }
}

#[derive(Debug)]
enum Progress {
    Open {
        holder: Option<WorkerId>,
        failures: u32,
        interruptions: Interruptions,
        runs_alone: bool,
    },
    /// With its key in [`Queue::finished`].
    Finished(u64, Outcome),
}

#[derive(Debug)]
struct Entry {
    /// Without its payload, once it has finished.
    call: Call,
    progress: Progress,
}

#[derive(Debug, Default)]
struct Worker {
    calls: BTreeSet<u64>,
    has_finished_any: bool,
    /// The objects of the shared files that it has got with its last calls. They stay while it may download them.
    shared_objects: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Queue {
    retries: u32,
    entries: BTreeMap<u64, Entry>,
    waiting: BTreeSet<u64>,
    /// The IDs of the finished calls, by ascending numbers in the order in which they have finished.
    finished: BTreeMap<u64, u64>,
    last_finished: u64,
    workers: BTreeMap<WorkerId, Worker>,
    /// As in [`Workers`].
    exited: Vec<u32>,
    health: Health,
    totals: Totals,
    bytes: usize,
    shared_files: SharedFiles,
    /// How often the entries, the shared files and the workers name each.
    objects: BTreeMap<String, usize>,
    is_closed: bool,
    pub output: Output,
    /// For the journal.
    pub changes: Vec<Change>,
    /// The objects that it has begun or ceased to name.
    pub changed_objects: Vec<(String, bool)>,
}

impl Queue {
    /// A queue that has gone through these changes.
    pub fn restore(changes: impl IntoIterator<Item = Change>) -> Self {
        let mut queue = Self::default();
        for change in changes {
            match change {
                Change::Submit(call) => queue.insert(call),
                Change::Finish(outcome) => queue.finish(outcome),
                Change::Release(id) => queue.release(id),
                Change::Totals(totals) => queue.totals = totals,
                Change::Share(files) => queue.share(files),
            }
            queue.changes.clear();
        }
        queue
    }

    /// The fewest changes that restore it.
    pub fn snapshot(&self) -> impl Iterator<Item = Change> {
        let calls = self.entries.values().map(|entry| Change::Submit(entry.call.clone()));
        let outcomes = self.outcomes_after(0).map(|(_, outcome)| Change::Finish(outcome.clone()));
        let rest = [Change::Totals(self.totals), Change::Share(self.shared_files.clone())];
        calls.chain(outcomes).chain(rest)
    }

    pub const fn set_retries(&mut self, retries: u32) {
        self.retries = retries;
    }

    /// About how much memory it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.output.bytes()
    }

    #[must_use]
    pub const fn last_id(&self) -> u64 {
        self.totals.last_id
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    #[must_use]
    pub const fn is_closed(&self) -> bool {
        self.is_closed
    }

    #[must_use]
    pub fn count_unfinished(&self) -> usize {
        self.entries.len() - self.finished.len()
    }

    #[must_use]
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    #[must_use]
    pub fn names(&self, uri: &str) -> bool {
        self.objects.contains_key(uri)
    }

    /// The call that each worker is at.
    pub fn running(&self) -> impl Iterator<Item = u64> {
        self.workers.values().filter_map(|worker| worker.calls.first().copied())
    }

    /// As in [`Call::batch`], for all calls that it has.
    #[must_use]
    pub fn batches(&self) -> BTreeSet<(u64, u64)> {
        self.entries.values().map(|entry| entry.call.batch).collect()
    }

    fn outcomes_after(&self, cursor: u64) -> impl Iterator<Item = (u64, &Outcome)> {
        let later = self.finished.range(cursor.saturating_add(1)..);
        later.filter_map(|(_, id)| match &self.entries.get(id)?.progress {
            Progress::Finished(number, outcome) => Some((*number, outcome)),
            Progress::Open { .. } => None,
        })
    }

    #[must_use]
    pub fn has_outcomes_after(&self, cursor: u64) -> bool {
        self.outcomes_after(cursor).next().is_some()
    }

    /// The next outcomes, and the cursor after them.
    #[must_use]
    pub fn read(&self, mut cursor: u64) -> (Vec<Outcome>, u64) {
        let mut outcomes = Vec::new();
        let mut bytes = 0;
        for (number, outcome) in self.outcomes_after(cursor) {
            if bytes >= MAX_REPLY_BYTES {
                break;
            }
            bytes += ENTRY_BYTES + outcome.bytes();
            outcomes.push(outcome.clone());
            cursor = number;
        }
        (outcomes, cursor)
    }

    /// Takes calls in their order, until it has `max_bytes`. Those that it has had before are left out.
    pub fn submit(&mut self, calls: Vec<Call>, max_bytes: usize) {
        for call in calls {
            if call.id <= self.totals.last_id {
                continue;
            }
            if self.is_closed || self.bytes() >= max_bytes {
                return;
            }
            self.insert(call);
        }
    }

    fn insert(&mut self, call: Call) {
        self.changes.push(Change::Submit(call.clone()));
        self.totals.last_id = self.totals.last_id.max(call.id);
        self.bytes += ENTRY_BYTES + bytes_of(&call.data, &call.objects);
        self.name_objects(&call.objects);
        self.waiting.insert(call.id);
        let progress = Progress::Open {
            holder: None,
            failures: 0,
            interruptions: Interruptions::default(),
            runs_alone: false,
        };
        self.entries.insert(call.id, Entry { call, progress });
    }

    /// Replaces the shared files by a later revision.
    pub fn share(&mut self, files: SharedFiles) {
        if self.is_closed || files.revision <= self.shared_files.revision {
            return;
        }
        self.changes.push(Change::Share(files.clone()));
        self.name_objects(&files.objects);
        let earlier = std::mem::replace(&mut self.shared_files, files);
        self.forget_objects(earlier.objects);
    }

    #[must_use]
    pub const fn shared_files(&self) -> &SharedFiles {
        &self.shared_files
    }

    /// Replaces a finished call that has lacked something, or whose result is lost. Its outcome no longer counts.
    pub fn repeat(&mut self, call: Call) {
        let progress = self.entries.get(&call.id).map(|entry| &entry.progress);
        let Some(Progress::Finished(_, outcome)) = progress else { return };
        let total = match outcome.ending {
            Ending::Returned => &mut self.totals.returned,
            Ending::Raised | Ending::Failed => &mut self.totals.failed,
            Ending::Cancelled => return,
        };
        *total = total.saturating_sub(1);
        self.release(call.id);
        self.insert(call);
        self.changes.push(Change::Totals(self.totals));
    }

    /// Forgets a call. One that has not finished is cancelled.
    pub fn release(&mut self, id: u64) {
        self.set_holder(id, None);
        self.waiting.remove(&id);
        let Some(Entry { call, progress }) = self.entries.remove(&id) else { return };
        self.changes.push(Change::Release(id));
        self.bytes -= ENTRY_BYTES + bytes_of(&call.data, &call.objects);
        self.forget_objects(call.objects);
        if let Progress::Finished(number, outcome) = progress {
            self.finished.remove(&number);
            self.bytes -= outcome.bytes();
            self.forget_objects(outcome.objects);
        }
    }

    pub fn release_all_but(&mut self, kept: &BTreeSet<u64>) {
        let others = self.entries.keys().filter(|id| !kept.contains(id));
        for id in others.copied().collect::<Vec<_>>() {
            self.release(id);
        }
    }

    /// Forgets all calls, and takes no more.
    pub fn close(&mut self) {
        self.release_all_but(&BTreeSet::new());
        self.forget_workers_and_files();
        self.is_closed = true;
    }

    /// For a job that has finished. The outcomes stay.
    pub fn cancel_unfinished(&mut self) {
        self.finish_all(|id| Outcome { id, ending: Ending::Cancelled, ..Outcome::default() });
        self.forget_workers_and_files();
    }

    fn forget_workers_and_files(&mut self) {
        for id in Vec::from_iter(self.workers.keys().copied()) {
            self.remove_worker(id);
        }
        let objects = std::mem::take(&mut self.shared_files.objects);
        self.forget_objects(objects);
    }

    fn finish_all(&mut self, outcome_of: impl Fn(u64) -> Outcome) {
        let held = self.workers.values().flat_map(|worker| &worker.calls);
        let open: Vec<_> = self.waiting.iter().chain(held).copied().collect();
        for id in open {
            self.finish(outcome_of(id));
        }
    }

    fn name_objects(&mut self, uris: &[String]) {
        for uri in uris {
            let count = self.objects.entry(uri.clone()).or_default();
            *count += 1;
            if *count == 1 {
                self.changed_objects.push((uri.clone(), true));
            }
        }
    }

    fn forget_objects(&mut self, uris: Vec<String>) {
        for uri in uris {
            let Some(count) = self.objects.get_mut(&uri) else { continue };
            *count -= 1;
            if *count == 0 {
                self.objects.remove(&uri);
                self.changed_objects.push((uri, false));
            }
        }
    }

    /// `None`: the call waits.
    fn set_holder(&mut self, id: u64, next: Option<WorkerId>) {
        let progress = self.entries.get_mut(&id).map(|entry| &mut entry.progress);
        let Some(Progress::Open { holder, .. }) = progress else { return };
        match std::mem::replace(holder, next).and_then(|before| self.workers.get_mut(&before)) {
            Some(worker) => worker.calls.remove(&id),
            None => self.waiting.remove(&id),
        };
        match next {
            Some(worker) => self.workers.entry(worker).or_default().calls.insert(id),
            None => self.waiting.insert(id),
        };
    }

    /// The first outcome of a call counts.
    fn finish(&mut self, outcome: Outcome) {
        self.set_holder(outcome.id, None);
        if !self.waiting.remove(&outcome.id) {
            return;
        }
        self.name_objects(&outcome.objects);
        let Some(entry) = self.entries.get_mut(&outcome.id) else { return };
        let data = std::mem::take(&mut entry.call.data);
        let objects = std::mem::take(&mut entry.call.objects);
        self.bytes = self.bytes + outcome.bytes() - bytes_of(&data, &objects);
        self.totals.returned += u64::from(outcome.ending == Ending::Returned);
        self.totals.failed += u64::from(matches!(outcome.ending, Ending::Raised | Ending::Failed));
        self.last_finished += 1;
        self.finished.insert(self.last_finished, outcome.id);
        self.changes.push(Change::Finish(outcome.clone()));
        entry.progress = Progress::Finished(self.last_finished, outcome);
        self.forget_objects(objects);
    }

    fn finish_or_retry(&mut self, now: Time, worker: WorkerId, outcome: Outcome) {
        let progress = self.entries.get_mut(&outcome.id).map(|entry| &mut entry.progress);
        let Some(Progress::Open { holder, failures, interruptions, runs_alone }) = progress else {
            return;
        };
        let is_final = match Effect::of(&outcome) {
            Effect::Finishes => true,
            // A worker repeats a report whose answer it has not got.
            _ if *holder != Some(worker) => return,
            Effect::UsesRetry => {
                *failures = failures.saturating_add(1);
                *runs_alone = true;
                *failures > self.retries
            }
            Effect::Interrupts => {
                interruptions.note(now);
                interruptions.are_too_many()
            }
        };
        if is_final {
            self.finish(outcome);
        } else {
            self.set_holder(outcome.id, None);
        }
    }

    fn has_exited(&self, worker: WorkerId) -> bool {
        self.exited.get(worker.index as usize).is_some_and(|last| worker.attempt <= *last)
    }

    /// Takes a worker's report. [`Self::hand_out`] adds its next calls.
    pub fn report(
        &mut self,
        now: Time,
        worker: WorkerId,
        report: Report,
        max_bytes: usize,
    ) -> Orders {
        let Report { mut holding, outcomes, output, .. } = report;
        let mut orders = Orders::default();
        let has_room = self.bytes() < max_bytes;
        self.output.add(output, has_room);
        let is_live = !self.has_exited(worker) && !self.is_closed;
        if is_live {
            if !outcomes.is_empty() || !holding.is_empty() {
                self.health.note_start();
            }
            // A task has one attempt at a time.
            let of_task =
                WorkerId { attempt: 0, ..worker }..=WorkerId { attempt: u32::MAX, ..worker };
            let others = self.workers.range(of_task).map(|(id, _)| *id).filter(|id| *id != worker);
            // The last one stays until its exit is known.
            for other in others.rev().skip(1).collect::<Vec<_>>() {
                self.remove_worker(other);
            }
            self.workers.entry(worker).or_default().has_finished_any |= !outcomes.is_empty();
        }
        let claim = |queue: &mut Self, id: u64| {
            if is_live && queue.waiting.contains(&id) {
                queue.set_holder(id, Some(worker));
            }
        };
        for outcome in outcomes {
            let is_small = outcome.data.len() <= SMALL_OUTCOME_BYTES
                && outcome.objects.len() <= 1
                && outcome.failure.as_ref().is_none_or(|it| it.bytes() <= SMALL_OUTCOME_BYTES);
            if is_small || self.bytes() < max_bytes {
                self.finish_or_retry(now, worker, outcome);
            } else {
                orders.refused.push(outcome.id);
                holding.insert(outcome.id);
            }
        }
        // After a restart of the allocator, workers say what they have.
        for id in holding.iter().take(MAX_CALLS_PER_WORKER) {
            claim(self, *id);
        }
        let own = self.workers.get(&worker).map(|it| it.calls.clone()).unwrap_or_default();
        for id in own.difference(&holding) {
            self.set_holder(*id, None);
        }
        // The executor may be about to submit a later one again.
        orders.cancelled.extend(holding.difference(&own).filter(|id| **id <= self.totals.last_id));
        orders.must_exit = !is_live;
        orders
    }

    /// The next calls of a worker that has none. It needs [`Self::shared_files`] for them.
    pub fn hand_out(&mut self, worker: WorkerId, max_calls: usize) -> Vec<Call> {
        if !self.workers.get(&worker).is_some_and(|it| it.calls.is_empty()) {
            return Vec::new();
        }
        // So that all workers finish at about the same time.
        let share = self.waiting.len().div_ceil(2 * self.workers.len());
        let mut calls = Vec::new();
        let mut bytes = 0;
        for id in self.waiting.iter().take(max_calls.min(share).min(MAX_CALLS_PER_WORKER)) {
            let Some(Entry { call, progress }) = self.entries.get(id) else { continue };
            let runs_alone = matches!(progress, Progress::Open { runs_alone: true, .. });
            if runs_alone && !calls.is_empty() {
                break;
            }
            calls.push(call.clone());
            bytes += call.data.len();
            if runs_alone || bytes >= MAX_REPLY_BYTES {
                break;
            }
        }
        for call in &calls {
            self.set_holder(call.id, Some(worker));
        }
        let shared = if calls.is_empty() { Vec::new() } else { self.shared_files.objects.clone() };
        self.set_shared_objects(worker, shared);
        calls
    }

    fn set_shared_objects(&mut self, id: WorkerId, objects: Vec<String>) {
        self.name_objects(&objects);
        let earlier = match self.workers.get_mut(&id) {
            Some(worker) => std::mem::replace(&mut worker.shared_objects, objects),
            None => objects,
        };
        self.forget_objects(earlier);
    }

    /// Learns which workers have exited.
    pub fn observe(&mut self, now: Time, seen: Workers) {
        for failed in &seen.failures {
            let FailedWorker { id, attempt, exit_code } = failed;
            let failure = Failure::of(attempt, *exit_code, interruption_of(failed));
            let Some(worker) = self.workers.get(id) else {
                self.health.note_failed_start(now, failure);
                continue;
            };
            // The limit is for the worker, and earlier calls have used a part of it.
            let is_excused = attempt.verdict == Verdict::Failed(verdict::Failure::TimeLimit)
                && worker.has_finished_any;
            match Vec::from_iter(worker.calls.iter().copied())[..] {
                [] if !worker.has_finished_any => self.health.note_failed_start(now, failure),
                _ if failure.interruption.is_some() => self.interrupt_calls(now, *id, &failure),
                [only] if !is_excused => {
                    self.finish_or_retry(now, *id, Outcome::failed(only, failure));
                }
                ref suspects => self.isolate(suspects),
            }
            self.remove_worker(*id);
        }
        self.exited = seen.exited;
        let gone = self.workers.keys().filter(|id| self.has_exited(**id));
        for id in gone.copied().collect::<Vec<_>>() {
            self.interrupt_calls(now, id, &Failure::of_lost_worker());
            self.remove_worker(id);
        }
        if let Some(failure) = self.health.give_up(seen.active) {
            let failure = Failure { is_of_start: true, ..failure };
            self.finish_all(|id| Outcome::failed(id, failure.clone()));
        }
    }

    fn interrupt_calls(&mut self, now: Time, worker: WorkerId, failure: &Failure) {
        let calls = self.workers.get(&worker).map(|it| it.calls.clone());
        for id in calls.into_iter().flatten() {
            self.finish_or_retry(now, worker, Outcome::failed(id, failure.clone()));
        }
    }

    /// Has each of these calls run alone, so that the next crash names its cause.
    fn isolate(&mut self, ids: &[u64]) {
        for id in ids {
            let progress = self.entries.get_mut(id).map(|entry| &mut entry.progress);
            if let Some(Progress::Open { runs_alone, .. }) = progress {
                *runs_alone = true;
            }
        }
    }

    fn remove_worker(&mut self, id: WorkerId) {
        let calls = self.workers.get(&id).map(|worker| worker.calls.clone());
        for call in calls.into_iter().flatten() {
            self.set_holder(call, None);
        }
        self.set_shared_objects(id, Vec::new());
        self.workers.remove(&id);
    }

    #[must_use]
    pub fn demand(&self, now: Time) -> Demand {
        let Totals { returned, failed, .. } = self.totals;
        if self.is_closed {
            let problem = format!("{failed} of its {} calls have failed", returned + failed);
            return Demand::Closed { problem: (failed > 0).then_some(problem) };
        }
        let most = if self.health.may_start(now) { usize::MAX } else { self.workers.len() };
        Demand::Workers(self.count_unfinished().min(most))
    }
}
