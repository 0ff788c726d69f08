//! The queues of Python executors ([`headroom_jobs::calls`]). An executor keeps each call until it has its outcome, so
//! a queue that has lost something only has to say so: it gets a new epoch whenever it is loaded.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the executor, or its network | its calls go on, and their outcomes wait; the job is cancelled when its lease expires |
//! | the same, while the queue is empty | the job finishes after ten minutes; the executor's next call makes a new one |
//! | an answer to the executor | it repeats the request, and the queue knows the IDs |
//! | an answer to a worker | its next report names what it holds, and the rest waits again |
//! | a worker | the call that it had alone fails or is retried; several start again, one at a time |
//! | a preemption, or a lost node | the worker's calls wait again; if it returns, the first outcome counts |
//! | a worker's disk, or a transfer to the store | the call waits again without using a retry, and the worker exits |
//! | the allocator's process | the journal restores the queue, and workers say what they hold |
//! | the allocator's power | the last outcomes may be missing, and those calls run again |
//! | the leader, so that another one takes over | the executor submits its unfinished calls again; without it, they are lost |
//! | the journal cannot be written or read | the allocator warns, and a restart is as a failover |
//! | the registry, when the executor closes its queue | it repeats that request |
//! | a worker that has written files | its successor gets them from the executor |
//! | the store loses an object | the executor repeats the call; without it, the call fails |
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod access;
mod clients;
mod journal;
mod objects;
mod steering;
mod workers;

use axum::{
    Router,
    extract::DefaultBodyLimit,
    routing::{get, post},
};
use headroom_allocator_api::{store::FileStore, user_share::max_share};
use headroom_allocator_service::driver::Driver;
use headroom_jobs::{
    calls::Queue,
    job::{Job, JobState, Summary},
    task::Outcome,
};
use headroom_types::time::Time;
use journal::Journal;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
};
use tonic::Status;
use uuid::Uuid;

/// The memory of all queues. One user gets [a share](max_share) of it.
const MAX_QUEUES_BYTES: usize = 512 << 20;
const MAX_REQUEST_BYTES: usize = 16 << 20;
const MAX_WAIT: Duration = Duration::from_secs(30);
/// After a restart, workers have so long to say what they hold.
const RESTORE_TIME: Duration = Duration::from_secs(3);

/// Clones share everything.
#[derive(Clone, Debug)]
pub struct Pools {
    driver: Driver,
    store: FileStore,
    dir: PathBuf,
    started: Instant,
    /// By the job's number.
    table: Arc<Mutex<BTreeMap<u64, Arc<Pool>>>>,
    /// The demand of a pool has changed.
    steer_soon: Arc<Notify>,
}

/// What a queue needs to know of its job.
#[derive(Debug)]
struct PoolJob {
    number: u64,
    submitted_ms: u64,
    summary: Summary,
    lineage: headroom_authorization::Lineage,
    ticket: Option<String>,
    retries: u32,
    max_workers: usize,
    has_started: bool,
}

#[derive(Debug)]
struct Pool {
    job: PoolJob,
    epoch: String,
    hands_out_from: Instant,
    state: Mutex<State>,
    /// As in its queue.
    bytes: AtomicUsize,
    /// Counts the changes that executors, and those that idle workers, wait for.
    for_clients: watch::Sender<u64>,
    for_workers: watch::Sender<u64>,
}

#[derive(Debug)]
struct State {
    queue: Queue,
    journal: Journal,
    last_contact: Instant,
    renews_lease: bool,
    is_cancelled: bool,
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Why a job has no queue.
enum Absence {
    Finished { is_cancelled: bool },
    Refused(Status),
}

impl From<Absence> for Status {
    fn from(absence: Absence) -> Self {
        match absence {
            Absence::Finished { .. } => Self::not_found("the job has finished"),
            Absence::Refused(status) => status,
        }
    }
}

impl Pools {
    /// Restores the queues, so that the store knows their objects before it deletes any.
    pub async fn open(driver: &Driver, store: &FileStore, state_dir: &Path) -> Self {
        let pools = Self {
            driver: driver.clone(),
            store: store.clone(),
            dir: state_dir.join("calls"),
            started: Instant::now(),
            table: Arc::default(),
            steer_soon: Arc::default(),
        };
        for (number, path) in journal::list(&pools.dir) {
            let is_used = match pools.find(number).await {
                Ok(pool) => path == pools.path(&pool.job),
                Err(Absence::Finished { .. }) => false,
                Err(Absence::Refused(status)) => status.code() != tonic::Code::NotFound,
            };
            if !is_used {
                let _ = std::fs::remove_file(path);
            }
        }
        pools
    }

    pub fn routes(&self) -> Router {
        Router::new()
            .route("/v1/pools/{job}", get(clients::read).post(clients::update))
            .route("/v1/pools/{job}/object", get(objects::for_client))
            .route("/v1/workers/{job}", post(workers::report))
            .route("/v1/workers/{job}/object", get(objects::for_worker).post(objects::put))
            .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
            .with_state(self.clone())
    }

    fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    fn path(&self, job: &PoolJob) -> PathBuf {
        journal::path(&self.dir, job.number, job.submitted_ms)
    }

    async fn find(&self, number: u64) -> Result<Arc<Pool>, Absence> {
        if let Some(pool) = lock(&self.table).get(&number) {
            return Ok(Arc::clone(pool));
        }
        let found = self.driver.peek_jobs(move |_, jobs| {
            let job = jobs.engine.job(number).filter(|job| job.is_pool())?;
            let described = PoolJob {
                number,
                submitted_ms: job.header().submitted_ms,
                summary: job.summary().clone(),
                lineage: job.lineage(),
                ticket: jobs.worker_ticket(job),
                retries: job.spec().task(0).retries,
                max_workers: job.tasks.count(),
                has_started: job.header().started_ms.is_some(),
            };
            Some((described, job.is_live(), is_cancelled(job)))
        });
        let found = found.await.map_err(|error| Absence::Refused(error.into()))?;
        let unknown = || Status::not_found(format!("no executor has the job {number}"));
        let (job, is_live, is_cancelled) = found.ok_or_else(|| Absence::Refused(unknown()))?;
        let path = self.path(&job);
        let loaded = spawn_blocking(move || Journal::open(path)).await;
        let (journal, mut queue) = loaded.map_err(|_| Absence::Refused(stopping()))?;
        if !is_live && queue.is_empty() {
            return Err(Absence::Finished { is_cancelled });
        }
        queue.set_retries(job.retries);
        let now = Instant::now();
        let state = State { queue, journal, last_contact: now, renews_lease: false, is_cancelled };
        let pool = Pool {
            epoch: Uuid::new_v4().simple().to_string(),
            hands_out_from: if job.has_started { self.started + RESTORE_TIME } else { now },
            job,
            state: Mutex::new(state),
            bytes: AtomicUsize::new(0),
            for_clients: watch::Sender::new(1),
            for_workers: watch::Sender::new(1),
        };
        let pool = Arc::clone(lock(&self.table).entry(number).or_insert_with(|| Arc::new(pool)));
        self.change(&pool, |_| {}).await.map_err(Absence::Refused)?;
        self.steer_soon.notify_one();
        Ok(pool)
    }

    /// How large a pool's queue may grow.
    fn max_bytes(&self, pool: &Pool) -> usize {
        let mut all = 0;
        let mut own = 0;
        for other in lock(&self.table).values() {
            let bytes = other.bytes.load(Ordering::Relaxed);
            all += bytes;
            own += if other.job.summary.owner == pool.job.summary.owner { bytes } else { 0 };
        }
        let share = max_share(own as u64, MAX_QUEUES_BYTES.saturating_sub(all) as u64) as usize;
        (share + pool.bytes.load(Ordering::Relaxed)).saturating_sub(own)
    }

    /// Changes a queue, writes its journal, and wakes those who wait for the change.
    async fn change<T: Send + 'static>(
        &self,
        pool: &Arc<Pool>,
        change: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let pools = self.clone();
        let pool = Arc::clone(pool);
        let changed = spawn_blocking(move || {
            let state = &mut *lock(&pool.state);
            let now = pools.now();
            let seen = |state: &State| {
                let running = Vec::from_iter(state.queue.running());
                (running, state.queue.has_waiting(), state.queue.output.end(), state.is_cancelled)
            };
            let seen_before = seen(state);
            let demand = state.queue.demand(now);
            let result = change(state);
            let is_news = !state.queue.changes.is_empty() || seen(state) != seen_before;
            state.journal.write(&mut state.queue);
            pools.store.pin(std::mem::take(&mut state.queue.changed_objects));
            pool.bytes.store(state.queue.bytes(), Ordering::Relaxed);
            if is_news || state.queue.is_closed() {
                pool.for_clients.send_modify(|count| *count += 1);
            }
            if is_news && state.queue.has_waiting() || state.queue.is_closed() {
                pool.for_workers.send_modify(|count| *count += 1);
            }
            if state.queue.demand(now) != demand {
                pools.steer_soon.notify_one();
            }
            result
        });
        changed.await.map_err(|_| stopping())
    }
}

fn is_cancelled(job: &Job) -> bool {
    matches!(job.state(), JobState::Cancelling | JobState::Finished(Outcome::Cancelled))
}

fn stopping() -> Status {
    Status::unavailable("the allocator is shutting down")
}

/// Waits for the next change that `changes` counts, at most until the deadline.
async fn await_change(
    pools: &Pools,
    changes: &mut watch::Receiver<u64>,
    deadline: Instant,
) -> Result<(), Status> {
    tokio::select! {
        _ = changes.changed() => Ok(()),
        () = tokio::time::sleep_until(deadline.into()) => Ok(()),
        () = pools.driver.stopped() => Err(stopping()),
    }
}

fn deadline_after(wait_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(wait_ms).min(MAX_WAIT)
}
