//! One job: its specification, its stored progress, and what only the present leader knows of it.

mod answers;
mod backlog;
mod dependency;
mod files;
mod launch;
mod outputs;
pub mod pool;
mod record;
mod result;
mod times;

pub use answers::{Counts, JobState, TaskView};
pub use backlog::Backlog;
pub use dependency::{Dependency, Input};
pub use launch::Launch;
pub(crate) use launch::{Handover, Kill};
pub use outputs::OutputPath;
pub use record::{Header, PoolClosure, Status, Summary};
pub use result::JobResult;

pub use times::Statistics;

use crate::{
    attempt::Attempts,
    bad_nodes::NodeRecords,
    context::{Event, FileProblem, Peers},
    results::Results,
    rollout::Rollout,
    sizing::siblings::Siblings,
    spec::{After, JobSpec, Milestone, TaskSpec},
    task::{Outcome, Phase, Stage, Task, Tasks},
};
use headroom_allocator_core::{command::Want, effect::OfferMade};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::ImageKey,
    resources::Amounts,
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::Arc,
    time::Duration,
};

#[derive(Debug, Default)]
pub struct Job {
    header: Header,
    /// It has no tasks if the registry has lost it, or if it was deleted after the job had finished.
    spec: Arc<JobSpec>,
    /// Empty, or a line for each task. The cells of a row are separated by NUL.
    rows: Arc<[String]>,
    pub(crate) rows_bytes: usize,
    pub tasks: Tasks,
    pub attempts: Attempts,
    pub results: Results,
    /// Those that have not exited.
    pub launches: BTreeMap<TaskHandle, Launch>,
    /// While the core has it.
    pub framework: Option<FrameworkId>,
    pub(crate) unsaved: Unsaved,
    pub(crate) events: Vec<Event>,
    /// The tasks that may have a checkpoint to upload, until the engine takes them.
    pub(crate) due_checkpoints: Vec<usize>,
    pub(crate) controller: Box<ControllerState>,
}

/// The parts that have changed since they were saved, and how many records the longer ones have.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    pub(crate) header: bool,
    pub(crate) spec: bool,
    pub(crate) spec_parts: usize,
    /// The lines whose records are to be replaced.
    pub(crate) former_rows: Option<Arc<[String]>>,
}

/// The next leader does without all this.
#[derive(Debug, Default)]
pub(crate) struct ControllerState {
    pub(crate) wake_at: Option<Time>,
    pub(crate) next_poll: Time,
    pub(crate) offers: Vec<Arc<OfferMade>>,
    pub(crate) acknowledgements: Vec<(String, [u8; 16])>,
    /// The last request to the core, and whether offers are suppressed.
    pub(crate) asked: Option<(Vec<Want>, bool)>,
    pub(crate) waits: BTreeMap<usize, Wait>,
    /// By position: whether a task waits for the one with its index in another array. Empty: none does.
    pub(crate) held: Vec<bool>,
    /// Whether each task that has not started waits for one that has failed.
    pub(crate) is_stuck: bool,
    pub(crate) next_dependency_check: Time,
    /// The positions of the tasks whose last checkpoint was not stored.
    pub(crate) failing_checkpoints: BTreeSet<usize>,
    pub(crate) next_file_event: BTreeMap<FileProblem, Time>,
    pub(crate) next_results_check: Time,
    pub(crate) permit: Permit,
    /// When its lease expires. `None`: it has none, or a client is attached.
    pub(crate) lease_expires: Option<Time>,
    pub(crate) nodes: NodeRecords,
    /// The last run time of its tasks on an agent's guaranteed or lent resources, if they are short there.
    pub(crate) run_ms: BTreeMap<(AgentId, bool), u64>,
    pub(crate) last_batch: u32,
    pub(crate) siblings: Siblings,
    pub(crate) pool: pool::Pool,
    pub(crate) rollout: Rollout,
    /// How a task has failed by its new specification.
    pub(crate) trial_failure: Option<String>,
    pub(crate) peers: (Peers, Time),
    pub(crate) reported_failing: Option<Time>,
    /// Its tasks have failed soon after their starts, so it preempts nobody for this long, until `preempts_from`.
    pub(crate) preemption_backoff: Duration,
    pub(crate) preempts_from: Time,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wait {
    pub(crate) backoff: Duration,
    pub(crate) not_before: Time,
    pub(crate) not_before_ms: Option<u64>,
    pub(crate) due_since: Option<Time>,
}

/// Whether the job's owner still has the rights that its tasks need.
#[derive(Clone, Debug, Default)]
pub(crate) struct Permit {
    pub(crate) valid_until: Time,
    /// The token of the check that is under way.
    pub(crate) asked: Option<u64>,
    pub(crate) denial: Option<String>,
    pub(crate) confines: bool,
}

impl Job {
    /// One that has nothing stored yet.
    #[must_use]
    pub fn new(header: Header, spec: JobSpec) -> Self {
        let unsaved = Unsaved { header: true, spec: true, ..Unsaved::default() };
        let is_pool = spec.array().is_some_and(|array| array.is_pool);
        Self {
            header: Header { is_gang_array: spec.is_gang_array(), is_pool, ..header },
            tasks: Tasks::new(spec.count()),
            spec: Arc::new(spec),
            unsaved,
            ..Self::default()
        }
    }

