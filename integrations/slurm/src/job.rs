//! Jobs as Slurm's commands show them: one row for each job, or for each task of an array.

use crate::{
    cluster::{Cluster, first_rank, selector},
    error::Error,
    queue::Position,
    spec::{self, JobSpec, Summary},
    syntax::{hostlist, job_id::JobId, time},
};
use headroom_client::exit_code;
use headroom_proto::v1::{
    JobKind, JobRecord, JobState, Reason, TaskAttempt, TaskRecord, TaskState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// How long `squeue` and `scontrol` list a finished job: Slurm's `MinJobAge`.
pub(crate) const LISTED_S: u64 = 300;
/// What Slurm reports in place of a signal.
const NO_OUTPUT_FILE: i32 = 53;
const OUT_OF_MEMORY: i32 = 125;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Pending,
    Running,
    Completing,
    Completed,
    Cancelled,
    Failed,
    Timeout,
    NodeFail,
    OutOfMemory,
    /// An earlier start, in `sacct --duplicates`.
    Requeued,
}

/// Long and short names, in the order of [`State`], and then those that Headroom never shows.
const STATES: [(&str, &str); 24] = [
    ("PENDING", "PD"),
    ("RUNNING", "R"),
    ("COMPLETING", "CG"),
    ("COMPLETED", "CD"),
    ("CANCELLED", "CA"),
    ("FAILED", "F"),
    ("TIMEOUT", "TO"),
    ("NODE_FAIL", "NF"),
    ("OUT_OF_MEMORY", "OOM"),
    ("REQUEUED", "RQ"),
    ("BOOT_FAIL", "BF"),
    ("CONFIGURING", "CF"),
    ("DEADLINE", "DL"),
    ("PREEMPTED", "PR"),
    ("REQUEUE_FED", "RF"),
    ("REQUEUE_HOLD", "RH"),
    ("RESIZING", "RS"),
    ("RESV_DEL_HOLD", "RD"),
    ("REVOKED", "RV"),
    ("SIGNALING", "SI"),
    ("SPECIAL_EXIT", "SE"),
    ("STAGE_OUT", "SO"),
    ("STOPPED", "ST"),
    ("SUSPENDED", "S"),
];

impl State {
    pub(crate) const fn long(self) -> &'static str {
        STATES[self as usize].0
    }

    pub(crate) const fn short(self) -> &'static str {
        STATES[self as usize].1
    }

    pub(crate) fn is_final(self) -> bool {
        self >= Self::Completed
    }

    /// The long names of these states.
    pub(crate) fn parse_all(names: &[&str]) -> Result<Vec<&'static str>, Error> {
        if names.iter().any(|name| name.eq_ignore_ascii_case("all")) {
            return Ok(STATES.map(|(long, _)| long).into());
        }
        let long = |name: &&str| {
            let found = STATES
                .iter()
                .find(|(long, short)| [long, short].iter().any(|it| it.eq_ignore_ascii_case(name)));
            found
                .map(|(long, _)| *long)
                .ok_or_else(|| Error::Usage(format!("Invalid job state specified: {name}")))
        };
        names.iter().map(long).collect()
    }
}

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) record: JobRecord,
    pub(crate) summary: Summary,
    /// Empty unless a command has asked for it.
    pub(crate) spec: Option<Box<JobSpec>>,
}

impl Job {
    /// `None`: it is no Slurm job, and was not listed with its request.
    pub(crate) fn of(record: JobRecord) -> Option<Self> {
        let mut summary = Summary::of(&record).or_else(|| Summary::of_other(&record))?;
        // The label has the value of the submission.
        summary.max_running = record.max_running.unwrap_or(summary.max_running);
        Some(Self { record, summary, spec: None })
    }

    pub(crate) fn is_slurm(&self) -> bool {
        self.record.labels.contains_key(spec::LABEL)
    }

    pub(crate) fn is_array(&self) -> bool {
        self.record.kind() == JobKind::Array
    }

