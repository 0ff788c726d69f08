//! What a user has asked for. It is stored once, and only a user's change or a rollback replaces it.

use crate::sparse::is_default;
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_types::{indices::Indices, resources::Amounts};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::{ops::Range, sync::Arc};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    #[default]
    Task,
    Service,
    Array,
    Cron,
    Gang,
    Compose,
}

/// An encoded message, which the engine stores unread.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload(pub Arc<[u8]>);

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        BASE64.encode(&self.0).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64.decode(String::deserialize(deserializer)?);
        Ok(Self(bytes.map_err(D::Error::custom)?.into()))
    }
}

/// A job's tasks are addressed by their position: those of each [`TaskSpec`] follow those of the one before.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobSpec {
    /// Roles, constraints and the rest of its framework's description.
    pub framework: Payload,
    pub tasks: Vec<TaskSpec>,
    pub gang: Option<GangSpec>,
    /// The names of the cells in each task's row. Empty: its tasks have lines, or nothing.
    pub columns: Vec<String>,
    pub on_one_node: bool,
    /// With `on_one_node`: it has data there, and waits until that node is back.
    pub stays: bool,
    /// The job is cancelled when no client has been attached for this long.
    pub lease_ms: Option<u64>,
    /// The user of the allocator's machine whose rights its tasks need, unless that is an operator.
    pub submitter: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointSpec {
    /// Relative to the sandbox.
    pub directory: String,
    pub interval_ms: u64,
}

/// One task, or one for each index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskSpec {
    /// The task's ID, or what comes before the index in the ID of each.
    pub name: String,
    /// Command, files and container.
    pub template: Payload,
    /// Equal for templates that differ only in how their image is pulled, and in its ID.
    pub fingerprint: String,
    /// The URIs of the template's files in the allocator's store.
    pub inputs: Vec<String>,
    /// As `ImageKey::hash`, if it runs in an image without Docker.
    #[serde(skip_serializing_if = "is_default")]
    pub image_hash: Option<u64>,
    pub indices: Option<Indices>,
    pub request: Amounts,
    pub ports: u32,
    /// Empty: the framework's only one.
    pub role: String,
    pub limit_cpus: Option<f64>,
    pub limit_memory_mib: Option<f64>,
    pub cpus_follow_use: bool,
    pub memory_follows_use: bool,
    /// The memory of its request is a default, which does not limit it on lent resources.
    #[serde(skip_serializing_if = "is_default")]
    pub has_default_memory: bool,
    /// What it leaves idle on lent resources is not lent again.
    #[serde(skip_serializing_if = "is_default")]
    pub holds_request: bool,
    /// The tasks of its array are the workers of a [pool](crate::job::pool).
    #[serde(skip_serializing_if = "is_default")]
    pub is_pool: bool,
    /// It starts again after every exit, until somebody kills it.
    pub always: bool,
    pub retries: u32,
    /// A preemption, and a lost or drained node, count as failures.
    pub no_requeue: bool,
    /// If this signal kills it, it starts again as after a preemption.
    pub requeue_signal: Option<i32>,
    /// If this signal kills it, it has exceeded a time limit that it enforces itself.
    #[serde(skip_serializing_if = "is_default")]
    pub time_limit_signal: Option<i32>,
    /// If this signal ends its main process, that could not start the program that it wraps.
    #[serde(skip_serializing_if = "is_default")]
    pub start_failure_signal: Option<i32>,
    #[serde(skip_serializing_if = "is_default")]
    pub checkpoint: Option<CheckpointSpec>,
    pub max_running: Option<usize>,
    pub max_failures: Option<usize>,
    pub with_job_variables: bool,
    /// As in crontab(5). Empty: it starts at once.
    pub schedule: String,
    pub time_zone: String,
    /// The nodes that will do. Empty: all.
    pub hostnames: Vec<String>,
    /// Tasks with the same name here run where the first of them started.
    pub data: String,
    pub after: Vec<After>,
    pub service: ServiceSpec,
    /// What to go back to if this specification does not become healthy.
    pub former: Option<Box<Former>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceSpec {
    /// The instances of a service are replaced one after the other.
    pub name: String,
    pub apart: Apart,
    pub has_check: bool,
    /// A new instance may start while the old one runs.
    pub may_overlap: bool,
    /// `None`: a change is never rolled back.
    pub healthy_within_ms: Option<u64>,
    /// It is a container that takes over the anonymous volumes of its predecessor.
    pub keeps_volumes: bool,
    pub has_anonymous_volumes: bool,
    /// Its named volumes whose data is on its node.
    pub volumes: Vec<String>,
    /// Empty: any image of its name.
    pub image_id: String,
    #[serde(skip_serializing_if = "is_default")]
    pub deploy: DeployPolicy,
}

