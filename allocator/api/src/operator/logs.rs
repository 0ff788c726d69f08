//! `ListTaskStarts`, `ReadLog` and `ReadLogs`: the starts of a framework's tasks, and their output.

use super::{
    OperatorService,
    task_lookup::{Found, find_attempt, find_in_job},
};
use crate::store::ChunkStream;
use headroom_allocator_core::{machine::State, tasks::EndedTask};
use headroom_allocator_service::{
    access::rights::{
        Rights,
        owners::{self, Owned},
    },
    convert::{
        at_most,
        task::{container_status, status_out},
        wrong,
    },
    driver::CallError,
    state::{history::History, view::View},
};
use headroom_authorization::Thing;
use headroom_jobs::stored::{Archive, Stored, StoredOutput};
use headroom_proto::{
    jobs::{MAX_LOG_READ_BYTES, MAX_LOG_READS},
    v1,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::{TaskState, TaskStatus},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep},
};
use tonic::Status;

/// Maximum size of a log chunk.
pub const MAX_LOG_BYTES: u32 = 256 << 10;
/// Size of a log chunk if the request does not set one.
const DEFAULT_LOG_BYTES: u32 = 64 << 10;
/// How long a request at the end of a log waits for more output.
const LOG_WAIT: Duration = Duration::from_millis(500);
/// Interval of checks for more output.
const LOG_POLL: Duration = Duration::from_millis(100);
/// Maximum number of starts that are listed of one task: the latest.
const MAX_STARTS: usize = 20;

/// A file of one start of a task.
#[derive(Debug)]
pub struct TaskFile {
    operator: OperatorService,
    start: (FrameworkId, TaskHandle),
    agent: AgentId,
    wanted: v1::ReadFile,
}

impl TaskFile {
    /// The node has all of an output. Without the node, the store has its last part.
    pub async fn read(&self, offset: u64, max_bytes: u32) -> Result<v1::FileChunk, Status> {
        let request = v1::ReadFile { offset, max_bytes, ..self.wanted.clone() };
        let status = match self.ask(request.clone()).await {
            Err(status) if ["stdout", "stderr"].contains(&request.file.as_str()) => status,
            answer => return answer,
        };
        match self.stored().await? {
            Some((container_id, stored))
                if stored.output == StoredOutput::Empty || stored.output_id().is_some() =>
            {
                self.operator
                    .store
                    .read_output(stored.output_id(), &v1::ReadFile { container_id, ..request })
                    .await
            }
            _ => Err(status),
        }
    }

    /// For a directory.
    pub async fn list(&self) -> Result<v1::FileChunk, Status> {
        self.ask(v1::ReadFile { list: true, ..self.wanted.clone() }).await
    }

    /// What the store has of this start and has not expired, with the ID of its container.
    async fn stored(&self) -> Result<Option<(String, Stored)>, Status> {
        let ((framework, handle), task_id) = (self.start, self.wanted.task_id.clone());
        let found = self.operator.driver.peek_jobs(move |_, jobs| {
            let attempt =
                jobs.engine.of_framework(framework)?.attempts.by_handle(&task_id, handle)?;
            let is_kept = !jobs.engine.has_expired_output(attempt);
            is_kept.then(|| (attempt.container_id.clone(), attempt.stored.clone()))
        });
        Ok(found.await?)
    }

    pub async fn stored_results(&self) -> Result<Vec<Archive>, Status> {
        let (framework, handle) = self.start;
        let task_id = self.wanted.task_id.clone();
        let found = self.operator.driver.peek_jobs(move |_, jobs| {
            let result =
                jobs.engine.of_framework(framework)?.results.find(&task_id, Some(handle))?;
            Some(result.archives().filter(|archive| archive.missing.is_none()).cloned().collect())
        });
        Ok(found.await?.unwrap_or_default())
    }

    /// The archive of the output that this file is named after.
    pub async fn stored_result(&self) -> Result<ChunkStream, Status> {
        let archives = self.stored_results().await?;
        let id = archives
            .iter()
            .find(|it| it.path == self.wanted.file)
            .and_then(|it| it.id.parse().ok());
        self.operator
            .store
            .send(&id.ok_or_else(|| Status::not_found("the store has no such result"))?, false)
            .await
    }