    pub(crate) fn directory(&self) -> String {
        self.spec.as_ref().map(|spec| spec.directory.clone()).unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) job: Rc<Job>,
    pub(crate) index: Option<u32>,
    /// The pending tasks of an array that this row stands for.
    pub(crate) folded: Vec<u32>,
    pub(crate) state: State,
    /// The exit code and the signal.
    pub(crate) exit: (i32, i32),
    pub(crate) restarts: usize,
    /// The one that runs, or has finished the job.
    pub(crate) attempt: Option<Box<TaskAttempt>>,
    /// Of a job on several nodes that has started: all of them, with commas.
    nodes: String,
    /// Of a pending job that requests resources, if a command has asked for it.
    pub(crate) position: Option<Box<Position>>,
}

/// The state and exit of a job that has finished with this attempt, unless somebody has cancelled it.
fn outcome(attempt: &TaskAttempt) -> (State, (i32, i32)) {
    match (attempt.state(), attempt.reason(), attempt.signal) {
        (TaskState::Finished, ..) => (State::Completed, (0, 0)),
        (TaskState::Lost, ..) => (State::NodeFail, (1, 0)),
        (_, Reason::MemoryLimit, _) => (State::OutOfMemory, (0, OUT_OF_MEMORY)),
        (.., Some(signal)) if signal == spec::TIMED_OUT as i32 => (State::Timeout, (0, 0)),
        (TaskState::Failed, ..) if attempt.memory_kills > 0 => {
            (State::OutOfMemory, (0, OUT_OF_MEMORY))
        }
        (.., Some(signal)) if signal == spec::CANNOT_START as i32 => {
            (State::Failed, (0, NO_OUTPUT_FILE))
        }
        (.., Some(signal @ 1..)) => (State::Failed, (0, signal)),
        _ => (
            State::Failed,
            (attempt.terminal_status().map_or(1, |it| exit_code::of(&it).into()), 0),
        ),
    }
}

impl Row {
    /// `attempts`: the latest ones.
    fn new(job: &Rc<Job>, index: Option<u32>, state: JobState, attempts: &[TaskAttempt]) -> Self {
        let last = attempts.last();
        // Between the exit of its task and the end of the job.
        let is_finishing = last.is_some_and(|it| {
            let has_exited = matches!(it.state(), TaskState::Finished | TaskState::Failed);
            let is_its_end = has_exited && it.signal != Some(spec::REQUEUE as i32)
                || job.summary.no_requeue && it.has_sandbox();
            // A task that exits after the signal of a drain waits again.
            let waits = job.record.counts.is_some_and(|counts| counts.waiting == counts.total);
            is_its_end && !waits && index.is_none() && it.framework_id == job.record.framework_id
        });
        let (state, exit) = match state {
            JobState::Succeeded => (State::Completed, (0, 0)),
            JobState::Failed => last.map_or((State::Failed, (1, 0)), outcome),
            JobState::Cancelled if last.is_some_and(|it| it.state() == TaskState::Error) => {
                (State::Failed, (1, 0))
            }
            JobState::Cancelled => (State::Cancelled, (0, 0)),
            _ if last.is_some_and(|it| it.state() == TaskState::Killing) => {
                (State::Completing, (0, 0))
            }
            JobState::Cancelling => (State::Completing, (0, 0)),
            _ if last.is_some_and(|it| it.finished_ms.is_none()) => (State::Running, (0, 0)),
            _ if is_finishing => (State::Completing, (0, 0)),
            _ => (State::Pending, (0, 0)),
        };
        let attempt = last.filter(|_| state != State::Pending).cloned().map(Box::new);
        let restarts = attempts.len() - usize::from(attempt.is_some());
        Self {
            job: Rc::clone(job),
            index,
            folded: Vec::new(),
            state,
            exit,
            restarts,
            attempt,
            nodes: String::new(),
            position: None,
        }
    }

    fn of_task(job: &Rc<Job>, task: &TaskRecord) -> Self {
        Self::new(job, task.index, task.state(), &task.attempts)
    }

