//! `WatchJob` and `WaitJob`: they sleep until the engine says that their job has changed.

use super::{
    JobService,
    queries::{MAX_TASKS_PER_PAGE, gone},
};
use headroom_allocator_service::{access::rights::Rights, jobs::records};
use headroom_jobs::engine::{Selected, Viewer};
use headroom_proto::v1::{self, GetJobResponse};
use std::time::Duration;
use tokio::{
    sync::{broadcast, mpsc},
    time::{Instant, sleep, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Pause between two updates: this, and a millisecond for each unfinished task up to [`MAX_EXTRA_PAUSE_MS`]. A large
/// array changes all the time, and the last exit of a small job must not wait.
const PAUSE: Duration = Duration::from_millis(5);
const MAX_EXTRA_PAUSE_MS: u32 = 200;

pub(super) type Updates = ReceiverStream<Result<GetJobResponse, Status>>;

struct Watcher {
    service: JobService,
    viewer: Viewer,
    selected: Selected,
    changes: broadcast::Receiver<u64>,
    /// With all its `tasks`, if it is attached.
    latest: GetJobResponse,
    is_attached: bool,
    read_at: Instant,
}

impl Watcher {
    fn is_finished(&self) -> bool {
        match &self.latest {
            GetJobResponse { is_task: true, task: Some(task), .. } => task.state().is_final(),
            GetJobResponse { job, .. } => job.as_ref().is_none_or(|job| job.state().is_final()),
        }
    }

    /// Returns when `latest` has changed.
    async fn next(&mut self) -> Result<(), Status> {
        let counts = self.latest.job.as_ref().and_then(|job| job.counts).unwrap_or_default();
        let extra_ms = (counts.waiting + counts.running).min(MAX_EXTRA_PAUSE_MS);
        loop {
            self.change().await?;
            sleep_until(self.read_at + PAUSE + Duration::from_millis(extra_ms.into())).await;
            self.changes = self.changes.resubscribe();
            let found = self.read().await?;
            self.read_at = Instant::now();
            if std::mem::replace(&mut self.latest, found) != self.latest {
                return Ok(());
            }
        }
    }

    async fn read(&self) -> Result<GetJobResponse, Status> {
        let (viewer, selected, is_attached) =
            (self.viewer.clone(), self.selected.clone(), self.is_attached);
        let found = self.service.driver.query_jobs(move |state, jobs, _| {
            let job = jobs.engine.job(selected.number)?;
            let tasks = is_attached.then(|| {
                records::list_tasks(state, (job, &viewer), &[], (0, MAX_TASKS_PER_PAGE)).tasks
            });
            Some(GetJobResponse {
                tasks: tasks.unwrap_or_default(),
                ..records::describe(state, &jobs.engine, &viewer, &selected)?
            })
        });
        found.await?.ok_or_else(gone)
    }

    async fn change(&mut self) -> Result<(), Status> {
        loop {
            tokio::select! {
                changed = self.changes.recv() => match changed {
                    Ok(number) if number != 0 && number != self.selected.number => {}
                    // After a lag, it may have changed.
                    _ => return Ok(()),
                },
                () = self.service.driver.stopped() => {
                    return Err(Status::unavailable("the allocator is shutting down"));
                }
            }
        }
    }

    async fn send_all(
        mut self,
        to: &mpsc::Sender<Result<GetJobResponse, Status>>,
    ) -> Result<(), Status> {
        let mut sent = Vec::new();
        loop {
            let changed = self
                .latest
                .tasks
                .iter()
                .enumerate()
                .filter(|(at, task)| sent.get(*at) != Some(*task));
            let update = GetJobResponse {
                tasks: changed.map(|(_, task)| task.clone()).collect(),
                ..self.latest.clone()
            };
            sent.clone_from(&self.latest.tasks);
            if to.send(Ok(update)).await.is_err() || self.is_finished() {
                break;
            }
            tokio::select! {
                next = self.next() => next?,
                () = to.closed() => break,
            }
        }
        Ok(())
    }
}

impl JobService {
    async fn watcher(
        &self,
        rights: &Rights,
        job: Option<v1::JobSelector>,
    ) -> Result<Watcher, Status> {
        // Before the job is read, so that no change is missed.
        let changes = self.driver.job_changes();
        let viewer = rights.viewer(job.as_ref().map_or("", |job| &job.login));
        let (selected, latest) = self.find(rights, job, false).await?;
        Ok(Watcher {
            service: self.clone(),
            viewer,
            selected,
            changes,
            latest,
            is_attached: false,
            read_at: Instant::now(),
        })
    }

    pub(super) async fn watch(
        &self,
        rights: &Rights,
        v1::GetJobRequest { job, attach, .. }: v1::GetJobRequest,
    ) -> Result<Updates, Status> {
        if attach {
            self.own(rights, job.clone()).await?;
        }
        let (mut watcher, (to, updates)) = (self.watcher(rights, job).await?, mpsc::channel(1));
        let (driver, number) = (self.driver.clone(), watcher.selected.number);
        tokio::spawn(async move {
            // A change that is not durable has been made all the same.
            let hold = async |is_held| {
                let held = driver.change_jobs(move |jobs, core| {
                    jobs.attach(core.now, number, is_held);
                    Ok(())
                });
                drop(held.await);
            };
            let watched = async {
                if attach {
                    hold(true).await;
                    watcher.is_attached = true;
                    watcher.latest = watcher.read().await?;
                }
                watcher.send_all(&to).await
            };
            if let Err(status) = watched.await {
                // The caller may have left.
                let _ = to.send(Err(status)).await;
            }
            drop(to);
            if attach {
                hold(false).await;
            }
        });
        Ok(ReceiverStream::new(updates))
    }

    pub(super) async fn wait(
        &self,
        rights: &Rights,
        request: v1::WaitJobRequest,
    ) -> Result<GetJobResponse, Status> {
        let mut watcher = self.watcher(rights, request.job).await?;
        let timeout = sleep(request.timeout_ms.map_or(Duration::MAX, Duration::from_millis));
        let mut timeout = std::pin::pin!(timeout);
        while !watcher.is_finished() {
            tokio::select! {
                next = watcher.next() => next?,
                () = &mut timeout => break,
            }
        }
        Ok(watcher.latest)
    }
}
