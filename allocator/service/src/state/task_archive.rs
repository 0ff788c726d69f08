//! The finished tasks of the last 30 days that belong to no job: a file for each day in the folder `ended` of the state directory, with a
//! line of JSON for each task.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, right after an end | the line may be missing |
//! | the agent tells an end again | the line is there twice, and readers get one |
//! | the disk, or the day has too many ends | later ends are missing, and the log says so |
//! | another allocator leads | each has the tasks that ended while it led |

mod files;

use crate::jobs::ended::is_called;
use files::Files;
use headroom_proto::v1::{self, Reason, TaskState};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
};
use tracing::warn;

/// Ends that wait to be written. The queue has all its places from the start, so they are boxed.
const MAX_WAITING: usize = 100_000;
/// Ends in one answer.
const MAX_TOLD: usize = 10_000;

/// How a task has ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TaskArchive {
    pub(crate) ended_ms: u64,
    pub(crate) started_ms: Option<u64>,
    pub(crate) task: String,
    pub(crate) framework_id: String,
    pub(crate) framework: String,
    pub(crate) role: String,
    pub(crate) user: String,
    /// The person or framework that made it. Empty: a user of this machine.
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) is_lent: bool,
    pub(crate) state: String,
    pub(crate) reason: String,
    pub(crate) exit_code: Option<i32>,
    pub(crate) signal: Option<i32>,
    pub(crate) cpus: f64,
    pub(crate) memory_mib: f64,
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) peak_memory_mib: Option<f64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_volumes: bool,
}

impl TaskArchive {
    fn state(&self) -> TaskState {
        TaskState::from_str_name(&self.state).unwrap_or_default()
    }
}

/// How many tasks an answer has at most.
pub fn most(query: &v1::GetEndedRequest) -> usize {
    if query.most == 0 { MAX_TOLD } else { MAX_TOLD.min(query.most as usize) }
}

impl From<TaskArchive> for v1::EndedTask {
    fn from(past: TaskArchive) -> Self {
        Self {
            state: past.state().into(),
            reason: Reason::from_str_name(&past.reason).unwrap_or_default().into(),
            task_id: past.task,
            framework_id: past.framework_id,
            framework_name: past.framework,
            role: past.role,
            user: past.user,
            hostname: past.host,
            revocable: past.is_lent,
            started_ms: past.started_ms,
            ended_ms: past.ended_ms,
            exit_code: past.exit_code,
            signal: past.signal,
            cpus: past.cpus,
            memory_mib: past.memory_mib,
            cpu_seconds: past.cpu_seconds,
            peak_memory_mib: past.peak_memory_mib,
            has_own_volumes: past.has_own_volumes,
            continues: false,
            submitted_ms: None,
            time_use: None,
        }
    }
}

/// Takes ends from the deciding thread, and never keeps it waiting.
#[derive(Clone, Debug)]
pub struct Writer(SyncSender<Box<TaskArchive>>);

impl Writer {
    pub(crate) fn add(&self, past: TaskArchive) {
        // The disk is slower than the tasks end.
        if self.0.try_send(Box::new(past)).is_err() {
            warn!("a finished task is missing in `headroom job history`");
        }
    }
}

/// Writes ends to the state directory until the last [`Writer`] is gone.
pub fn write(state_dir: &Path) -> io::Result<Writer> {
    let state_dir = state_dir.to_owned();
    let (writer, ends) = sync_channel(MAX_WAITING);
    let thread = thread::Builder::new().name("headroom-past".to_owned());
    thread.spawn(move || write_all(&state_dir, &ends))?;
    Ok(Writer(writer))
}

fn write_all(state_dir: &Path, ends: &Receiver<Box<TaskArchive>>) {
    // A disk that is full at the start may have space later.
    let mut opened = Files::open(state_dir);
    while let Ok(first) = ends.recv() {
        opened = opened.or_else(|_| Files::open(state_dir));
        let mut all = std::iter::once(first).chain(ends.try_iter());
        let written = match &mut opened {
            Ok(files) => all.try_for_each(|past| files.add(&past)).and_then(|()| files.flush()),
            Err(error) => Err(error.kind().into()),
        };
        if let Err(error) = written {
            warn!("finished tasks are missing in `headroom job history`: {error}");
        }
    }
}

/// The newest ends come first. `may_see`: whether the caller sees what this user has, or who has proved this name has
/// made.
pub fn read(
    state_dir: &Path,
    query: &v1::GetEndedRequest,
    mut may_see: impl FnMut(&str, &str) -> bool,
) -> Vec<v1::EndedTask> {
    let most = most(query);
    let mut known = BTreeSet::new();
    let mut is_wanted = |past: &TaskArchive| {
        past.ended_ms >= query.since_ms
            && is_called(&past.task, &past.framework, &query.name)
            && !(query.failed && past.state() == TaskState::Finished)
            && may_see(&past.user, &past.principal)
            && known.insert((past.framework_id.clone(), past.task.clone(), past.ended_ms))
    };
    let mut found = Vec::new();
    for day in files::since(state_dir, query.since_ms) {
        let of_day = files::read(&day, most - found.len(), &mut is_wanted);
        found.extend(of_day.into_iter().rev().map(v1::EndedTask::from));
        if found.len() == most {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn past(task: &str, ended_ms: u64, state: TaskState) -> TaskArchive {
        let (task, framework) = (task.to_owned(), "run-crunch".to_owned());
        let state = state.as_str_name().to_owned();
        TaskArchive { task, framework, state, ended_ms, ..TaskArchive::default() }
    }

    #[test]
    fn the_newest_ends_come_first_and_each_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let now = 1_800_000_000_000;
        let mut files = Files::open(dir.path()).expect("files");
        for (task, state) in [
            ("crunch-1", TaskState::Finished),
            ("crunch-2", TaskState::Failed),
            ("crunch-2", TaskState::Failed),
            ("crunchy", TaskState::Finished),
        ] {
            files.add(&past(task, now, state)).expect("written");
        }
        files.flush().expect("written");
        let told = |query: &v1::GetEndedRequest| {
            let all = read(dir.path(), query, |_, _| true);
            all.into_iter().map(|one| one.task_id).collect::<Vec<_>>()
        };
        let all = v1::GetEndedRequest::default();
        assert_eq!(told(&all), ["crunchy", "crunch-2", "crunch-1"]);
        let failed =
            v1::GetEndedRequest { failed: true, name: "crunch".into(), ..Default::default() };
        assert_eq!(told(&failed), ["crunch-2"]);
        assert_eq!(told(&v1::GetEndedRequest { most: 1, ..all.clone() }), ["crunchy"]);
        assert!(told(&v1::GetEndedRequest { since_ms: now + 1, ..all }).is_empty());
    }
}
