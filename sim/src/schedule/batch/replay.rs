//! Replays jobs through the job engine and the core, on nodes that lend everything.
//!
//! Logs cover months, so time jumps from event to event. Nothing changes between events except how long jobs have
//! waited, which is why the core's steps become rarer the longer nothing has happened.

use super::{
    error::BatchError,
    job::{Job, Outcome},
    nodes::Nodes,
};
use crate::control_plane::{ControlPlane, NewJob};
use headroom_allocator_core::{
    command::Command,
    effect::AgentOrder,
    machine::{Refusal, Settings},
};
use headroom_jobs::{limits::Limits, spec::TaskSpec};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    indices::{Indices, Range},
    report::{AgentReport, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const DAY: Duration = Duration::from_secs(86_400);
/// How long a task takes to exit after the order to kill it.
const EXIT_TIME: Duration = Duration::from_secs(3);
const MIN_STEP_INTERVAL: Duration = Duration::from_secs(10);
const MAX_STEP_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// Nodes without owners have nothing new to report.
const REPORT_INTERVAL: Duration = DAY;
/// The replay fails if no job arrives or finishes for this long, beyond the longest run time.
const MAX_STALL: Duration = Duration::from_secs(60 * 86_400);
/// The core's clock ends after 584 years.
const MAX_YEARS: u64 = 500;
/// The engine's history is trimmed to so many jobs, each time that so many more have been submitted.
const HISTORY_JOBS: usize = 256;

/// A launched task that has not exited.
#[derive(Clone, Copy, Debug)]
struct Task {
    job: usize,
    agent: AgentId,
    launched: Duration,
    is_killed: bool,
}

/// The tasks of a job that is at work.
#[derive(Debug)]
struct Attempt {
    started: Duration,
    tasks: Vec<TaskHandle>,
}

struct Replay<'a> {
    jobs: &'a [Job],
    has_time_limits: bool,
    plane: ControlPlane,
    agents: Vec<AgentId>,
    /// The number of jobs that have been submitted.
    submitted: usize,
    /// The jobs that have been submitted and have not finished.
    live: BTreeMap<usize, FrameworkId>,
    by_framework: BTreeMap<FrameworkId, usize>,
    attempts: BTreeMap<usize, Attempt>,
    tasks: BTreeMap<TaskHandle, Task>,
    /// When each attempt finishes, and its job.
    finishes: BTreeSet<(Duration, usize)>,
    /// When each killed task exits.
    kills: BTreeMap<(Duration, TaskHandle), Reason>,
    next_report: Duration,
    /// When a job last arrived, or a task last started or exited.
    last_event: Duration,
    /// When a job last arrived or finished.
    last_progress: Duration,
    outcomes: Vec<Outcome>,
}

/// Memory is in proportion to CPUs on nodes and in requests, so it decides nothing.
fn amounts(cpus: u64) -> Amounts {
    Amounts::of(cpus * 1_000, cpus * 64_000)
}

