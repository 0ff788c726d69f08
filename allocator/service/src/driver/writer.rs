//! The thread that commits records to the registry. It is the only one that waits for the disk.

use super::CallError;
use crate::{
    driver::metrics::DriverMetrics,
    state::registry::{self, RegistryError, Store, export},
};
use headroom_allocator_core::{epoch::Epoch, record::Record};
use std::{
    io,
    sync::{Arc, mpsc as blocking},
    thread::{self, JoinHandle},
    time::Instant,
};
use tokio::sync::{mpsc, oneshot};

enum Job {
    Commit(Vec<Record>),
    /// Begins an epoch greater than this one.
    Begin(u32),
    /// Copies all durable records.
    Copy(CopySender),
}

/// Receives a copy of the registry, in the form of [`export`].
pub(super) type CopySender = oneshot::Sender<Result<Vec<u8>, CallError>>;

/// The outcome of a job.
pub(super) enum Outcome {
    /// The records are durable.
    Committed,
    /// A new epoch has begun, with these durable records.
    Begun(Epoch, Vec<Record>),
    /// The registry was copied, or could not be read. Nothing has changed.
    Copied,
    /// Nothing was written. Has the durable records, or another error if they cannot be read.
    Failed(RegistryError, Result<Vec<Record>, RegistryError>),
}

/// The handle of the core's thread to the writer, which takes one job at a time.
pub(super) struct Writer {
    jobs: Option<blocking::SyncSender<Job>>,
    /// The start of the current job. None if there is none.
    busy: Option<Instant>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub(super) fn start(
        mut store: Box<dyn Store>,
        metrics: Arc<DriverMetrics>,
    ) -> io::Result<(Self, mpsc::Receiver<Outcome>)> {
        let (jobs, queue) = blocking::sync_channel(1);
        let (done, outcomes) = mpsc::channel(1);
        let thread =
            thread::Builder::new().name("headroom-writer".to_owned()).spawn(move || {
                for job in queue {
                    let start = Instant::now();
                    let outcome = carry_out(&mut *store, job);
                    metrics.commit_seconds.observe(start.elapsed().as_secs_f64());
                    if done.blocking_send(outcome).is_err() {
                        break;
                    }
                }
            })?;
        Ok((Self { jobs: Some(jobs), busy: None, thread: Some(thread) }, outcomes))
    }

    pub(super) const fn busy_since(&self) -> Option<Instant> {
        self.busy
    }

    /// Commits records. Without records, it checks whether the store can be written. The writer must not
    /// be busy.
    pub(super) fn commit(&mut self, records: Vec<Record>) {
        self.give(Job::Commit(records));
    }

    /// Begins an epoch greater than `heard`. The writer must not be busy.
    pub(super) fn begin_above(&mut self, heard: u32) {
        self.give(Job::Begin(heard));
    }

    /// Copies the registry. The writer must not be busy.
    pub(super) fn copy(&mut self, answer: CopySender) {
        self.give(Job::Copy(answer));
    }

    pub(super) const fn is_done(&mut self) {
        self.busy = None;
    }

    fn give(&mut self, job: Job) {
        self.busy = Some(Instant::now());
        // If the writer's thread has panicked, its channel of outcomes closes, which ends the loop.
        let _ = self.jobs.as_ref().map(|jobs| jobs.try_send(job));
    }
}

fn carry_out(store: &mut dyn Store, job: Job) -> Outcome {
    let done = match job {
        Job::Commit(records) => store.commit(&records).map(|()| Outcome::Committed),
        Job::Begin(heard) => registry::begin(store, Some(heard))
            .map(|(epoch, records)| Outcome::Begun(epoch, records)),
        Job::Copy(answer) => {
            let content = store.load().map_err(|error| error.to_string());
            let copy = content
                .and_then(|content| export::encode(&content).map_err(|error| error.to_string()));
            // The caller may have stopped waiting.
            let _ = answer.send(copy.map_err(CallError::Unreadable));
            Ok(Outcome::Copied)
        }
    };
    done.unwrap_or_else(|error| Outcome::Failed(error, store.load().map(|found| found.records)))
}

impl Drop for Writer {
    /// Waits until the writer has closed the registry, so that the next allocator can open it.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // A panic was already reported by the thread.
            let _ = thread.join();
        }
    }
}