    async fn ask(&self, request: v1::ReadFile) -> Result<v1::FileChunk, Status> {
        Ok(self.operator.directory.read(self.agent, request).await?)
    }
}

impl OperatorService {
    pub(super) async fn task_starts(
        &self,
        rights: &Rights,
        request: v1::ListTaskStartsRequest,
    ) -> Result<v1::ListTaskStartsResponse, Status> {
        let text = request.framework_id;
        let id = text.parse().map_err(|problem| wrong("framework_id", problem))?;
        let view = self.driver.view().await?;
        let found =
            spawn_blocking(move || starts(&view, id)).await.map_err(|_| CallError::Stopped)?;
        let (owner, starts) =
            found.ok_or_else(|| Status::not_found(format!("there is no framework {id}")))?;
        if !rights.are_all() {
            let name = starts.starts.first().map_or(&text, |start| &start.task_id);
            rights.own(Thing::Output(name), &owner).await?;
        }
        Ok(starts)
    }

    /// Finds the start that a request names, if the caller may read its files.
    pub async fn open_file(
        &self,
        rights: &Rights,
        request: v1::ReadLogRequest,
    ) -> Result<TaskFile, Status> {
        let latest = self.find(request.task_id.clone(), request.framework_id.clone()).await?;
        let (found, container_id) = match request.start_id.as_str() {
            "" => (latest, String::new()),
            id => self.find_start(&request.task_id, id, latest.framework).await?,
        };
        self.check_owner(rights, Thing::Output(&request.task_id), &found).await?;
        let start = (found.framework, found.handle);
        let wanted = read_file(request, found.framework, container_id);
        Ok(TaskFile { operator: self.clone(), start, agent: found.agent, wanted })
    }

    /// Leaves out what is on no job's record, or cannot be read now.
    pub(super) async fn log_chunks(
        &self,
        rights: &Rights,
        reads: Vec<v1::ReadLogRequest>,
    ) -> Result<v1::ReadLogsResponse, Status> {
        at_most("reads", reads.len(), MAX_LOG_READS)?;
        let found = self.driver.query_jobs(move |_, jobs, _| {
            let find = |(position, read): (u32, v1::ReadLogRequest)| {
                let (framework, handle) = (read.framework_id.parse(), read.start_id.parse());
                let found =
                    find_attempt(&jobs.engine, framework.ok()?, &read.task_id, Some(handle.ok()?))?;
                Some((position, read, found))
            };
            (0..).zip(reads).filter_map(find).collect::<Vec<_>>()
        });
        let (mut open, mut checked) = (JoinSet::new(), None);
        for (position, read, (found, container_id)) in found.await? {
            if checked.replace(found.framework) != Some(found.framework) {
                self.check_owner(rights, Thing::Output(&read.task_id), &found).await?;
            }
            let wanted = read_file(read, found.framework, container_id);
            let (offset, max_bytes) = (wanted.offset, wanted.max_bytes.min(MAX_LOG_READ_BYTES));
            let start = (found.framework, found.handle);
            let file = TaskFile { operator: self.clone(), start, agent: found.agent, wanted };
            open.spawn(async move { Some((position, file.read(offset, max_bytes).await.ok()?)) });
        }
        let chunks = open.join_all().await.into_iter().flatten();
        let chunks = chunks.map(|(position, chunk)| (position, chunk_out(chunk))).collect();
        Ok(v1::ReadLogsResponse { chunks })
    }

    pub(crate) async fn log_chunk(
        &self,
        rights: &Rights,
        request: v1::ReadLogRequest,
    ) -> Result<v1::ReadLogResponse, Status> {
        let wait = if request.no_wait { Duration::ZERO } else { LOG_WAIT };
        let (offset, file) = (request.offset, self.open_file(rights, request).await?);
        let until = Instant::now() + wait;
        loop {
            let chunk = file.read(offset, file.wanted.max_bytes).await?;
            if chunk.data.is_empty() && !chunk.ended && Instant::now() + LOG_POLL < until {
                sleep(LOG_POLL).await;
                continue;
            }
            return Ok(chunk_out(chunk));
        }
    }

