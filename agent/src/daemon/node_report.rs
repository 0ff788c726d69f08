//! The node's own lending report, for its owner. It is written rarely, because the disk is the owner's.

use super::local_tasks::{self, LocalTask};
use headroom_agent_runtime::containers::Layout;
use headroom_proto::v1 as wire;
use headroom_server::{
    clock::unix_ms,
    lending_report::{
        counter::{Phase, Reading, Subject},
        recorder::Recorder,
        summary::Summary,
    },
};
use headroom_types::time::millis;
use std::{io, sync::Arc, time::Duration};
use thiserror::Error;
use tokio::{
    sync::{Mutex, mpsc, watch},
    task::spawn_blocking,
    time::sleep,
};

const WRITE_INTERVAL: Duration = Duration::from_secs(60);
/// Finished tasks between two writes. The report lacks further ones.
const MAX_FINISHED: usize = 20_000;

/// The recorder's message names its file.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct ReportError(String);

#[derive(Clone)]
pub(super) struct NodeReport {
    recorder: Recorder,
    layout: Layout,
    hostname: String,
    reports: watch::Receiver<Option<wire::Report>>,
    finished: Arc<Mutex<mpsc::Receiver<Reading>>>,
}

impl NodeReport {
    /// Also returns the queue for the last readings of tasks.
    pub(super) fn start(
        layout: Layout,
        hostname: String,
        reports: watch::Receiver<Option<wire::Report>>,
    ) -> io::Result<(Self, mpsc::Sender<Reading>)> {
        let (sender, finished) = mpsc::channel(MAX_FINISHED);
        let recorder = Recorder::start(&layout.meta(), false)?;
        let report =
            Self { recorder, layout, hostname, reports, finished: Arc::new(finished.into()) };
        let writer = report.clone();
        tokio::spawn(async move {
            loop {
                sleep(WRITE_INTERVAL).await;
                writer.take_readings().await;
            }
        });
        Ok((report, sender))
    }

    /// Returns whether there were any.
    async fn take_readings(&self) -> bool {
        let mut readings = Vec::new();
        let report = self.reports.borrow().clone().unwrap_or_default();
        if report.tasks.iter().any(|task| task.cpu_seconds.is_some()) {
            let state_dir = self.layout.state().to_owned();
            let tasks = spawn_blocking(move || local_tasks::list(&state_dir).ok()).await;
            let tasks = tasks.ok().flatten().unwrap_or_default().into_iter();
            readings.extend(tasks.filter_map(|task| self.reading_of(task, &report)));
        }
        let mut finished = self.finished.lock().await;
        readings.extend(std::iter::from_fn(|| finished.try_recv().ok()));
        // The guard acts only while lent tasks run.
        if readings.is_empty() {
            return false;
        }
        let guard = report.node.and_then(|node| node.guard).unwrap_or_default();
        readings.extend(Reading::of_guard("", &self.hostname, guard, unix_ms()));
        self.recorder.add(readings);
        true
    }

    fn reading_of(&self, task: LocalTask, report: &wire::Report) -> Option<Reading> {
        let at_ms = unix_ms();
        Some(Reading {
            value: report.tasks.iter().find(|it| it.handle == task.order.handle)?.cpu_seconds?,
            key: task.container,
            subject: Subject::Tasks {
                node: self.hostname.clone(),
                user: task.account,
                principal: task.person,
            },
            started_ms: at_ms.saturating_sub(task.age.map_or(0, millis)),
            at_ms,
            phase: Phase::Running,
        })
    }

    /// Before the agent stops.
    pub(super) async fn save(&self) {
        if self.take_readings().await {
            let _ = self.recorder.read(|_| Ok(())).await;
        }
    }

    /// Its users are the people, as far as they are known: many can share one account.
    pub(super) async fn read(
        &self,
        request: wire::GetLendingReportRequest,
    ) -> Result<wire::LendingReport, ReportError> {
        self.take_readings().await;
        let report = self.recorder.read(move |store| {
            let mut summary = Summary::default();
            let mut coverage = store.read(request.since_ms, &mut |hour, mut subject, totals| {
                if let Subject::Tasks { user, principal, .. } = &mut subject
                    && !principal.is_empty()
                {
                    user.clone_from(principal);
                }
                summary.add(hour, subject, totals);
            })?;
            // Nothing is written while nothing is lent.
            coverage.gaps.clear();
            Ok(summary.report(&request, &coverage, unix_ms()))
        });
        report.await.map_err(ReportError)
    }
}
