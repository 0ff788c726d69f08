//! `PauseJob`, `UpdateJob` and `CancelJobs`: what owners and operators do to live jobs.

use super::JobService;
use headroom_allocator_service::{
    access::rights::{Rights, owners::Owned},
    convert::task::grace_in,
    jobs::records::job_out,
};
use headroom_authorization::Thing;
use headroom_jobs::{
    engine::{Pause, Selected, Update},
    job::{Job, Summary},
};
use headroom_proto::v1;
use headroom_server::log::AUDIT;
use tonic::Status;
use tracing::info;

/// So many jobs are cancelled in one decision. Other calls get their turns in between.
const CANCELS_PER_DECISION: usize = 500;

impl JobService {
    pub(super) async fn pause(
        &self,
        rights: &Rights,
        request: v1::PauseJobRequest,
    ) -> Result<v1::JobRecord, Status> {
        let v1::PauseJobRequest { job, paused, hold } = request;
        let viewer = rights.viewer(job.as_ref().map_or("", |job| &job.login));
        let number = self.own_job(rights, job).await?;
        let pause = match (paused, hold) {
            (true, true) => {
                rights.check_operator()?;
                Pause::Hold { by: viewer.name.clone() }
            }
            (true, false) => Pause::Pause,
            (false, _) if rights.check_operator().is_ok() => Pause::Release,
            (false, _) => Pause::Resume,
        };
        let changed = self.driver.change_jobs(move |jobs, core| {
            jobs.engine.pause(core.now, number, pause)?;
            Ok(jobs.engine.job(number).map(|job| job_out(job, &viewer)).unwrap_or_default())
        });
        let changed = changed.await?;
        info!(target: AUDIT, job = number, paused, hold, "somebody paused or resumed a job");
        Ok(changed)
    }

    pub(super) async fn update(
        &self,
        rights: &Rights,
        request: v1::UpdateJobRequest,
    ) -> Result<v1::JobRecord, Status> {
        let v1::UpdateJobRequest { job, priority, max_running } = request;
        let number = self.own_job(rights, job).await?;
        let update = Update { priority, max_running: max_running.map(|count| count as usize) };
        let viewer = rights.viewer("");
        let changed = self.driver.change_jobs(move |jobs, core| {
            jobs.update(core, number, update)?;
            Ok(jobs.engine.job(number).map(|job| job_out(job, &viewer)).unwrap_or_default())
        });
        let changed = changed.await?;
        info!(target: AUDIT, job = number, priority, max_running, "somebody updated a job");
        Ok(changed)
    }

    pub(super) async fn cancel_all(
        &self,
        rights: &Rights,
        request: v1::CancelJobsRequest,
    ) -> Result<v1::CancelJobsResponse, Status> {
        let v1::CancelJobsRequest { mut owner, mut principal, login, grace_ms } = request;
        let grace = grace_in("grace_ms", grace_ms)?;
        let viewer = rights.viewer(&login);
        let names_caller = owner == viewer.name && principal.is_none();
        if owner.is_empty() || names_caller && rights.check_operator().is_err() {
            // A task may have its user's name and fewer rights.
            let mut own = Owned { principal: viewer.proved.clone(), ..Owned::default() };
            rights.complete(&mut own.user);
            rights.own(Thing::Framework("of your jobs"), &own).await?;
            owner.clone_from(&viewer.name);
            principal = Some(viewer.proved.clone());
        } else {
            rights.check_operator()?;
        }
        let wanted_owner = owner.clone();
        let is_meant = move |job: &Summary| {
            job.owner == wanted_owner && principal.as_ref().is_none_or(|it| *it == job.principal)
        };
        // The newest first, so that no job starts because the one that it waits for was cancelled.
        let selected = self.driver.peek_jobs(move |_, jobs| {
            let all = jobs.engine.unfinished_below(u64::MAX);
            all.filter(|job| is_meant(job.summary())).map(Job::number).collect::<Vec<_>>()
        });
        let _space = self.driver.make_space_for_removal().await;
        let mut numbers = Vec::new();
        for chunk in selected.await?.chunks(CANCELS_PER_DECISION) {
            let mut chunk = chunk.to_vec();
            let by = viewer.name.clone();
            let cancelled = self.driver.change_jobs(move |jobs, core| {
                chunk.retain(|number| jobs.engine.job(*number).is_some_and(Job::is_live));
                for &number in &chunk {
                    jobs.cancel(core, &Selected { number, task_id: None }, (&by, grace, None))?;
                }
                Ok(chunk)
            });
            let cancelled = cancelled.await?;
            info!(target: AUDIT, owner, jobs = ?cancelled, "somebody cancelled the jobs of an owner");
            numbers.extend(cancelled);
        }
        Ok(v1::CancelJobsResponse { numbers })
    }
}
