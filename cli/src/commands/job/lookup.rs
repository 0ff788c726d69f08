//! Finds the job that a `headroom job` command is about.

use headroom_proto::v1::{JobRecord, JobState};

use super::listing::Known;
use super::source::project_name;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client;

/// The job with this name or number, or else the project of the current directory.
pub(super) async fn record(client: &Client, name: Option<&str>) -> Result<JobRecord, Failure> {
    let name = name.map_or_else(project_name, |name| Ok(name.to_owned()))?;
    let target = job_client::get(client, job_client::named(&name)).await?;
    if target.is_task {
        let next = format!("it is a task of the job {}", target.job.name).into();
        return Err(Failure::NotFound { kind: "job", name, next });
    }
    Ok(target.job)
}

/// As [`record`], with its tasks, if it has not finished.
pub(super) async fn live(client: &Client, name: Option<&str>) -> Result<Known, Failure> {
    let job = record(client, name).await?;
    if job.state().is_final() {
        let next = format!(
            "job {} has {}; `headroom inspect {0}` shows it",
            job.number,
            finished_word(job.state())
        );
        return Err(Failure::NotFound { kind: "live job", name: job.name, next: next.into() });
    }
    Known::read(client, &job).await
}

fn finished_word(state: JobState) -> String {
    if state == JobState::Cancelled { "been cancelled".to_owned() } else { state.word() }
}
