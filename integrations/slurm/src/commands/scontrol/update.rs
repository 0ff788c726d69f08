//! `scontrol update`. The allocator changes `Nice` and `ArrayTaskThrottle` of any live job. For other values, the job is
//! submitted again. That would restart a running job, so the job is held meanwhile, and must not have started. If this
//! command is killed, the job stays held.

use super::Pause;
use crate::{
    cluster::{Cluster, login, selector},
    error::Error,
    request::MAX_TEXT_BYTES,
    submission::store_spec,
    syntax::{job_id::JobId, time},
};
use headroom_proto::v1::{JobKind, JobRecord, JobState, SubmitJobRequest, UpdateJobRequest};

const USAGE: &str =
    "scontrol update takes JobId=ID with JobName, Comment, TimeLimit, Nice or ArrayTaskThrottle";

pub(super) async fn run(cluster: &Cluster, words: &[&str]) -> Result<(), Error> {
    let usage = || Error::Usage(USAGE.into());
    let pairs = words
        .iter()
        .map(|word| word.split_once('=').map(|(key, value)| (key.to_lowercase(), value)));
    let mut changes: Vec<_> = pairs.collect::<Option<_>>().ok_or_else(usage)?;
    let (_, id) = changes
        .extract_if(.., |(key, _)| key == "jobid" || key == "job")
        .next()
        .ok_or_else(usage)?;
    let ids = [Some(JobId::parse(id)?).filter(|id| id.index.is_none()).ok_or_else(usage)?];
    let job = cluster.jobs_by_id(&ids).await?.pop().ok_or(Error::UnknownJob)?;
    let mut update = UpdateJobRequest { job: Some(selector(&job, None)), ..Default::default() };
    for (key, value) in
        changes.extract_if(.., |(key, _)| key == "nice" || key == "arraytaskthrottle")
    {
        let invalid = |_| invalid_value(&key, value);
        if key == "nice" {
            update.priority = Some(value.parse::<i32>().map_err(invalid)?.saturating_neg());
        } else {
            let max_running = value.parse().map_err(invalid)?;
            update.max_running = (job.kind() == JobKind::Array).then_some(max_running);
        }
    }
    if !changes.is_empty() || job.state().is_final() {
        check_pending(&job)?;
        super::pause(cluster, &ids, Pause::UserHold).await?;
        let updated = resubmit(cluster, &job, &changes).await;
        if job.state() != JobState::Paused {
            super::pause(cluster, &ids, Pause::Release).await?;
        }
        updated?;
    }
    if update.priority.is_some() || update.max_running.is_some() {
        cluster.call(async |client| client.jobs().update_job(update.clone()).await).await?;
    }
    Ok(())
}

fn invalid_value(key: &str, value: &str) -> Error {
    Error::Usage(format!("Invalid value of {key}: {value:?}"))
}

fn check_pending(job: &JobRecord) -> Result<(), Error> {
    if job.started_ms.is_some() || job.state().is_final() {
        return Err(Error::Failed(format!(
            "Job is no longer pending execution for job {}",
            job.number
        )));
    }
    Ok(())
}

async fn resubmit(
    cluster: &Cluster,
    job: &JobRecord,
    changes: &[(String, &str)],
) -> Result<(), Error> {
    let mut spec = cluster.spec(job).await?;
    let found = cluster.get(selector(job, None), true).await?;
    found.job.iter().try_for_each(check_pending)?;
    // Whoever submits a job again becomes its owner.
    let own = found.specification.filter(|_| spec.summary.login == login());
    let mut framework = own.ok_or_else(|| {
        Error::Failed(format!("only {} can update job {}", job.owner, job.number))
    })?;
    for (key, value) in changes {
        let invalid = || invalid_value(key, value);
        let summary = &mut spec.summary;
        match key.as_str() {
            _ if value.len() > MAX_TEXT_BYTES => return Err(invalid()),
            "jobname" | "name" => summary.name = (*value).to_owned(),
            "comment" => summary.comment = (*value).to_owned(),
            "timelimit" if value.starts_with('+') => return Err(invalid()),
            "timelimit" => {
                summary.time_limit_min = time::parse_limit_min(value).ok_or_else(invalid)?
            }
            _ => return Err(Error::Usage(USAGE.into())),
        }
    }
    for one in framework.job.iter_mut().flat_map(|job| &mut job.tasks) {
        store_spec(&spec, one.task.get_or_insert_default())?;
    }
    framework.framework_id.clone_from(&job.framework_id);
    let request = SubmitJobRequest { specification: Some(framework), ..Default::default() };
    cluster.call(async |client| client.jobs().submit_job(request.clone()).await).await.map(drop)
}