/// The message of this name describes the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeployPolicy {
    pub restart_delay_ms: Option<u64>,
    pub restart_window_ms: Option<u64>,
    pub update_parallelism: Option<u32>,
    pub update_delay_ms: Option<u64>,
    pub max_per_node: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Former {
    pub spec: TaskSpec,
    /// The image that ran.
    pub image_id: String,
    /// No launch runs by it any more.
    pub is_replaced: bool,
}

/// Whether the instances of a service avoid one another's nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Apart {
    #[default]
    No,
    Preferred,
    Required,
}

/// Another task of the job, which each start waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct After {
    pub task_id: String,
    pub milestone: Milestone,
    /// The wait is also over when that task has failed or is unhealthy.
    pub is_optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Milestone {
    Started,
    Healthy,
    Succeeded,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GangSpec {
    /// `None`: it needs all its ranks.
    pub min_size: Option<usize>,
    pub per_node: Option<usize>,
    /// An attribute that has the same value on all its nodes.
    pub within: Option<String>,
    /// For each rank, besides those of its [`TaskSpec`].
    pub ports: u32,
    pub max_restarts: u32,
    pub with_hostfile: bool,
    pub with_pmi: bool,
    /// Set: the job is an array, and each of its indices is a gang of so many tasks.
    #[serde(skip_serializing_if = "is_default")]
    pub ranks_per_index: Option<usize>,
    /// What each rank requests. Empty: all request what their [`TaskSpec`] says.
    #[serde(skip_serializing_if = "is_default")]
    pub rank_requests: Vec<Amounts>,
}

impl TaskSpec {
    #[must_use]
    pub fn count(&self) -> usize {
        self.indices.as_ref().map_or(1, Indices::count)
    }

    fn offset(&self, task_id: &str) -> Option<usize> {
        let rest = task_id.strip_prefix(&self.name)?;
        let Some(indices) = &self.indices else { return rest.is_empty().then_some(0) };
        let text = rest.strip_prefix('-')?;
        indices.position(text.parse().ok().filter(|index: &u32| index.to_string() == text)?)
    }

    #[must_use]
    pub const fn is_scheduled(&self) -> bool {
        !self.schedule.is_empty()
    }
}

impl JobSpec {
    #[must_use]
    pub fn count(&self) -> usize {
        self.tasks.iter().map(TaskSpec::count).sum::<usize>() * self.tasks_per_index()
    }

    #[must_use]
    pub fn is_gang_array(&self) -> bool {
        self.gang.as_ref().is_some_and(|gang| gang.ranks_per_index.is_some())
    }

    fn tasks_per_index(&self) -> usize {
        self.gang.as_ref().and_then(|gang| gang.ranks_per_index).unwrap_or(1)
    }

    /// The positions of a task and of those that start together with it.
    #[must_use]
    pub fn gang_of(&self, position: usize) -> Range<usize> {
        let size = match &self.gang {
            Some(gang) => gang.ranks_per_index.unwrap_or_else(|| self.count()),
            None => 1,
        };
        let first = position - position % size;
        first..first + size
    }

    /// A task's number in its gang. 0: it is in none.
    #[must_use]
    pub fn rank(&self, position: usize) -> usize {
        position - self.gang_of(position).start
    }

    /// The specification of a job that is one array, of independent tasks or of gangs.
    #[must_use]
    pub fn any_array(&self) -> Option<&TaskSpec> {
        if self.is_gang_array() { self.tasks.first() } else { self.array() }
    }

    /// The specification of a job that is one array of independent tasks.
    #[must_use]
    pub fn array(&self) -> Option<&TaskSpec> {
        match &self.tasks[..] {
            [one] if one.indices.is_some() && self.gang.is_none() && !self.on_one_node => Some(one),
            _ => None,
        }
    }

    /// Whether its tasks start elsewhere before they are killed on a drained node.
    #[must_use]
    pub fn hands_over(&self) -> bool {
        self.gang.is_none() && self.array().is_none() && self.tasks.iter().any(|one| one.always)
    }

    /// Whether the task starts again when its node is given up, and must not run beside that start. A service serves on,
    /// and a task with a requeue signal stops its earlier start itself.
    #[must_use]
    pub fn needs_lease(&self, position: usize) -> bool {
        let task = self.task(position);
        let has_retries =
            task.retries > 0 || self.gang.as_ref().is_some_and(|it| it.max_restarts > 0);
        let is_service = task.always || !task.service.name.is_empty();
        (!task.no_requeue || has_retries) && !is_service && task.requeue_signal.is_none()
    }

    pub(crate) fn has_checkpoints(&self) -> bool {
        self.tasks.iter().any(|one| one.checkpoint.is_some())
    }

    fn locate(&self, position: usize) -> (&TaskSpec, usize) {
        let mut offset = position / self.tasks_per_index();
        for one in &self.tasks {
            match offset.checked_sub(one.count()) {
                Some(rest) => offset = rest,
                None => return (one, offset),
            }
        }
        unreachable!("the job has no task at position {position}")
    }

    #[must_use]
    pub fn task(&self, position: usize) -> &TaskSpec {
        self.locate(position).0
    }

    #[must_use]
    pub fn index(&self, position: usize) -> Option<u32> {
        let (one, offset) = self.locate(position);
        one.indices.as_ref()?.get(offset)
    }

    #[must_use]
    pub fn task_id(&self, position: usize) -> String {
        let name = &self.task(position).name;
        match (self.index(position), position % self.tasks_per_index()) {
            (None, _) => name.clone(),
            (Some(index), 0) => format!("{name}-{index}"),
            (Some(index), rank) => format!("{name}-{index}.{rank}"),
        }
    }

    #[must_use]
    pub fn position(&self, task_id: &str) -> Option<usize> {
        let find = |id| self.groups().find_map(|(first, one)| Some(first + one.offset(id)?));
        if !self.is_gang_array() {
            return find(task_id);
        }
        let with_rank =
            task_id.rsplit_once('.').and_then(|(id, rank)| Some((id, rank.parse().ok()?)));
        let (first_id, rank) = with_rank.unwrap_or((task_id, 0));
        let position = (find(first_id)? * self.tasks_per_index()).checked_add(rank)?;
        (rank < self.tasks_per_index() && self.task_id(position) == task_id).then_some(position)
    }

    /// The position of the task of an array that has this index, or of the first rank of that gang.
    #[must_use]
    pub fn position_of(&self, index: u32) -> Option<usize> {
        Some(self.any_array()?.indices.as_ref()?.position(index)? * self.tasks_per_index())
    }

    /// Each [`TaskSpec`], with the position of its first task.
    pub fn groups(&self) -> impl Iterator<Item = (usize, &TaskSpec)> {
        self.tasks
            .iter()
            .scan(0, |next, one| Some((std::mem::replace(next, *next + one.count()), one)))
    }

    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.tasks.iter().flat_map(|one| &one.inputs)
    }

    /// About how much memory it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let of_task = |one: &TaskSpec| size_of::<TaskSpec>() + one.template.0.len();
        self.framework.0.len() + self.tasks.iter().map(of_task).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rank_of_an_array_of_gangs_has_one_id() {
        let (indices, _) = Indices::parse("3,7").unwrap();
        let task = TaskSpec { name: "a.1".into(), indices: Some(indices), ..TaskSpec::default() };
        let gang = GangSpec { ranks_per_index: Some(2), ..GangSpec::default() };
        let spec = JobSpec { tasks: vec![task], gang: Some(gang), ..JobSpec::default() };
        let ids: Vec<_> = (0..spec.count()).map(|position| spec.task_id(position)).collect();
        assert_eq!(ids, ["a.1-3", "a.1-3.1", "a.1-7", "a.1-7.1"]);
        assert!(ids.iter().enumerate().all(|(position, id)| spec.position(id) == Some(position)));
        assert_eq!(
            ["a.1-3.0", "a.1-3.2", "a.1-3.01", "a.1-4.1"].map(|id| spec.position(id)),
            [None; 4]
        );
        assert_eq!((spec.position_of(7), spec.gang_of(3), spec.rank(3)), (Some(2), 2..4, 1));
    }
}