    /// One start of a task, and the ID of its container.
    async fn find_start(
        &self,
        task: &str,
        id: &str,
        framework: FrameworkId,
    ) -> Result<(Found, String), Status> {
        let handle = id.parse().map_err(|problem| wrong("start_id", problem))?;
        let name = task.to_owned();
        let found = self.driver.query_all(move |state, history, jobs| {
            find_attempt(&jobs.engine, framework, &name, Some(handle))
                .or_else(|| find_start(state, history, &name, handle))
                // The task that a batch runs.
                .or_else(|| {
                    let found = find_in_job(state, &jobs.engine, &name, &framework.to_string())?;
                    (found.handle == handle).then(|| (found, String::new()))
                })
        });
        let found = found.await?.filter(|(found, _)| found.framework == framework);
        found.ok_or_else(|| Status::not_found(format!("task {task:?} has no start {id}")))
    }
}

fn read_file(
    request: v1::ReadLogRequest,
    framework: FrameworkId,
    container_id: String,
) -> v1::ReadFile {
    let max_bytes = match request.max_bytes {
        0 => DEFAULT_LOG_BYTES,
        bytes => bytes.min(MAX_LOG_BYTES),
    };
    v1::ReadFile {
        framework_id: framework.to_string(),
        task_id: request.task_id,
        file: request.file,
        offset: request.offset,
        max_bytes,
        container_id,
        timestamps: request.timestamps,
        ..v1::ReadFile::default()
    }
}

fn chunk_out(chunk: v1::FileChunk) -> v1::ReadLogResponse {
    let v1::FileChunk { data, next_offset, ended, skipped_bytes, unwritten_bytes, .. } = chunk;
    v1::ReadLogResponse { data, next_offset, ended, skipped_bytes, unwritten_bytes }
}

fn find_start(
    state: &State,
    history: &History,
    name: &str,
    handle: TaskHandle,
) -> Option<(Found, String)> {
    if let Some(task) = state.tasks.by_handle.get(&handle).filter(|task| &*task.name == name) {
        let history = history.task_histories().get(&handle);
        let id = history.and_then(|history| history.statuses.iter().rev().find_map(container_id));
        return Some((Found::of(task), id.unwrap_or_default()));
    }
    let ended = history.outcomes().newest(name, |ended| ended.task.handle == handle)?;
    let found = Found { ended: true, outcome: Some(Arc::clone(&ended)), ..Found::of(&ended.task) };
    Some((found, container_id(&ended.status)?))
}

fn container_id(status: &TaskStatus) -> Option<String> {
    Some(container_status(status.container.as_deref())?.container_id)
}

/// The framework's owner and starts. `None`: nothing is known of it.
fn starts(view: &View, id: FrameworkId) -> Option<(Owned, v1::ListTaskStartsResponse)> {
    let (state, ends) = (&view.state, view.history.outcomes().of_framework(id));
    let owner = owners::of_framework(state, id).or_else(|| Some(Owned::of_ended(ends.last()?)))?;
    let mut by_task: BTreeMap<&str, BTreeMap<TaskHandle, v1::TaskStart>> = BTreeMap::new();
    let active = state.tasks.by_handle.in_order().filter(|task| task.framework == id);
    for task in active.filter(|task| task.state != TaskState::Staging) {
        let start = v1::TaskStart {
            task_id: task.name.to_string(),
            start_id: task.handle.to_string(),
            has_output: true,
            end: None,
        };
        by_task.entry(&task.name).or_default().insert(task.handle, start);
    }
    for ended in &ends {
        by_task.entry(&ended.task.name).or_default().insert(ended.task.handle, ended_start(ended));
    }
    let latest = by_task.into_values().flat_map(|starts| {
        let older = starts.len().saturating_sub(MAX_STARTS);
        starts.into_iter().skip(older)
    });
    let starts = latest.collect::<BTreeMap<_, _>>().into_values().collect();
    let has_ended = !state.frameworks.contains_key(&id);
    Some((owner, v1::ListTaskStartsResponse { starts, has_ended }))
}

fn ended_start(ended: &EndedTask) -> v1::TaskStart {
    let status = TaskStatus { uuid: None, payload: Vec::new(), ..TaskStatus::clone(&ended.status) };
    v1::TaskStart {
        task_id: ended.task.name.to_string(),
        start_id: ended.task.handle.to_string(),
        has_output: container_id(&status).is_some(),
        end: Some(status_out(status)),
    }
}
