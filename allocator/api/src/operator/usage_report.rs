//! `GetUsageReport`, and the samples that the report is made of.

use headroom_allocator_service::{
    convert::count,
    driver::Driver,
    jobs::queue::{self, Load, sees_user},
    state::history::now_ms,
};
use headroom_authorization::Action;
use headroom_jobs::engine::Viewer;
use headroom_proto::v1;
use headroom_server::lending_report::{
    counter::hour_of,
    recorder::Recorder,
    user_hours::{Sample, UserTotals},
};
use headroom_types::time::Time;
use std::{sync::Arc, time::Duration};
use tokio::sync::Mutex;
use tonic::Status;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);
/// A sample says nothing about a longer time, as when the allocator's process was stopped.
const MAX_SAMPLE_SPAN: Duration = Duration::from_secs(60);
const MAX_REPORT_USERS: usize = 5_000;

#[derive(Clone, Debug)]
pub struct UsageSampler {
    driver: Driver,
    recorder: Recorder,
    last_sample: Arc<Mutex<Time>>,
}

impl UsageSampler {
    pub(crate) fn new(driver: Driver, recorder: Recorder) -> Self {
        Self { driver, recorder, last_sample: Arc::new(Mutex::new(Time::ZERO)) }
    }

    /// Takes samples until it is dropped.
    pub async fn run(self) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            self.sample().await;
        }
    }

    /// After a failure, the next sample covers this one's time too.
    async fn sample(&self) {
        let mut last_sample = self.last_sample.lock().await;
        let last = *last_sample;
        let sampled = self.driver.query_jobs(move |state, jobs, now| {
            let span = now.time.since(last).min(MAX_SAMPLE_SPAN);
            let loads =
                queue::loads(state, &queue::entries(state, &state.queue(), &jobs.engine, now));
            let active =
                loads.into_iter().filter(|(_, it)| !it.held.is_zero() || it.requesting_tasks > 0);
            let samples = active.map(|(user, load)| Sample {
                user: user.to_owned(),
                at_ms: now.unix_ms,
                totals: totals(&load, span),
            });
            (now.time, samples.collect())
        });
        if let Ok((time, samples)) = sampled.await {
            *last_sample = time;
            self.recorder.add_samples(samples);
        }
    }

    pub(super) async fn report(
        &self,
        viewer: Viewer,
        request: v1::GetUsageReportRequest,
    ) -> Result<v1::UsageReport, Status> {
        // The file is read after a write.
        let _space = self.driver.release_spare_space().await;
        self.sample().await;
        let since_ms = request.since_ms;
        let read = self.recorder.read(move |store| store.read_users(since_ms));
        let (sums, coverage) = read.await.map_err(Status::failed_precondition)?;
        let to_ms = now_ms();
        let from_ms = hour_of(since_ms).max(sums.since_ms).min(to_ms);
        let listed = sums.by_user.into_iter().filter(|(user, _)| {
            (request.user.is_empty() || request.user == *user) && sees_user(&viewer, user)
        });
        let mut users: Vec<_> = listed.map(|(user, totals)| usage_out(user, totals)).collect();
        users.sort_by(|one, other| other.held_cpu_seconds.total_cmp(&one.held_cpu_seconds));
        let total_users = count(users.len());
        users.truncate(MAX_REPORT_USERS);
        let gaps = coverage.gaps.iter();
        Ok(v1::UsageReport {
            from_ms,
            to_ms,
            users,
            total_users,
            missing_ms: gaps.map(|(start, end)| end.saturating_sub(from_ms.max(*start))).sum(),
            is_restricted: viewer.principal.may(Action::See).is_err(),
        })
    }
}

fn totals(load: &Load, span: Duration) -> UserTotals {
    let seconds = span.as_secs_f64();
    UserTotals {
        held_cpu_seconds: load.held.cpus() * seconds,
        held_memory_mib_seconds: load.held.memory_mib() * seconds,
        held_gpu_seconds: load.held.gpus() * seconds,
        lent_cpu_seconds: load.lent.cpus() * seconds,
        waiting_seconds: if load.requesting_tasks > 0 { seconds } else { 0.0 },
        waiting_task_seconds: load.requesting_tasks as f64 * seconds,
        used_cpu_seconds: load.used.cpus_milli.map(|milli| milli as f64 / 1e3 * seconds),
    }
}

const fn usage_out(user: String, totals: UserTotals) -> v1::UserUsage {
    v1::UserUsage {
        user,
        held_cpu_seconds: totals.held_cpu_seconds,
        held_memory_mib_seconds: totals.held_memory_mib_seconds,
        held_gpu_seconds: totals.held_gpu_seconds,
        lent_cpu_seconds: totals.lent_cpu_seconds,
        used_cpu_seconds: totals.used_cpu_seconds,
        waiting_seconds: totals.waiting_seconds,
        waiting_task_seconds: totals.waiting_task_seconds,
    }
}
