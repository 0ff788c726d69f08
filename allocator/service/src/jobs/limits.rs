//! Applies an operator's limits to a job, at each submission, update and retry.

use super::spec::{task_in, task_out, template, time_limit};
use headroom_allocator_core::machine::{Refusal, State};
use headroom_jobs::{
    job::Summary,
    spec::{Kind, TaskSpec},
};
use headroom_types::time::millis;
use humantime::format_duration;

/// Refuses tasks that ask for more resources or time than the job's owner may have. Batch tasks without a time limit get
/// the operator's, so that their nodes warn them and backfill knows when they are done. Returns whether one has changed.
pub(super) fn apply(state: &State, job: &Summary, tasks: &mut [TaskSpec]) -> Result<bool, Refusal> {
    let mut has_changed = false;
    for task in tasks {
        let role = if task.role.is_empty() { &job.role } else { &task.role };
        if let Some((scope, limit)) = state.limit_below(&job.owner, role, task.request) {
            return Err(Refusal::Invalid(format!(
                "a task asks for {}, which is {} more than the limit of {scope}; ask for less, or have an operator \
                 raise it with `headroom limit set`",
                task.request,
                task.request.minus(limit)
            )));
        }
        let Some((allowed, scope)) = state.max_time(&job.owner, role) else { continue };
        match time_limit(&template(task)) {
            Some(own) if own > allowed => {
                return Err(Refusal::Invalid(format!(
                    "the job asks for a run time of {}, and the limit for {scope} is {}; ask for less with --max-time \
                     (sbatch: --time), or have an operator raise it with `headroom limit set`",
                    format_duration(own),
                    format_duration(allowed)
                )));
            }
            None if !task.always && job.kind != Kind::Compose => {
                let mut limited = task_out(task);
                limited.task.get_or_insert_default().max_completion_ms = Some(millis(allowed));
                *task =
                    TaskSpec { former: task.former.take(), ..task_in(&str::to_owned, &limited)? };
                has_changed = true;
            }
            _ => {}
        }
    }
    Ok(has_changed)
}
