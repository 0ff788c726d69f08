//! A batch: short tasks of an array that run one after the other in one container. Each has a sandbox and outputs of
//! its own. The supervisor records them in one file, which the agent reads for the container's updates.

use super::{Command, ContainerSpec, Layout, SupervisorSpec};
use headroom_archive::Selection;
use headroom_proto::v1 as wire;
use headroom_types::resources::MIB;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

const RESULTS_FILE: &str = "batch.results";
const RESULT_BYTES: usize = 32;
/// The waits for a CPU follow all results.
const WAIT_BYTES: usize = 8;
const UNKNOWN: u64 = u64::MAX;

/// What a task of a batch has of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchTask {
    pub task: String,
    /// Empty: the container's command.
    pub argv: Vec<String>,
    /// Added to the container's.
    pub env: BTreeMap<String, String>,
    /// Empty: the container's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_outputs: Vec<Selection>,
}

impl From<wire::BatchTask> for BatchTask {
    fn from(task: wire::BatchTask) -> Self {
        let required_outputs = task.required_outputs.into_iter().map(Into::into).collect();
        Self { task: task.task_id, argv: task.argv, env: task.environment, required_outputs }
    }
}

/// The ID of the container that has written the sandbox with this name.
pub fn container_of(sandbox: &str) -> &str {
    sandbox.split_once('.').map_or(sandbox, |(container, _)| container)
}

/// Whether a sandbox is that of a task that has joined the container of another.
pub fn shares_container(sandbox: &str) -> bool {
    container_of(sandbox) != sandbox
}

impl ContainerSpec {
    /// Whether tasks like this one can share a container. What the agent watches for each task rules that out.
    pub fn can_be_batch(&self) -> bool {
        self.docker.is_none()
            && self.nesting == super::Nesting::default()
            && self.volumes.is_empty()
            && self.monitoring.health.is_none()
            && self.monitoring.check.is_none()
    }

    /// The name of the sandbox and the outputs of its task at `position`.
    fn sandbox_name(&self, position: usize) -> String {
        format!("{}.{position}", self.id)
    }
}

impl SupervisorSpec {
    /// The task at `position` of this container's batch, as if it had been launched alone.
    pub(crate) fn of_batch_task(&self, layout: &Layout, position: usize, one: &BatchTask) -> Self {
        let mut own = self.clone();
        let spec = &mut own.spec;
        (spec.id, spec.task) = (self.spec.sandbox_name(position), one.task.clone());
        if !one.argv.is_empty() {
            spec.command = Command::Argv(one.argv.clone());
        }
        if let Some(job) = &mut spec.job
            && !one.required_outputs.is_empty()
        {
            job.required_outputs.clone_from(&one.required_outputs);
        }
        own.sandbox = layout.sandbox(spec);
        let sandbox = own.sandbox.display().to_string();
        for (name, value) in [
            ("MESOS_EXECUTOR_ID", &one.task),
            ("MESOS_DIRECTORY", &sandbox),
            ("MESOS_SANDBOX", &sandbox),
        ] {
            spec.env.insert(name.to_owned(), value.clone());
        }
        spec.env.extend(one.env.clone());
        own
    }

    /// What runs in the container at `dir` now: for a batch, its current task.
    pub fn current(self, dir: &Path) -> Option<Self> {
        if self.spec.batch.is_empty() {
            return Some(self);
        }
        let position = current_position(dir, self.spec.batch.len())?;
        Some(self.of_batch_task(
            &Layout::of_container(dir)?,
            position,
            self.spec.batch.get(position)?,
        ))
    }
}

/// Where the tasks of a batch have their files.
#[derive(Debug)]
pub struct Sandboxes {
    dir: PathBuf,
    /// By position.
    all: Vec<PathBuf>,
}

impl Sandboxes {
    /// `None`: the container is no batch.
    pub fn of(layout: &Layout, spec: &ContainerSpec) -> Option<Self> {
        let all = spec.batch.iter().enumerate().map(|(position, one)| {
            layout.runs(&spec.agent, &spec.framework, &one.task).join(spec.sandbox_name(position))
        });
        (!spec.batch.is_empty())
            .then(|| Self { dir: layout.container(&spec.id), all: all.collect() })
    }

