//! Chooses the attempt whose files `job fetch` copies for a task.

use headroom_proto::v1::{
    JobKind, JobState, OutputResult, ResultState, TaskAttempt, TaskRecord, TaskResults, TaskState,
};

use crate::duration;

/// What the user has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// The results of the last success, or else what the last attempt has left.
    Results,
    /// Files that the job has not declared, such as a core dump.
    LastAttempt,
    /// By its start ID.
    Attempt(String),
    Checkpoint,
}

/// For an attempt without a record of its results.
fn of_attempt(attempt: &TaskAttempt, declared: &[String]) -> TaskResults {
    let output = |output: &String| {
        let file = attempt.stored_results.iter().find(|file| file.output == *output).cloned();
        let state = match file {
            Some(_) => ResultState::Stored,
            None if attempt.has_stored_results => ResultState::Absent,
            None => ResultState::Due,
        };
        OutputResult { output: output.clone(), state: state.into(), file }
    };
    TaskResults {
        attempt: Some(attempt.clone()),
        outputs: declared.iter().map(output).collect(),
        warning: String::new(),
    }
}

fn of_checkpoint(task: &TaskRecord) -> Option<TaskResults> {
    let file = task.checkpoint.as_ref()?.file.clone()?;
    // One attempt saves many, so the file's ID tells them apart in the destination.
    let attempt = TaskAttempt {
        start_id: file.id.clone(),
        ..task.attempts.last().cloned().unwrap_or_default()
    };
    let output = OutputResult {
        output: file.output.clone(),
        state: ResultState::Stored.into(),
        file: Some(file),
    };
    Some(TaskResults { attempt: Some(attempt), outputs: vec![output], warning: String::new() })
}

impl Choice {
    /// `declared`: the job's outputs.
    pub(super) fn of(&self, task: &TaskRecord, declared: &[String]) -> Option<TaskResults> {
        let start_id = match (self, task.results.first()) {
            (Self::Checkpoint, _) => return of_checkpoint(task),
            (Self::Results, Some(first)) => return Some(first.clone()),
            (Self::Attempt(start_id), _) => start_id,
            _ => &task.attempts.last()?.start_id,
        };
        let is_chosen = |it: &TaskAttempt| {
            it.start_id == *start_id && it.has_sandbox() && it.finished_ms.is_some()
        };
        let recorded = task.results.iter().find(|it| it.attempt.as_ref().is_some_and(is_chosen));
        recorded
            .cloned()
            .or_else(|| Some(of_attempt(task.attempts.iter().find(|it| is_chosen(it))?, declared)))
    }

    /// What to say if [`Self::of`] finds nothing.
    pub(super) fn explain_absence(&self, task: &TaskRecord) -> String {
        let state = task.state().word();
        match self {
            Self::Checkpoint => format!("has no stored checkpoint; its state is {state}"),
            Self::Attempt(start_id) => {
                format!("has no finished attempt {start_id}; `headroom inspect` lists them")
            }
            _ if task.state() == JobState::Succeeded => {
                "has no results: they have expired or were deleted".to_owned()
            }
            _ => format!("has no results: it is {state}"),
        }
    }
}

/// Whether the last success of such a job's task is its result, whatever has followed it.
pub(super) const fn is_recurring(kind: JobKind) -> bool {
    matches!(kind, JobKind::Cron | JobKind::Service)
}

/// Says that the task was started again after this success.
pub(super) fn outdated(task: &TaskRecord, success: &TaskAttempt, kind: JobKind) -> Option<String> {
    let is_current = if is_recurring(kind) {
        task.attempts.last().is_none_or(|last| last.start_id == success.start_id)
    } else {
        task.state() == JobState::Succeeded
    };
    if is_current || success.state() != TaskState::Finished {
        return None;
    }
    let time = duration::local_time(success.finished_ms?);
    if task.state() == JobState::Failed
        && task.attempts.last().is_some_and(|last| last.start_id == success.start_id)
    {
        return Some(format!(
            "it succeeded at {time}, but its job had already failed when its node was lost; these are its complete results"
        ));
    }
    Some(format!(
        "these are the results of its success at {time}; it was started again, and has not succeeded since"
    ))
}
