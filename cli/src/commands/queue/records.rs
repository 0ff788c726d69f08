//! The queue as `--json` prints it. Times are in milliseconds since 1970.

use headroom_proto::v1::{Blocker, Queue, QueueState, QueuedJob, Resources, UserLoad};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct QueueRecord<'a> {
    users: Vec<UserRecord<'a>>,
    jobs: Vec<JobRecord<'a>>,
    total_users: u32,
    total_jobs: u32,
    total_waiting_tasks: u64,
    restricted: bool,
}

#[derive(Serialize)]
struct UserRecord<'a> {
    user: &'a str,
    roles: &'a [String],
    share: f64,
    fair_share: f64,
    running_tasks: u32,
    held: Size,
    lent: Size,
    /// Null: not measured, as in the next one.
    used_cpus: Option<f64>,
    used_memory_mib: Option<f64>,
    waiting_jobs: u32,
    waiting_tasks: u64,
    waiting: Size,
}

#[derive(Serialize)]
pub(super) struct JobRecord<'a> {
    position: Option<u32>,
    number: Option<u64>,
    name: &'a str,
    framework_id: &'a str,
    user: &'a str,
    role: &'a str,
    each: Size,
    lent: bool,
    waiting_tasks: u32,
    gang: bool,
    priority: i32,
    waited_ms: u64,
    state: String,
    reason: Option<&'a str>,
    estimated_start_ms: Option<u64>,
    nodes: &'a [String],
    in_the_way: Vec<BlockerRecord<'a>>,
}

#[derive(Serialize)]
struct BlockerRecord<'a> {
    /// Null: users that the caller may not see.
    user: Option<&'a str>,
    tasks: u32,
    held: Size,
}

#[derive(Default, Serialize)]
struct Size {
    cpus: f64,
    memory_mib: f64,
    gpus: f64,
}

fn size(resources: Option<&Resources>) -> Size {
    let size = |it: &Resources| Size { cpus: it.cpus, memory_mib: it.memory_mib, gpus: it.gpus };
    resources.map(size).unwrap_or_default()
}

pub(super) fn state_word(state: QueueState) -> String {
    state.as_str_name().trim_start_matches("QUEUE_STATE_").to_lowercase()
}

impl<'a> From<&'a Queue> for QueueRecord<'a> {
    fn from(queue: &'a Queue) -> Self {
        Self {
            users: queue.users.iter().map(UserRecord::from).collect(),
            jobs: queue.jobs.iter().map(JobRecord::from).collect(),
            total_users: queue.total_users,
            total_jobs: queue.total_jobs,
            total_waiting_tasks: queue.total_waiting_tasks,
            restricted: queue.is_restricted,
        }
    }
}

impl<'a> From<&'a UserLoad> for UserRecord<'a> {
    fn from(load: &'a UserLoad) -> Self {
        let used = load.used.unwrap_or_default();
        Self {
            user: &load.user,
            roles: &load.roles,
            share: load.share,
            fair_share: load.fair_share,
            running_tasks: load.running_tasks,
            held: size(load.held.as_ref()),
            lent: size(load.lent.as_ref()),
            used_cpus: used.cpus,
            used_memory_mib: used.memory_mib,
            waiting_jobs: load.waiting_jobs,
            waiting_tasks: load.waiting_tasks,
            waiting: size(load.waiting.as_ref()),
        }
    }
}

impl<'a> From<&'a QueuedJob> for JobRecord<'a> {
    fn from(job: &'a QueuedJob) -> Self {
        let blocker = |it: &'a Blocker| BlockerRecord {
            user: (!it.user.is_empty()).then_some(&it.user),
            tasks: it.tasks,
            held: size(it.held.as_ref()),
        };
        Self {
            position: job.position,
            number: job.number,
            name: &job.name,
            framework_id: &job.framework_id,
            user: &job.user,
            role: &job.role,
            each: size(job.task_resources.as_ref()),
            lent: job.revocable,
            waiting_tasks: job.waiting_tasks,
            gang: job.is_gang,
            priority: job.priority,
            waited_ms: job.waited_ms,
            state: state_word(job.state()),
            reason: (!job.reason.is_empty()).then_some(&job.reason),
            estimated_start_ms: job.estimated_start_ms,
            nodes: &job.nodes,
            in_the_way: job.in_the_way.iter().map(blocker).collect(),
        }
    }
}
