//! What `headroom wait` says of a job.

use std::time::Duration;

use headroom_proto::v1::{JobCounts, JobRecord, JobResult, JobState};
use indicatif::ProgressBar;

use crate::job::summary;
use crate::job_client::Target;
use crate::run::outcome::{self, Ending};
use crate::{duration, exit};

/// Of a job or task in a final state.
pub(super) fn ending(target: &Target) -> Ending {
    let (job, counts) = (&target.job, target.job.counts.unwrap_or_default());
    let result = target.named_task().map_or(&job.result, |task| &task.result);
    let JobResult { exit_code, attempt } = result.clone().unwrap_or_default();
    let code = u8::try_from(exit_code).unwrap_or(exit::RUN_FAILED);
    let status = attempt.and_then(|attempt| attempt.terminal_status());
    let of_attempt = status.as_ref().map(|status| (&status.task_id, outcome::of(status, false)));
    let by = if job.cancelled_by.is_empty() {
        String::new()
    } else {
        format!(" by {}", job.cancelled_by)
    };
    let message = |message: String| Ending { code, message: Some(message), hint: None };
    let has_many = counts.total > 1 && !target.is_task;
    match (target.state(), of_attempt) {
        (JobState::Cancelled, _) if has_many => {
            message(format!("was cancelled{by}: {}", summary::counts(counts)))
        }
        (JobState::Cancelled, Some(_)) if !by.is_empty() => message(format!("was killed{by}")),
        (JobState::Cancelled, None) => message(format!("was cancelled{by}")),
        (JobState::Failed, Some((task, ending))) if has_many => Ending {
            hint: Some(format!("`headroom inspect {}` lists what failed", job.number).into()),
            ..message(format!(
                "has a task that failed: {task}{}; {}",
                ending.how(),
                summary::counts(counts)
            ))
        },
        (_, Some((_, ending))) => Ending { code, ..ending },
        (JobState::Failed, None) if code == exit::RUN_FAILED => {
            message("failed: no node has reported its exit".into())
        }
        (_, None) => Ending { code, message: None, hint: None },
    }
}

pub(super) fn timed_out(timeout: Option<Duration>) -> Ending {
    let message = format!(
        "has not finished within {}; it goes on",
        duration::print(timeout.unwrap_or_default())
    );
    Ending { code: exit::TIMED_OUT, message: Some(message), hint: None }
}

pub(super) fn show_progress(bar: &ProgressBar, job: &JobRecord) {
    let counts = job.counts.unwrap_or_default();
    bar.set_position((counts.succeeded + counts.failed + counts.cancelled).into());
    bar.set_message(summary::counts(JobCounts { succeeded: 0, waiting: 0, ..counts }));
}