    /// Of a job on several nodes, from its task on each. `culprit`: the attempt that explains a failure.
    fn of_ranks(
        job: &Rc<Job>,
        index: Option<u32>,
        state: JobState,
        ranks: &[TaskRecord],
        culprit: Option<&TaskAttempt>,
    ) -> Self {
        let mut row =
            Self::new(job, index, state, ranks.first().map_or(&[], |rank| &rank.attempts));
        let latest = || ranks.iter().filter_map(|rank| rank.attempts.last());
        if let Some(attempt) = &mut row.attempt {
            row.nodes = latest().map(|it| &*it.hostname).collect::<Vec<_>>().join(",");
            attempt.cpu_seconds = latest().map(|it| it.cpu_seconds).sum();
        }
        if let Some(culprit) = culprit.filter(|_| state == JobState::Failed) {
            (row.state, row.exit) = outcome(culprit);
        }
        row
    }

    fn of_gang(job: &Rc<Job>, ranks: &[TaskRecord]) -> Self {
        let culprit = job.record.result.as_ref().and_then(|result| result.attempt.as_deref());
        Self::of_ranks(job, None, job.record.state(), ranks, culprit)
    }

    /// Of one index of an array of gangs.
    fn of_gang_in_array(job: &Rc<Job>, ranks: &[TaskRecord]) -> Self {
        let has = |state| ranks.iter().any(|rank| rank.state() == state);
        let state = match ranks[0].state() {
            first if !first.is_final() => first,
            // The others exit, or all start again.
            _ if has(JobState::Waiting) => JobState::Waiting,
            _ if ranks.iter().any(|rank| !rank.state().is_final()) => JobState::Cancelling,
            _ if has(JobState::Failed) => JobState::Failed,
            _ if has(JobState::Cancelled) => JobState::Cancelled,
            first => first,
        };
        let failed = ranks.iter().filter(|rank| rank.state() == JobState::Failed);
        let culprit =
            failed.filter_map(|rank| rank.attempts.last()).min_by_key(|it| it.finished_ms);
        Self::of_ranks(job, ranks[0].index, state, ranks, culprit)
    }

    /// Of a job that is no array, without another call.
    fn of_record(job: &Rc<Job>) -> Self {
        let record = &job.record;
        // After a restart of the allocator, a launched task is on no node until that is back.
        let active =
            (record.started_ms.is_some() && !record.state().is_final()).then(|| TaskAttempt {
                hostname: record.nodes.concat(),
                started_ms: record.started_ms,
                ..TaskAttempt::default()
            });
        let last = record.last_attempt.as_deref().or(active.as_ref());
        Self::new(job, None, record.state(), last.map_or(&[], std::slice::from_ref))
    }

    /// Of a job that is neither Slurm's nor an array. It runs while any of its tasks does.
    fn of_other(job: &Rc<Job>) -> Self {
        let record = &job.record;
        let active = record.nodes.first().map(|node| TaskAttempt {
            hostname: node.clone(),
            started_ms: record.started_ms,
            ..TaskAttempt::default()
        });
        Self {
            nodes: record.nodes.join(","),
            ..Self::new(job, None, record.state(), active.as_slice())
        }
    }

    pub(crate) fn id(&self) -> JobId {
        JobId { number: self.job.record.number, index: self.index }
    }

    pub(crate) fn raw_id(&self) -> u64 {
        self.id().raw(self.job.summary.task_numbers)
    }

    /// When it has finished, or will reach its time limit.
    pub(crate) fn end_ms(&self) -> Option<u64> {
        let limit_ms = u64::from(self.job.summary.time_limit_min) * 60_000;
        self.finished_ms()
            .or(self.started_ms().filter(|_| limit_ms > 0).map(|start_ms| start_ms + limit_ms))
    }

