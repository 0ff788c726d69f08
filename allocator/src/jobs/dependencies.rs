//! Jobs that start after others.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the earlier job, or somebody cancels it | the later one waits, until `headroom job restart` makes it succeed |
//! | the allocator, after the earlier job has finished | its result is stored, and the next leader reads it |

use crate::{
    convert::{at_most, wrong},
    driver::Driver,
    job_table::{JobTable, Viewer},
    rights::{Rights, owners, owners::Owned},
};
use headroom_allocator_core::{
    authorize::Thing, ids::FrameworkId, machine::State, tasks::TaskState,
};
use headroom_proto::v1::{EarlierJob, Job, JobSelector, JobState};
use tonic::Status;

/// Maximum number of jobs that one waits for.
const MAX_EARLIER: usize = 100;
const FIELD: &str = "framework.job.earlier";

/// Gives each earlier job its number. Refuses a job that waits for others' jobs, or for none.
pub(super) async fn check(
    driver: &Driver,
    (rights, viewer): (&Rights, &Viewer),
    job: &mut Job,
) -> Result<(), Status> {
    at_most(FIELD, job.earlier.len(), MAX_EARLIER)?;
    for one in &mut job.earlier {
        let (named, viewer) = (one.clone(), viewer.clone());
        let found = driver.peek_jobs(move |state, jobs| find(state, jobs, &viewer, named));
        let (owner, found) = found.await??;
        rights.own(Thing::Framework(&found.framework_id), &owner).await?;
        *one = found;
    }
    Ok(())
}

fn find(
    state: &State,
    jobs: &JobTable,
    viewer: &Viewer,
    named: EarlierJob,
) -> Result<(Owned, EarlierJob), Status> {
    let EarlierJob { number, framework_id, name, any_result, .. } = named.clone();
    let selector = JobSelector { number, framework_id, name, ..JobSelector::default() };
    let job = match jobs.resolve(viewer, &selector) {
        Ok(selected) if selected.task_id.is_none() => jobs.record(state, selected.number),
        Ok(_) => {
            return Err(wrong(FIELD, format_args!("{} is a task, not a job", named.name)).into());
        }
        // A framework that is no job can be waited for too.
        Err(error) => {
            let id = named.framework_id.parse().ok();
            let owner = id.and_then(|id| owners::known_framework(state, id));
            return Ok((owner.ok_or_else(|| wrong(FIELD, error))?, named));
        }
    };
    if jobs.restarts_for_ever(job.number) && !any_result {
        let problem = format_args!("{} restarts indefinitely, so it never succeeds", job.name);
        return Err(wrong(FIELD, problem).into());
    }
    let owner = Owned { user: job.user, principal: job.principal };
    let (number, framework_id, name) = (job.number, job.framework_id, job.name);
    Ok((owner, EarlierJob { framework_id, name, number, ..named }))
}

/// Whether the wait for it is over.
pub(super) fn is_met(state: &State, jobs: &JobTable, earlier: &EarlierJob) -> bool {
    let id = earlier.framework_id.parse::<FrameworkId>().ok();
    let number =
        Some(earlier.number).filter(|number| *number > 0).or_else(|| jobs.of_framework(id?));
    if let Some(number) = number {
        let is_enough = |it: JobState| match it {
            JobState::Succeeded => !earlier.except_success,
            _ => {
                earlier.any_result
                    && (it.is_final() || earlier.or_started && jobs.has_started(number))
            }
        };
        return jobs.stored_state(number).map_or(earlier.any_result, is_enough);
    }
    let Some(id) = id.filter(|id| !state.frameworks.contains_key(id)) else { return false };
    let last = state.tasks.ended.iter().rev().find(|ended| ended.task.framework == id);
    earlier.any_result || last.is_some_and(|ended| ended.status.state == TaskState::Finished)
}
