//! Jobs that start after others.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the earlier job | it stays as long as somebody waits for it: `headroom job restart` runs it again |
//! | the allocator, after the earlier job has ended | both jobs are stored, and the next leader compares them again |
//! | somebody stops the earlier job | the later one waits for ever, and its status says for what |

use super::{array, description};
use crate::{
    convert::{at_most, wrong},
    driver::Driver,
    rights::{Rights, owners},
};
use headroom_core::{authorize::Thing, ids::FrameworkId, machine::State, tasks::TaskState};
use headroom_proto::v1::{Job, JobTask, JobTaskEnd};
use tonic::Status;

/// Maximum number of jobs that one waits for.
const MAX_EARLIER: usize = 100;

/// Refuses a job that waits for others' jobs, or for none.
pub(super) async fn check(driver: &Driver, rights: &Rights, job: &Job) -> Result<(), Status> {
    at_most("framework.job.earlier", job.earlier.len(), MAX_EARLIER)?;
    for one in &job.earlier {
        let field = "framework.job.earlier";
        let id: FrameworkId = one.framework_id.parse().map_err(|problem| wrong(field, problem))?;
        let known = driver.peek(move |machine, _| {
            let state = machine.state();
            owners::known_framework(state, id).map(|owner| (owner, never_ends(state, id)))
        });
        let (owner, never_ends) =
            known.await?.ok_or_else(|| wrong(field, format_args!("there is no job {id}")))?;
        rights.own(Thing::Framework(&one.framework_id), &owner).await?;
        if never_ends {
            let problem = format_args!("{} starts again for ever, so it has no end", one.name);
            return Err(wrong(field, problem).into());
        }
    }
    Ok(())
}

/// The job of an active framework.
fn job_of(state: &State, id: FrameworkId) -> Option<Job> {
    let framework = state.frameworks.get(&id)?;
    description::decode(&framework.info.job).ok().map(|(_, job)| job)
}

fn never_ends(state: &State, id: FrameworkId) -> bool {
    let job = job_of(state, id);
    job.is_some_and(|job| job.tasks.iter().any(|one| one.always || !one.schedule.is_empty()))
}

pub(super) fn has_succeeded(state: &State, id: &str) -> bool {
    let Ok(id) = id.parse::<FrameworkId>() else { return false };
    if state.frameworks.contains_key(&id) {
        return job_of(state, id).is_some_and(|job| array::has_succeeded(&job));
    }
    // Its client has told the end, and left.
    let last = state.tasks.ended.iter().rev().find(|ended| ended.task.framework == id);
    last.is_some_and(|ended| ended.status.state == TaskState::Finished)
}

pub(super) fn has_failed(state: &State, id: &str) -> bool {
    let job = id.parse().ok().and_then(|id| job_of(state, id));
    let has_failed = |one: &JobTask| one.end() == JobTaskEnd::Failed;
    job.is_some_and(|job| array::spread(&job).tasks.iter().any(has_failed))
}

/// Whether a job waits for the end of this one.
pub(super) fn is_awaited(state: &State, id: FrameworkId) -> bool {
    let id = id.to_string();
    let mut jobs =
        state.frameworks.values().filter_map(|one| description::decode(&one.info.job).ok());
    jobs.any(|(_, job)| job.earlier.iter().any(|one| one.framework_id == id))
}