    /// What it still waits for, such as `afterok:7(unfulfilled)`.
    pub(crate) fn dependencies(&self) -> String {
        let waits = self.job.record.waits_for.iter().map(|job| {
            let kinds = [
                (job.same_index, "aftercorr"),
                (job.or_started, "after"),
                (job.except_success, "afternotok"),
                (job.any_result, "afterany"),
            ];
            let kind =
                kinds.into_iter().find(|(is_it, _)| *is_it).map_or("afterok", |(_, kind)| kind);
            let state = if job.is_unsatisfiable { "failed" } else { "unfulfilled" };
            format!("{kind}:{}({state})", JobId { number: job.number, index: job.index })
        });
        waits.reduce(|all, one| all + "," + &one).unwrap_or("(null)".into())
    }

    pub(crate) fn indices_text(&self) -> String {
        match (self.index, self.job.summary.max_running) {
            (Some(index), _) => index.to_string(),
            _ if self.folded.is_empty() => "N/A".to_owned(),
            (_, 0) => hostlist::ranges(&self.folded),
            (_, most) => format!("{}%{most}", hostlist::ranges(&self.folded)),
        }
    }

    pub(crate) fn id_text(&self) -> String {
        match self.folded.is_empty() {
            true => self.id().to_string(),
            false => format!("{}_[{}]", self.job.record.number, self.indices_text()),
        }
    }

    pub(crate) fn nodes(&self) -> &str {
        if self.nodes.is_empty() { self.node() } else { &self.nodes }
    }

    /// The one that runs its script.
    pub(crate) fn node(&self) -> &str {
        self.attempt.as_ref().map_or("", |attempt| &attempt.hostname)
    }

    pub(crate) fn started_ms(&self) -> Option<u64> {
        self.attempt.as_ref()?.started_ms
    }

    /// When it has started, or is expected to.
    pub(crate) fn start_ms(&self) -> Option<u64> {
        self.started_ms().or_else(|| self.position.as_ref()?.estimated_start_ms)
    }

    pub(crate) fn finished_ms(&self) -> Option<u64> {
        let own = self.attempt.as_ref().and_then(|attempt| attempt.finished_ms);
        own.or(self.job.record.finished_ms).filter(|_| self.state.is_final())
    }

    pub(crate) fn elapsed_s(&self) -> u64 {
        let end_ms = self.finished_ms().unwrap_or_else(time::now_ms);
        self.started_ms().map_or(0, |start_ms| end_ms.saturating_sub(start_ms) / 1_000)
    }

    pub(crate) fn reason(&self) -> &'static str {
        let (Job { record, summary, .. }, running) =
            (&*self.job, self.job.record.counts.map_or(0, |it| it.running));
        match self.state {
            State::Pending if !record.held_by.is_empty() => "JobHeldAdmin",
            State::Pending if record.state() == JobState::Paused => "JobHeldUser",
            State::Pending if record.waits_for.iter().any(|it| it.is_unsatisfiable) => {
                "DependencyNeverSatisfied"
            }
            State::Pending if !record.waits_for.is_empty() => "Dependency",
            State::Pending
                if summary.max_running > 0 && running / summary.nodes() >= summary.max_running =>
            {
                "JobArrayTaskLimit"
            }
            State::Pending if self.position.as_ref().is_some_and(|it| it.is_at_limit) => {
                "AssociationResourceLimit"
            }
            State::Pending if self.position.as_ref().is_some_and(|it| !it.is_next) => "Priority",
            State::Pending if record.state() == JobState::Scheduled => "BeginTime",
            State::Pending if self.position.is_some() => "Resources",
            State::Failed => "NonZeroExitCode",
            State::Timeout => "TimeLimit",
            State::OutOfMemory => "OutOfMemory",
            _ => "None",
        }
    }

    /// As `sbatch --wait` and `srun` return it.
    pub(crate) fn exit_code(&self) -> u8 {
        match (self.state, self.exit) {
            (State::Completed, _) => 0,
            (_, (code @ 1.., _)) => exit_code::of_exit(code),
            _ => 1,
        }
    }
}