    /// Also those of tasks that have not started.
    pub fn into_all(self) -> Vec<PathBuf> {
        self.all
    }

    /// That of the task which has started and has not succeeded.
    pub fn current(&self) -> Option<&PathBuf> {
        self.all.get(current_position(&self.dir, self.all.len())?)
    }
}

fn current_position(dir: &Path, tasks: usize) -> Option<usize> {
    read_results(dir, tasks).iter().position(|result| result.finished_ms.is_none())
}

/// A task that has started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskResult {
    pub(crate) started_ms: u64,
    /// Set if it has succeeded. Any other end is that of the container.
    pub(crate) finished_ms: Option<u64>,
    pub(crate) cpu_ns: Option<u64>,
    pub(crate) peak_bytes: Option<u64>,
    pub(crate) cpu_wait_ns: Option<u64>,
}

pub(crate) struct ResultWriter {
    file: File,
    tasks: usize,
}

impl ResultWriter {
    /// Takes the space for all results now, so that none is lost on a full disk.
    pub(crate) fn create(dir: &Path, tasks: usize) -> io::Result<Self> {
        let file = File::create(dir.join(RESULTS_FILE))?;
        file.write_all_at(&vec![0; tasks * (RESULT_BYTES + WAIT_BYTES)], 0)
            .map(|()| Self { file, tasks })
    }

    pub(crate) fn write(&self, position: usize, result: TaskResult) -> io::Result<()> {
        let TaskResult { started_ms, finished_ms, cpu_ns, peak_bytes, cpu_wait_ns } = result;
        let wait_at = (self.tasks * RESULT_BYTES + position * WAIT_BYTES) as u64;
        self.file.write_all_at(&cpu_wait_ns.unwrap_or(UNKNOWN).to_le_bytes(), wait_at)?;
        let words = [Some(started_ms.max(1)), finished_ms, cpu_ns, peak_bytes];
        let bytes = words.map(|word| word.unwrap_or(UNKNOWN).to_le_bytes());
        self.file.write_all_at(bytes.as_flattened(), (position * RESULT_BYTES) as u64)
    }
}

fn read_results(dir: &Path, tasks: usize) -> Vec<TaskResult> {
    let bytes = fs::read(dir.join(RESULTS_FILE)).unwrap_or_default();
    let (results, waits) = bytes.split_at_checked(tasks * RESULT_BYTES).unwrap_or_default();
    let known = |word| Some(u64::from_le_bytes(word)).filter(|word| *word != UNKNOWN);
    let mut waits = waits.as_chunks::<WAIT_BYTES>().0.iter().copied();
    let results = results.as_chunks::<8>().0.as_chunks::<4>().0.iter().map(|words| {
        let [started_ms, finished_ms, cpu_ns, peak_bytes] = words.map(known);
        let (started_ms, cpu_wait_ns) = (started_ms.unwrap_or(0), waits.next().and_then(known));
        TaskResult { started_ms, finished_ms, cpu_ns, peak_bytes, cpu_wait_ns }
    });
    results.take_while(|result| result.started_ms > 0).collect()
}

/// The tasks of the batch at `dir` that have started.
pub fn status(dir: &Path, spec: &ContainerSpec) -> Vec<wire::BatchTaskStatus> {
    let started = spec.batch.iter().zip(read_results(dir, spec.batch.len())).enumerate();
    let status =
        |(position, (one, result)): (usize, (&BatchTask, TaskResult))| wire::BatchTaskStatus {
            task_id: one.task.clone(),
            container_id: spec.sandbox_name(position),
            started_ms: result.started_ms,
            succeeded_ms: result.finished_ms,
            cpu_seconds: result.cpu_ns.map(|ns| ns as f64 / 1e9),
            cpu_wait_seconds: result.cpu_wait_ns.map(|ns| ns as f64 / 1e9),
            peak_memory_mib: result.peak_bytes.map(|bytes| bytes as f64 / MIB),
        };
    started.map(status).collect()
}
