//! What has happened in the cluster, for `headroom events`, the web UI and webhooks. No decision reads it.
//!
//! | what may fail | what follows |
//! |---|---|
//! | a commit to the registry | the events of jobs wait until their records are durable |
//! | the allocator, between a job's end and its event | the next start adds the event |
//! | the allocator, between a delivery and its cursor | the webhook gets these events again, with the same IDs |
//! | the disk | events are still listed and delivered, but are gone after a restart |
//! | a receiver is away, or hangs | only its own queue grows, up to a bound |
//! | another allocator leads | each has its own log, and delivers what happened while it led, also as a standby |
//! | it leads again | its log names the gap, and gets the results of the jobs that finished in it |

pub mod api;
mod log;
mod nodes;
mod store;
mod webhooks;

pub use log::EventLog;
pub use webhooks::{WebhookStatus, Webhooks};

use crate::store::FileStore;
use headroom_allocator_service::{
    driver::{CallError, Driver},
    state::{history::now_ms, state_file},
};
use headroom_proto::{events as kinds, v1::EventRecord};
use nodes::{NodeSample, NodeWatcher};
use std::{collections::BTreeMap, path::Path, sync::mpsc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// Jobs that change within this time share one write.
const PAUSE: Duration = Duration::from_millis(100);
const NODE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of events that wait for the registry. Later ones are dropped.
const MAX_UNPUBLISHED: usize = 20_000;

/// Maximum number of results that are added after a failover: the latest.
const MAX_RECOVERED: usize = 5_000;

/// Notes that this allocator leads in `epoch`. Returns whether another one has led before it.
pub async fn note_epoch(state_dir: &Path, epoch: u32) -> bool {
    let file = state_dir.join("events-epoch.json");
    let last: Option<u32> = state_file::read(&file);
    // If this fails, the next term names a gap that may be none.
    let _ = state_file::write(&file, &epoch).await;
    last.unwrap_or(0) + 1 != epoch
}

/// Finds events, and adds them to the log.
pub struct Publisher {
    driver: Driver,
    log: EventLog,
    nodes: NodeWatcher,
    /// Their records may not be durable yet.
    of_jobs: Vec<EventRecord>,
}

impl Publisher {
    /// Call it before agents can connect, so that it knows which ones are new. `has_gap`: another allocator has led
    /// since this one did.
    pub async fn new(driver: Driver, log: EventLog, has_gap: bool) -> Result<Self, CallError> {
        let since_ms = log.latest_job_ms().unwrap_or(if has_gap { 0 } else { u64::MAX });
        let read = driver
            .peek_jobs(move |state, jobs| (NodeSample::all(state), jobs.results_since(since_ms)));
        let (nodes, mut of_jobs) = read.await?;
        if has_gap {
            of_jobs.drain(..of_jobs.len().saturating_sub(MAX_RECOVERED));
            of_jobs.iter_mut().for_each(|event| event.is_recovered = true);
            of_jobs.push(EventRecord {
                time_ms: now_ms(),
                kind: kinds::EVENTS_GAP.to_owned(),
                text: "another allocator has led until now; of its events, only the results of jobs are listed here".to_owned(),
                ..EventRecord::default()
            });
        }
        Ok(Self { driver, log, nodes: NodeWatcher::new(now_ms(), &nodes), of_jobs })
    }

    /// Ends with the allocator.
    pub async fn run(mut self, files: FileStore) {
        let mut store = store::StoreWatcher::new(&self.log);
        let (mut changes, mut sampled) = (self.driver.job_changes(), Instant::now());
        while let Ok(mut events) = self.durable_job_events().await {
            if sampled.elapsed() >= NODE_INTERVAL {
                sampled = Instant::now();
                let read = self.driver.peek(|machine, _| NodeSample::all(machine.state()));
                let Ok(samples) = read.await else { return };
                events.extend(self.nodes.observe(now_ms(), samples));
                events.extend(store.observe(now_ms(), files.health()));
            }
            self.log.append(events).await;
            sleep(PAUSE).await;
            let _ = timeout(NODE_INTERVAL - PAUSE, changes.recv()).await;
            changes = changes.resubscribe();
        }
    }

    async fn durable_job_events(&mut self) -> Result<Vec<EventRecord>, CallError> {
        if self.of_jobs.is_empty()
            && self.driver.peek_jobs(|_, jobs| jobs.events.is_empty()).await?
        {
            return Ok(Vec::new());
        }
        let (sender, taken) = mpsc::sync_channel(1);
        let committed = self.driver.change_jobs(move |jobs, _| {
            let _ = sender.try_send(std::mem::take(&mut jobs.events));
            Ok(())
        });
        let is_durable = committed.await.is_ok() && self.driver.trouble().is_none();
        self.of_jobs.extend(taken.try_iter().flatten());
        self.of_jobs.truncate(MAX_UNPUBLISHED);
        Ok(if is_durable {
            merge_interruptions(std::mem::take(&mut self.of_jobs))
        } else {
            Vec::new()
        })
    }
}

/// `headroom lending off` or a drain stops many tasks of an array at once.
fn merge_interruptions(events: Vec<EventRecord>) -> Vec<EventRecord> {
    let (mut merged, mut firsts) = (Vec::<EventRecord>::new(), BTreeMap::new());
    for event in events {
        let first =
            [kinds::TASK_PREEMPTED, kinds::TASK_INTERRUPTED].contains(&&*event.kind).then(|| {
                let job =
                    (event.job, event.name.clone(), event.user.clone(), event.principal.clone());
                *firsts.entry((job, event.kind.clone())).or_insert(merged.len())
            });
        match first.and_then(|at| merged.get_mut(at)) {
            Some(first) => first.more_tasks += 1,
            None => merged.push(event),
        }
    }
    for event in merged.iter_mut().filter(|event| event.more_tasks > 0) {
        event.text += &format!(", with {} more", event.more_tasks);
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preemptions_of_one_job_are_one_event() {
        let event =
            |kind: &str, job| EventRecord { kind: kind.into(), job, ..EventRecord::default() };
        let preempted = |job| event(kinds::TASK_PREEMPTED, job);
        let events = [preempted(1), event(kinds::JOB_STARTED, 1), preempted(2), preempted(1)];
        let merged = merge_interruptions(events.into());
        let merged: Vec<_> = merged.iter().map(|it| (it.job, it.more_tasks, &*it.text)).collect();
        assert_eq!(merged, [(1, 1, ", with 1 more"), (1, 0, ""), (2, 0, "")]);
    }
}
