//! Finds a task of a service, for commands that take one task.

use headroom_proto::v1::TaskState;

use super::listing::State;
use super::lookup;
use super::source::project_name;
use crate::client::Client;
use crate::failure::Failure;

/// The first running task of `JOB/SERVICE`, or of a service of the project in this directory, and its
/// framework. `None`: the name is no service's.
pub(crate) async fn running_task(
    client: &Client,
    name: &str,
) -> Result<Option<(String, String)>, Failure> {
    let (job, service) = match name.rsplit_once('/') {
        Some((job, service)) => (lookup::live(client, Some(job)).await?, service),
        None => {
            let Ok(project) = project_name() else { return Ok(None) };
            match lookup::live(client, Some(&project)).await {
                Ok(job) if job.tasks.iter().any(|task| task.service == name) => (job, name),
                Ok(_) | Err(Failure::NotFound { .. }) => return Ok(None),
                Err(failure) => return Err(failure),
            }
        }
    };
    let mut tasks = job.tasks.iter().filter(|task| task.service == service);
    let running = tasks.find(|task| task.state == State::Has(TaskState::Running));
    let task = running.ok_or_else(|| Failure::NotFound {
        kind: "running service",
        name: service.to_owned(),
        next: format!("`headroom job status {}` lists its services", job.name).into(),
    })?;
    Ok(Some((task.id.clone(), job.framework_id.clone())))
}