    #[must_use]
    pub const fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) const fn header_mut(&mut self) -> &mut Header {
        self.unsaved.header = true;
        &mut self.header
    }

    #[must_use]
    pub const fn summary(&self) -> &Summary {
        &self.header.summary
    }

    #[must_use]
    pub const fn number(&self) -> u64 {
        self.header.number
    }

    #[must_use]
    pub const fn spec(&self) -> &Arc<JobSpec> {
        &self.spec
    }

    /// Whether the engine launches its tasks, or has done so and could again.
    #[must_use]
    pub fn has_spec(&self) -> bool {
        !self.spec.tasks.is_empty()
    }

    /// For a specification with the same tasks.
    pub(crate) fn set_spec(&mut self, spec: JobSpec) {
        if spec.is_gang_array() {
            self.header_mut().is_gang_array = true;
        }
        self.spec = Arc::new(spec);
        self.unsaved.spec = true;
    }

    /// For one with other tasks.
    pub(crate) fn replace_tasks(&mut self, spec: JobSpec, mut tasks: Tasks) {
        tasks.unsaved = (0..tasks.segments().max(self.tasks.segments())).collect();
        tasks.unsaved.append(&mut self.tasks.unsaved);
        self.tasks = tasks;
        self.set_spec(spec);
    }

    pub(crate) fn drop_spec(&mut self) {
        self.replace_tasks(JobSpec::default(), Tasks::default());
        self.set_rows(Arc::default());
    }

    #[must_use]
    pub const fn rows(&self) -> &Arc<[String]> {
        &self.rows
    }

    pub(crate) fn set_rows(&mut self, rows: Arc<[String]>) {
        self.rows_bytes = rows.iter().map(String::len).sum();
        let former = std::mem::replace(&mut self.rows, rows);
        self.unsaved.former_rows.get_or_insert(former);
    }

    /// About how much memory its specification and rows take.
    pub(crate) fn spec_bytes(&self) -> usize {
        self.spec.bytes() + self.rows_bytes
    }

    #[must_use]
    pub const fn is_finished(&self) -> bool {
        matches!(self.header.status, Status::Finished(_))
    }

    /// Whether each of its tasks has a result.
    pub(crate) const fn is_done(&self) -> bool {
        self.tasks.count_waiting() + self.tasks.count_active() == 0
    }