pub(super) fn run(
    jobs: &[Job],
    nodes: &Nodes,
    settings: Settings,
    has_time_limits: bool,
    mut progress: impl FnMut(usize),
) -> Result<Vec<Outcome>, BatchError> {
    let max_time = Duration::from_secs(MAX_YEARS * 365 * DAY.as_secs());
    let work: f64 = jobs.iter().map(|job| job.cpu_seconds(job.logged.run_time)).sum();
    if work / nodes.total_cpus as f64 > max_time.as_secs_f64() {
        return Err(BatchError::TooLong(MAX_YEARS));
    }
    let settings =
        Settings { step: REPORT_INTERVAL, cpu_margin_milli: 0, memory_margin_milli: 0, ..settings };
    // Polls find starved and lost tasks, and there are none here.
    let limits = Limits { poll_interval: DAY, finished_jobs: HISTORY_JOBS, ..Limits::default() };
    let mut plane = ControlPlane::new(settings, limits);
    let add =
        |(index, cpus): (usize, &u64)| plane.add_node(&format!("node{index}"), amounts(*cpus));
    let agents = nodes.cpus.iter().enumerate().map(add).collect::<Result<_, _>>()?;
    let mut replay = Replay {
        jobs,
        has_time_limits,
        plane,
        agents,
        submitted: 0,
        live: BTreeMap::new(),
        by_framework: BTreeMap::new(),
        attempts: BTreeMap::new(),
        tasks: BTreeMap::new(),
        finishes: BTreeSet::new(),
        kills: BTreeMap::new(),
        next_report: Duration::ZERO,
        last_event: Duration::ZERO,
        last_progress: Duration::ZERO,
        outcomes: vec![Outcome::default(); jobs.len()],
    };
    let longest_run = jobs.iter().map(|job| job.logged.run_time).max().unwrap_or_default();
    while let Some(now) = replay.next_time() {
        if now > max_time {
            return Err(BatchError::TooLong(MAX_YEARS));
        }
        if let Some((first, _)) = replay.live.first_key_value()
            && now > replay.last_progress + longest_run + MAX_STALL
        {
            let line = jobs[*first].logged.line;
            return Err(BatchError::NeverDone { count: replay.live.len(), line });
        }
        replay.advance(now)?;
        progress(replay.submitted - replay.live.len());
    }
    Ok(replay.outcomes)
}