/// Which jobs and tasks a command is about. Empty lists allow all.
#[derive(Debug, Default)]
pub(crate) struct Filter<'a> {
    pub(crate) ids: Vec<JobId>,
    pub(crate) users: Vec<String>,
    pub(crate) names: Vec<&'a str>,
    pub(crate) partitions: Vec<&'a str>,
    /// Long names.
    pub(crate) states: Vec<&'static str>,
    pub(crate) nodes: Vec<String>,
    /// It takes a call for each running job.
    pub(crate) needs_usage: bool,
}

impl Filter<'_> {
    pub(crate) fn jobs(&self, records: Vec<JobRecord>) -> Vec<Job> {
        let is_wanted = |Job { record, summary, .. }: &Job| {
            let is_user = |user: &String| [&record.owner, &summary.login].contains(&user);
            let is_partition = |name: &&str| {
                *name == summary.partition() || summary.partition_alias.as_deref() == Some(*name)
            };
            (self.users.is_empty() || self.users.iter().any(is_user))
                && (self.names.is_empty() || self.names.contains(&summary.name.as_str()))
                && (self.partitions.is_empty() || self.partitions.iter().any(is_partition))
        };
        records.into_iter().filter_map(Job::of).filter(is_wanted).collect()
    }

    /// One row for each task.
    pub(crate) async fn rows(&self, cluster: &Cluster, jobs: Vec<Job>) -> Result<Vec<Row>, Error> {
        let (mut rows, ids) =
            (Vec::with_capacity(jobs.len()), BTreeSet::from_iter(self.ids.iter().copied()));
        let is_live_only = !self.states.is_empty()
            && STATES[State::Completed as usize..=State::OutOfMemory as usize]
                .iter()
                .all(|(it, _)| !self.states.contains(it));
        for job in jobs.into_iter().map(Rc::new) {
            if job.is_array() && job.summary.nodes() > 1 {
                let tasks = cluster.tasks(&job.record, Vec::new()).await?;
                let gangs = tasks.chunk_by(|one, next| one.index == next.index);
                rows.extend(gangs.map(|ranks| Row::of_gang_in_array(&job, ranks)));
            } else if job.is_array() {
                let live =
                    [JobState::Waiting, JobState::Running, JobState::Failing, JobState::Cancelling];
                let states =
                    live.iter().filter(|_| is_live_only).map(|state| *state as i32).collect();
                rows.extend(
                    cluster
                        .tasks(&job.record, states)
                        .await?
                        .iter()
                        .map(|task| Row::of_task(&job, task)),
                );
            } else if !job.is_slurm() {
                rows.push(Row::of_other(&job));
            } else if job.summary.nodes() > 1
                && (job.record.started_ms.is_some() || job.record.last_attempt.is_some())
            {
                rows.push(Row::of_gang(&job, &cluster.tasks(&job.record, Vec::new()).await?));
            } else if !job.record.state().is_final()
                && (job.record.last_attempt.is_some()
                    || self.needs_usage && job.record.started_ms.is_some())
            {
                let task = cluster.get(selector(&job.record, None), false).await?.task;
                rows.extend(task.map(|task| Row::of_task(&job, &task)));
            } else {
                rows.push(Row::of_record(&job));
            }
        }
        rows.retain(|row| {
            (ids.is_empty()
                || ids.contains(&row.id())
                || ids.contains(&JobId { index: None, ..row.id() }))
                && (self.states.is_empty() || self.states.contains(&row.state.long()))
                && (self.nodes.is_empty()
                    || self.nodes.iter().any(|node| row.nodes().split(',').any(|it| it == node)))
        });
        Ok(rows)
    }
}

/// The estimate of an array is that of its next task, so only its first pending row gets it.
pub(crate) fn add_positions(rows: &mut [Row], positions: &BTreeMap<u64, Position>) {
    let mut last_number = None;
    for row in rows.iter_mut().filter(|row| row.state == State::Pending) {
        let number = row.job.record.number;
        let Some(position) = positions.get(&number) else { continue };
        row.position = Some(Box::new(if last_number.replace(number) == Some(number) {
            Position { rank: position.rank, is_next: position.is_next, ..Position::default() }
        } else {
            position.clone()
        }));
    }
}

