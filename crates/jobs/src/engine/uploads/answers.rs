//! What a node's answer to an upload changes in the job.

use super::{Upload, Uploaded};
use crate::{
    checkpoint::Checkpoint,
    context::{FileProblem, Now},
    interruptions::Interruptions,
    job::Job,
    results::ResultState,
    stored::{Stored, StoredOutput},
    task::Phase,
    verdict::{Interruption, Verdict},
};
use headroom_types::time::Time;
use std::time::Duration;

/// A program that asks for its next start sooner than this may only write the same state again.
const MIN_PROGRESS_MS: u64 = 10_000;
/// One record has the checkpoints of up to 128 tasks.
const MAX_WARNING_BYTES: usize = 160;

pub(super) fn note_output(stored: &mut Stored, answer: Uploaded, until_ms: u64) {
    match answer {
        Uploaded::Output(Some(id)) => {
            stored.output = StoredOutput::In(id);
            stored.until_ms = until_ms;
        }
        // The store has lost the file, and the node was asked again. Another allocator may still return it.
        _ if stored.output != StoredOutput::OnNode => {}
        Uploaded::Output(None) => stored.output = StoredOutput::Empty,
        Uploaded::Refused(_) => stored.output = StoredOutput::Gone,
        _ => {}
    }
}

pub(super) fn note_result(
    job: &mut Job,
    upload: &Upload,
    answer: Uploaded,
    now: Time,
    until_ms: u64,
) {
    let is_due = job.results.get(upload.index).is_some_and(|it| it.has(ResultState::Due));
    match answer {
        Uploaded::Archives(packed) => job.results.update(upload.index, |result| {
            for path in &upload.paths {
                result.set_uploaded(
                    &path.name,
                    packed.archives.iter().find(|it| it.path == path.name),
                );
            }
            if is_due {
                let warnings =
                    [&*result.warning, &packed.warning].into_iter().filter(|it| !it.is_empty());
                result.warning = warnings.collect::<Vec<_>>().join("; ").into();
                result.until_ms = until_ms;
            }
        }),
        Uploaded::Refused(problem) => {
            job.results
                .update(upload.index, |result| result.give_up(ResultState::Refused, &problem));
            if is_due {
                job.report(now, FileProblem::ResultRefused, upload.task_id.clone(), problem);
            }
        }
        Uploaded::Failed(problem) if is_due => {
            job.results.update(upload.index, |result| result.problem = problem.into());
        }
        _ => {}
    }
}

/// Returns whether the task has a new checkpoint.
pub(super) fn note_checkpoint(job: &mut Job, upload: &Upload, answer: Uploaded, now: Now) -> bool {
    let Upload { index: position, handle, .. } = *upload;
    let mut checkpoints = job.tasks.get(position).checkpoints.clone().unwrap_or_default();
    let is_last = !upload.container_id.is_empty();
    let is_final_answer = is_last && !matches!(answer, Uploaded::Failed(_));
    let is_requested =
        is_final_answer && checkpoints.awaited.take().is_some_and(|it| it.is_requested);
    // After the signal of a preemption or drain, a task exits with 85 whether or not it has anything to save.
    let requester = job
        .attempts
        .by_handle(&upload.task_id, handle)
        .filter(|it| is_requested && it.verdict == Verdict::Interrupted(Interruption::Checkpoint));
    let is_own_request = requester.is_some();
    let run_ms = requester.and_then(|it| Some(it.finished_ms.saturating_sub(it.started_ms?)));
    let is_progress = run_ms.is_none_or(|run_ms| run_ms >= MIN_PROGRESS_MS);
    let is_empty = matches!(&answer, Uploaded::Archives(packed) if packed.archives.is_empty());
    let mut is_new = false;
    match answer {
        Uploaded::Archives(mut packed) => match packed.archives.pop() {
            Some(archive) => {
                job.launches
                    .entry(handle)
                    .and_modify(|launch| launch.saving.version = packed.version);
                is_new = checkpoints.add(Checkpoint {
                    archive,
                    handle,
                    saved_ms: now.unix_ms,
                    may_be_torn: !is_requested,
                    open_files: (!is_last).then_some(packed.open_files),
                    failed_starts: 0,
                });
                checkpoints.problem.clear();
                if !packed.warning.is_empty() {
                    let end = packed.warning.floor_char_boundary(MAX_WARNING_BYTES);
                    checkpoints.warning =
                        format!("a checkpoint was incomplete: {}", &packed.warning[..end]);
                }
            }
            None => "the directory is empty".clone_into(&mut checkpoints.problem),
        },
        Uploaded::Refused(problem) | Uploaded::Failed(problem) => checkpoints.problem = problem,
        Uploaded::Unchanged | Uploaded::Output(_) => checkpoints.problem.clear(),
    }
    let problem = checkpoints.problem.clone();
    job.tasks.update(position, |task| task.checkpoints = Some(checkpoints));
    if is_new {
        // A task that gets on is in no crash loop.
        job.controller.waits.remove(&position);
        if is_progress {
            job.tasks.update(position, |task| task.interruptions = Interruptions::NONE);
        }
        if let Some(progress) = job.launches.get_mut(&handle).and_then(|it| it.progress.as_mut()) {
            progress.unsaved = Duration::ZERO;
        }
    }
    // A task may be stopped before it has anything to save.
    if problem.is_empty() || is_empty && is_last && !is_own_request {
        job.controller.failing_checkpoints.remove(&position);
        return is_new;
    }
    // It would repeat the same work for ever.
    if is_own_request && job.tasks.get(position).phase == Phase::Waiting {
        let task_id = &upload.task_id;
        job.fail_task(
            position,
            &format_args!("the checkpoint of {task_id} cannot be saved: {problem}"),
        );
    }
    job.controller.failing_checkpoints.insert(position);
    job.report(now.time, FileProblem::CheckpointFailed, upload.task_id.clone(), problem);
    is_new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_upload_takes_no_output_from_the_record() {
        let before = Stored { output: StoredOutput::In("tails".into()), until_ms: 9 };
        for answer in [Uploaded::Output(None), Uploaded::Refused("deleted".into())] {
            let mut stored = before.clone();
            note_output(&mut stored, answer, 10);
            assert_eq!(stored, before);
        }
    }
}