    /// Whether it is neither finished nor cancelled. Only then it holds its name.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        matches!(self.header.status, Status::Live)
    }

    #[must_use]
    pub fn restarts_for_ever(&self) -> bool {
        let lasts = |(first, one): (usize, &TaskSpec)| {
            (one.always || one.is_scheduled()) && self.tasks.get(first).outcome().is_none()
        };
        self.is_live() && self.spec.groups().any(lasts)
    }

    /// The URIs of the files that it may still need.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.spec.inputs()
    }

    /// Whether its owner lacks a right that its tasks need.
    #[must_use]
    pub const fn is_denied(&self) -> bool {
        self.controller.permit.denial.is_some()
    }

    /// What decides whether the token of a job opens this one.
    #[must_use]
    pub fn lineage(&self) -> headroom_authorization::Lineage {
        headroom_authorization::Lineage {
            job: Some(self.number()),
            framework: self.framework,
            parent_job: self.summary().parent_job,
        }
    }

    /// Whether its tasks must be confined now, whatever their templates say.
    #[must_use]
    pub fn confines(&self) -> bool {
        self.controller.permit.confines
    }

    /// The launch that runs a task, or will.
    pub(crate) fn launch_of(&self, position: usize) -> Option<(TaskHandle, &Launch)> {
        let Phase::Launched { handle, .. } = self.tasks.get(position).phase else { return None };
        Some((handle, self.launches.get(&handle)?))
    }

    pub(crate) fn stage(&self, now: Time, position: usize) -> Stage {
        let task = self.tasks.get(position);
        match (&task.phase, self.launch_of(position)) {
            (Phase::Finished(outcome), _) => Stage::Finished(*outcome),
            (Phase::Waiting, _) if self.is_blocked(now, position) => Stage::Blocked,
            (Phase::Waiting, _) => Stage::Due,
            (_, None) => Stage::Unknown,
            (_, Some((_, launch))) if launch.is_killed() => Stage::Stopping,
            (_, Some((_, launch))) if !launch.runs => Stage::Starting,
            // An earlier specification may have had no check.
            (_, Some((_, launch))) => match launch
                .is_healthy(self.spec.task(position).service.has_check && !task.is_outdated())
            {
                true => Stage::Healthy,
                false => Stage::Unhealthy,
            },
        }
    }

    fn is_blocked(&self, now: Time, position: usize) -> bool {
        self.is_in_backoff(now, position)
            || self.is_held(position)
            || self.tasks.get(position).checkpoints.as_ref().is_some_and(|it| it.is_pending())
            || self.awaits_schedule(position)
            || self.unmet(now, position).next().is_some()
    }

    pub(crate) fn waits_by_task(&self, dependency: &Dependency) -> bool {
        dependency.same_index && self.spec.any_array().is_some()
    }

    /// Whether a task waits for the one with its index in another array.
    pub(crate) fn is_held(&self, position: usize) -> bool {
        self.controller.held.get(position) == Some(&true)
    }

    pub(crate) fn is_in_backoff(&self, now: Time, position: usize) -> bool {
        self.controller.waits.get(&position).is_some_and(|wait| wait.not_before > now)
    }

    pub(crate) fn awaits_schedule(&self, position: usize) -> bool {
        self.spec.task(position).is_scheduled()
            && !self.tasks.get(position).cron.is_some_and(|cron| cron.is_in_run)
    }

    /// The tasks that a start of this one has to wait for.
    pub(crate) fn unmet(&self, now: Time, position: usize) -> impl Iterator<Item = &After> {
        self.spec.task(position).after.iter().filter(move |after| {
            self.spec.position(&after.task_id).is_some_and(|other| !self.meets(now, other, after))
        })
    }

    fn meets(&self, now: Time, other: usize, after: &After) -> bool {
        let task = self.tasks.get(other);
        let launch = self.launch_of(other).map(|(_, launch)| launch);
        let is_in_vain = task.outcome().is_some()
            || task.failures.is_some()
            || launch.is_some_and(|launch| launch.is_unhealthy == Some(true));
        after.is_optional && is_in_vain
            || match (after.milestone, task.outcome(), launch) {
                (_, Some(Outcome::Succeeded), _) | (Milestone::Started, Some(_), _) => true,
                (Milestone::Started, _, Some(launch)) => launch.runs && !launch.is_killed(),
                (Milestone::Healthy, _, Some(_)) => self.stage(now, other) == Stage::Healthy,
                _ => false,
            }
    }

    /// How long a task has needed resources.
    pub(crate) fn has_waited(&self, now: Time, position: usize) -> Duration {
        let since = self.controller.waits.get(&position).and_then(|wait| wait.due_since);
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// The image that a task runs in, unless Docker runs that.
    pub(crate) fn image(&self, position: usize) -> Option<ImageKey> {
        let hash = self.spec.task(position).image_hash?;
        Some(ImageKey { hash, principal: self.summary().principal.clone() })
    }

    /// What a task requests by now.
    #[must_use]
    pub fn request(&self, position: usize) -> Amounts {
        let (spec, task) = (self.spec.task(position), self.tasks.get(position));
        let of_rank =
            self.spec.gang.as_ref().and_then(|it| it.rank_requests.get(self.spec.rank(position)));
        let request = of_rank.unwrap_or(&spec.request);
        let milli = |units: f64| (units * 1e3).round() as u64;
        let learned = |size: Option<f64>, follows: bool, limit: Option<f64>| {
            size.filter(|_| follows).map(|size| milli(size.min(limit.unwrap_or(size))))
        };
        let sizes = task.learned.as_deref();
        let cpus = learned(sizes.and_then(|it| it.cpus), spec.cpus_follow_use, spec.limit_cpus);
        let memory = learned(
            sizes.and_then(|it| it.memory_mib),
            spec.memory_follows_use,
            spec.limit_memory_mib,
        );
        let memory = memory.unwrap_or(request.memory_milli_mib());
        Amounts::of(
            cpus.unwrap_or(request.cpus_milli()),
            memory.max(task.grown_memory_mib.map_or(0, milli)),
        )
        .with_disk(request.disk_milli_mib())
        .with_gpus(request.gpus_milli())
    }

    #[must_use]
    pub fn has_anonymous_volumes(&self, position: usize) -> bool {
        self.spec.task(position).service.has_anonymous_volumes
            || self.tasks.get(position).learned.as_ref().is_some_and(|it| it.has_anonymous_volumes)
    }

    /// Whether a job on one node waits for that node when it is lost.
    #[must_use]
    pub fn stays(&self) -> bool {
        self.spec.stays
            || self.spec.on_one_node
                && self.spec.groups().any(|(first, _)| self.has_anonymous_volumes(first))
    }

    /// The name of what a task keeps on its node.
    pub(crate) fn data(&self, position: usize) -> Option<&str> {
        let spec = self.spec.task(position);
        match spec.data.as_str() {
            "" => (!self.spec.on_one_node && self.has_anonymous_volumes(position))
                .then_some(&spec.name),
            data => Some(data),
        }
    }

    /// The only node where a task can run, because its data is there.
    #[must_use]
    pub fn home(&self, position: usize) -> Option<&str> {
        let home = match self.stays() {
            true => &self.header.hostname,
            false => self.header.homes.get(self.data(position)?)?,
        };
        Some(home.as_str()).filter(|home| !home.is_empty())
    }

    /// Fails a task that cannot start.
    pub(crate) fn fail_task(&mut self, position: usize, problem: &dyn Display) {
        if self.header.problem.is_empty() {
            self.header_mut().problem = problem.to_string();
        }
        self.finish_task(position, Outcome::Failed);
    }

    /// Gives a task its result. A task of an array keeps nothing else, but for the checkpoints that a retry goes on from.
    pub(crate) fn finish_task(&mut self, position: usize, outcome: Outcome) {
        let (phase, before) = (Phase::Finished(outcome), self.tasks.get(position));
        let checkpoints =
            if outcome == Outcome::Succeeded { None } else { before.checkpoints.clone() };
        let task = match self.spec.array() {
            Some(_) => Task { checkpoints, ..Task::new(phase) },
            None => Task { phase, stop: None, cron: None, checkpoints, ..before.clone() },
        };
        self.tasks.set(position, task);
        self.controller.failing_checkpoints.remove(&position);
        self.controller.waits.remove(&position);
    }
}