/// Puts the tasks of an array that have never started into one row.
pub(crate) fn fold(rows: Vec<Row>) -> Vec<Row> {
    let (mut kept, mut open) = (Vec::<Row>::with_capacity(rows.len()), None::<usize>);
    for row in rows {
        let Some(index) = row.index.filter(|_| row.state == State::Pending && row.restarts == 0)
        else {
            kept.push(row);
            continue;
        };
        match open.filter(|at| Rc::ptr_eq(&kept[*at].job, &row.job)) {
            Some(at) => kept[at].folded.push(index),
            None => {
                open = Some(kept.len());
                kept.push(Row { index: None, folded: vec![index], ..row });
            }
        }
    }
    kept
}

/// Puts a row for each earlier start before that of its job or task.
pub(crate) async fn with_earlier_starts(
    cluster: &Cluster,
    rows: Vec<Row>,
) -> Result<Vec<Row>, Error> {
    let mut all = Vec::new();
    for row in rows {
        // The record of a finished job has only its last attempt.
        if row.restarts > 0 || row.index.is_none() && row.state.is_final() {
            let mut attempts = cluster
                .get(selector(&row.job.record, row.index.or(first_rank(&row.job.record))), false)
                .await?
                .task
                .unwrap_or_default()
                .attempts;
            attempts.pop_if(|_| row.attempt.is_some());
            all.extend(attempts.into_iter().map(|attempt| Row {
                state: State::Requeued,
                nodes: String::new(),
                exit: (0, 0),
                attempt: Some(attempt.into()),
                ..row.clone()
            }));
        }
        all.push(row);
    }
    Ok(all)
}

pub(crate) async fn add_specs(cluster: &Cluster, jobs: &mut [Job]) -> Result<(), Error> {
    for job in jobs.iter_mut().filter(|job| job.is_slurm()) {
        job.spec = Some(cluster.spec(&job.record).await?.into());
    }
    Ok(())
}

/// The rows of the jobs with these IDs, finished or not.
pub(crate) async fn named<'a>(
    cluster: &Cluster,
    ids: impl Iterator<Item = &'a str>,
) -> Result<Vec<Row>, Error> {
    let ids = cluster.resolve(JobId::parse_all(ids)?).await?;
    let filter = Filter { ids, needs_usage: true, ..Filter::default() };
    let numbers = filter.ids.iter().map(|id| id.number).collect();
    let request = headroom_proto::v1::ListJobsRequest { all: true, numbers, ..Default::default() };
    filter.rows(cluster, filter.jobs(cluster.jobs(request).await?)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preempted_job_is_pending_or_has_failed_and_is_never_shown_as_preempted() {
        let (state, reason) = (TaskState::Killed.into(), Reason::Preempted.into());
        let preempted = TaskAttempt {
            state,
            reason,
            exit_code: Some(0),
            started_ms: Some(1),
            finished_ms: Some(2),
            ..TaskAttempt::default()
        };
        let row = |no_requeue, state| {
            let summary = Summary { no_requeue, ..Summary::default() };
            let job = Rc::new(Job { record: JobRecord::default(), summary, spec: None });
            let row = Row::new(&job, None, state, std::slice::from_ref(&preempted));
            (row.state, row.exit, row.restarts)
        };
        assert_eq!(row(false, JobState::Waiting), (State::Pending, (0, 0), 1));
        assert_eq!(row(true, JobState::Waiting), (State::Completing, (0, 0), 0));
        assert_eq!(
            row(true, JobState::Failed),
            (State::Failed, (143, 0), 0),
            "though its trap exits with 0"
        );
    }

    #[test]
    fn a_launched_job_runs_until_its_node_says_otherwise() {
        let record = JobRecord {
            state: JobState::Waiting.into(),
            started_ms: Some(1),
            ..JobRecord::default()
        };
        let job = Rc::new(Job { record, summary: Summary::default(), spec: None });
        assert_eq!(Row::of_record(&job).state, State::Running);
    }
}
