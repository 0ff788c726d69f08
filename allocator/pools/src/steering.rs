//! Tells each pool's job how many workers its queue wants, and the queue what has become of them.

use super::{Pool, Pools, State, is_cancelled, lock, stopping};
use headroom_allocator_service::jobs::records::exit_code_of;
use headroom_jobs::{job::Job, job::pool::Workers};
use headroom_types::time::Time;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use tonic::Status;

const EMPTY_TIMEOUT: Duration = Duration::from_secs(600);
/// How long the outcomes of a job that was cancelled wait for a reader.
const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);
const TICK: Duration = Duration::from_secs(1);
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// For the jobs whose executors have never called.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

impl Pools {
    /// Keeps the queues and their jobs in step, until the allocator stops.
    pub async fn steer(self) -> Result<(), Status> {
        let mut next_search = Instant::now();
        loop {
            if Instant::now() >= next_search {
                next_search = Instant::now() + SEARCH_INTERVAL;
                let live = self.driver.peek_jobs(|_, jobs| {
                    let pools = jobs.engine.unfinished_below(u64::MAX).filter(|job| job.is_pool());
                    Vec::from_iter(pools.map(Job::number))
                });
                for number in live.await? {
                    let _ = self.find(number).await;
                }
            }
            let mut job_changes = self.driver.job_changes();
            let pools = Vec::from_iter(lock(&self.table).values().cloned());
            let mut steps = tokio::task::JoinSet::new();
            for pool in &pools {
                let pool = Arc::clone(pool);
                let this = self.clone();
                steps.spawn(async move { this.steer_one(&pool).await });
            }
            // A step fails while the registry cannot be written.
            steps.join_all().await;
            sleep(MIN_PAUSE).await;
            let job_change = async {
                let is_other = |number| pools.iter().all(|pool| pool.job.number != number);
                while job_changes.recv().await.is_ok_and(is_other) {}
            };
            tokio::select! {
                () = self.steer_soon.notified() => {}
                () = job_change, if !pools.is_empty() => {}
                () = sleep(if pools.is_empty() { SEARCH_INTERVAL } else { TICK }) => {}
            }
        }
    }

    pub(super) async fn steer_one(&self, pool: &Arc<Pool>) -> Result<(), Status> {
        let number = pool.job.number;
        let now = self.now();
        let wanted = self.change(pool, move |state| {
            // An empty queue that has never had a call may be waiting for its executor after a failover.
            let is_spent = state.queue.is_empty() && state.queue.last_id() > 0;
            if is_spent && state.last_contact.elapsed() >= EMPTY_TIMEOUT {
                state.queue.close();
            }
            (state.queue.demand(now), std::mem::take(&mut state.renews_lease))
        });
        let (demand, renews_lease) = wanted.await?;
        let (answer, answered) = tokio::sync::oneshot::channel();
        let steered = self.driver.change_jobs(move |jobs, core| {
            if renews_lease {
                jobs.attach(core.now, number, false);
            }
            let workers = jobs.engine.steer_pool(core.now, number, demand, exit_code_of);
            // The failures of workers must not be lost with a commit.
            let _ = answer.send((workers, jobs.engine.job(number).map(is_cancelled)));
            Ok(())
        });
        let committed = steered.await;
        let (workers, is_cancelled) = answered.await.map_err(|_| stopping())?;
        let is_over = self.change(pool, move |state| state.observe(now, workers, is_cancelled));
        if is_over.await? {
            lock(&self.table).remove(&number);
        }
        // An executor repeats its last request until the job's record has it.
        committed.map_err(|error| Status::unavailable(error.to_string()))
    }
}

impl State {
    /// `workers`: of a live job. `is_cancelled`: of one that has a record. Returns whether the queue is of no more use.
    fn observe(&mut self, now: Time, workers: Option<Workers>, is_cancelled: Option<bool>) -> bool {
        if let Some(workers) = workers {
            self.queue.observe(now, workers);
            return false;
        }
        self.is_cancelled = is_cancelled != Some(false);
        self.queue.cancel_unfinished();
        let is_over = self.queue.is_empty()
            || is_cancelled.is_none()
            || self.last_contact.elapsed() >= KEPT_FOR;
        if is_over {
            self.queue.close();
            self.journal.delete();
        }
        is_over
    }
}
