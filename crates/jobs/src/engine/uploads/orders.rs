//! What a node is told to upload for an entry of the queue.

use super::{Upload, UploadKind, UploadPath};
use crate::{
    job::{Job, OutputPath},
    task::Phase,
};
use headroom_types::ids::{AgentId, TaskHandle};

/// `None`: the entry is superseded.
pub(super) fn upload(job: &Job, agent: AgentId, kind: UploadKind, index: usize) -> Option<Upload> {
    match kind {
        UploadKind::Output => of_output(job, index),
        UploadKind::Results => of_result(job, index),
        UploadKind::LastCheckpoint | UploadKind::Checkpoint => {
            let source =
                checkpoint_source(job, index).filter(|it| it.agent == agent && it.kind == kind)?;
            of_checkpoint(job, index, source.handle)
        }
    }
}

pub(super) struct CheckpointSource {
    pub(super) agent: AgentId,
    pub(super) handle: TaskHandle,
    pub(super) kind: UploadKind,
}

/// The only attempt whose checkpoint counts for a task. Any other one is superseded.
pub(super) fn checkpoint_source(job: &Job, position: usize) -> Option<CheckpointSource> {
    let task = (position < job.tasks.count()).then(|| job.tasks.get(position))?;
    if let Phase::Launched { handle, agent } = task.phase {
        return Some(CheckpointSource { agent, handle, kind: UploadKind::Checkpoint });
    }
    let awaited = task.awaited()?;
    Some(CheckpointSource {
        agent: awaited.agent,
        handle: awaited.handle,
        kind: UploadKind::LastCheckpoint,
    })
}

fn output_path(job: &Job, task_id: &str, output: &str) -> UploadPath {
    let OutputPath { path, glob } = job.output_path(job.spec().position(task_id), output);
    UploadPath { name: output.to_owned(), path, glob }
}

fn of_output(job: &Job, number: usize) -> Option<Upload> {
    let attempt = job.attempts.get(number)?;
    Some(Upload {
        index: number,
        framework: attempt.framework,
        task_id: attempt.task_id.clone(),
        handle: attempt.handle?,
        container_id: attempt.container_id.clone(),
        is_lent: attempt.is_lent,
        paths: Vec::new(),
        carried: Vec::new(),
        version: 0,
    })
}

fn of_result(job: &Job, number: usize) -> Option<Upload> {
    let result = job.results.get(number).filter(|result| result.needs_upload())?;
    let outputs = result.outputs.iter().filter(|output| output.needs_upload());
    Some(Upload {
        index: number,
        framework: result.framework,
        task_id: result.task_id.clone(),
        handle: result.handle,
        container_id: result.container_id.clone(),
        is_lent: result.is_lent,
        paths: outputs.map(|output| output_path(job, &result.task_id, output.path())).collect(),
        carried: Vec::new(),
        version: 0,
    })
}

fn of_checkpoint(job: &Job, position: usize, handle: TaskHandle) -> Option<Upload> {
    let directory = &job.spec().task(position).checkpoint.as_ref()?.directory;
    let task_id = job.spec().task_id(position);
    let exited = job.attempts.by_handle(&task_id, handle);
    let launch = job.launches.get(&handle);
    // A new leader does not follow the progress of a launch that is already moving.
    let runs_lent = launch.is_some_and(|it| it.progress.is_some() || it.is_moving());
    Some(Upload {
        index: position,
        framework: exited.map(|attempt| attempt.framework).or(job.framework)?,
        handle,
        container_id: exited.map(|attempt| attempt.container_id.clone()).unwrap_or_default(),
        is_lent: exited.map_or(runs_lent, |it| it.is_lent),
        paths: vec![UploadPath {
            name: directory.clone(),
            path: directory.clone(),
            glob: String::new(),
        }],
        carried: job.summary().outputs.iter().map(|it| output_path(job, &task_id, it)).collect(),
        version: launch.map_or(0, |launch| launch.saving.version),
        task_id,
    })
}