impl Replay<'_> {
    /// `None`: all jobs have finished.
    fn next_time(&self) -> Option<Duration> {
        let now = self.plane.now;
        let arrival = self.jobs.get(self.submitted).map(|job| job.logged.submitted);
        if self.live.is_empty() {
            return arrival;
        }
        let finish = self.finishes.first().map(|(time, _)| *time);
        let kill = self.kills.first_key_value().map(|((time, _), _)| *time);
        let interval = ((now - self.last_event) / 2).clamp(MIN_STEP_INTERVAL, MAX_STEP_INTERVAL);
        let is_any_waiting = self.live.len() > self.attempts.len();
        let step = is_any_waiting.then_some(now + interval);
        let deadline = self.plane.next_deadline().map(|due| due.max(now));
        [arrival, finish, kill, step, deadline].into_iter().flatten().min()
    }

    fn advance(&mut self, now: Duration) -> Result<(), BatchError> {
        self.plane.now = now;
        if now >= self.next_report {
            self.send_reports()?;
        }
        while let Some(&(_, job)) = self.finishes.first().filter(|(time, _)| *time <= now) {
            self.finish(job)?;
        }
        while let Some(kill) = self.kills.first_entry().filter(|kill| kill.key().0 <= now) {
            let ((_, handle), reason) = kill.remove_entry();
            self.exit(handle, TaskState::Killed, reason)?;
        }
        while self.jobs.get(self.submitted).is_some_and(|job| job.logged.submitted <= now) {
            self.submit()?;
        }
        self.settle()?;
        self.plane.decide(Command::Step)?;
        Ok(self.settle()?)
    }

    fn send_reports(&mut self) -> Result<(), Refusal> {
        let idle = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };
        let report = AgentReport {
            usage: idle,
            system_forecast: idle,
            joint_forecast: idle,
            owners_cpus_now_milli: Some(0),
            risk_milli: Some(0),
            lending: true,
            ..AgentReport::default()
        };
        for agent in &self.agents {
            self.plane.decide(Command::AgentReport(*agent, Box::new(report.clone())))?;
        }
        self.next_report = self.plane.now + REPORT_INTERVAL;
        Ok(())
    }

    fn submit(&mut self) -> Result<(), BatchError> {
        let index = self.submitted;
        let Job { logged, shape, .. } = self.jobs[index];
        let ranks = Range { first: 0, last: shape.tasks as u32 - 1, step: 1 };
        let task = TaskSpec {
            name: format!("job{index}"),
            request: amounts(shape.task_cpus),
            indices: if shape.tasks > 1 { Indices::new(vec![ranks]).ok() } else { None },
            ..TaskSpec::default()
        };
        let user = format!("user{}", logged.user);
        let time_limit = if self.has_time_limits { logged.time_limit } else { None };
        let framework =
            self.plane.submit(NewJob { user, task, time_limit }).map_err(|refusal| {
                BatchError::JobRefused {
                    line: logged.line,
                    live: self.live.len(),
                    source: refusal.into(),
                }
            })?;
        self.live.insert(index, framework);
        self.by_framework.insert(framework, index);
        self.submitted += 1;
        self.last_event = self.plane.now;
        self.last_progress = self.plane.now;
        if self.submitted.is_multiple_of(HISTORY_JOBS) {
            self.plane.trim_history();
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Refusal> {
        loop {
            self.plane.run_turns()?;
            for (agent, order) in self.plane.take_orders() {
                match order {
                    AgentOrder::Launch(order) => {
                        self.launch(agent, order.handle, order.framework)?
                    }
                    AgentOrder::Kill { task, reason, .. } => self.kill(task, reason),
                    _ => {}
                }
            }
            self.plane.make_offers();
            if self.plane.is_settled() {
                return Ok(());
            }
        }
    }

    fn launch(
        &mut self,
        agent: AgentId,
        handle: TaskHandle,
        framework: FrameworkId,
    ) -> Result<(), Refusal> {
        let now = self.plane.now;
        let job = *self.by_framework.get(&framework).ok_or(Refusal::UnknownFramework(framework))?;
        let attempt =
            self.attempts.entry(job).or_insert(Attempt { started: now, tasks: Vec::new() });
        attempt.tasks.push(handle);
        if attempt.tasks.len() as u64 == self.jobs[job].shape.tasks {
            attempt.started = now;
            self.finishes.insert((now + self.jobs[job].logged.run_time, job));
        }
        self.tasks.insert(handle, Task { job, agent, launched: now, is_killed: false });
        self.last_event = now;
        self.plane.update(agent, handle, TaskState::Running, Reason::None)
    }

    /// Removes a job's attempt, so that it no longer finishes.
    fn take_attempt(&mut self, job: usize) -> Option<Attempt> {
        let attempt = self.attempts.remove(&job)?;
        self.finishes.remove(&(attempt.started + self.jobs[job].logged.run_time, job));
        Some(attempt)
    }

    /// A gang's work is lost with its first task. The others hold their CPUs until the engine kills them too.
    fn kill(&mut self, handle: TaskHandle, reason: Reason) {
        let now = self.plane.now;
        let Some(task) = self.tasks.get_mut(&handle).filter(|task| !task.is_killed) else { return };
        task.is_killed = true;
        let job = task.job;
        self.kills.insert((now + EXIT_TIME, handle), reason);
        if let Some(attempt) = self.take_attempt(job) {
            self.outcomes[job].preemptions += 1;
            self.outcomes[job].lost_cpu_seconds +=
                self.jobs[job].cpu_seconds(now - attempt.started);
        }
    }

    fn finish(&mut self, job: usize) -> Result<(), Refusal> {
        for handle in self.take_attempt(job).map(|attempt| attempt.tasks).unwrap_or_default() {
            self.exit(handle, TaskState::Finished, Reason::None)?;
        }
        if let Some(framework) = self.live.remove(&job) {
            self.by_framework.remove(&framework);
        }
        self.outcomes[job].finished = self.plane.now;
        self.last_progress = self.plane.now;
        Ok(())
    }

    fn exit(
        &mut self,
        handle: TaskHandle,
        state: TaskState,
        reason: Reason,
    ) -> Result<(), Refusal> {
        let Some(task) = self.tasks.remove(&handle) else { return Ok(()) };
        let seconds = (self.plane.now - task.launched).as_secs_f64();
        let cpus = self.jobs[task.job].shape.task_cpus;
        self.outcomes[task.job].held_cpu_seconds += cpus as f64 * seconds;
        self.last_event = self.plane.now;
        self.plane.update(task.agent, handle, state, reason)
    }
}
