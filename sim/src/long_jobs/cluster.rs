//! The replay: the core, the job engine and the nodes, in steps of simulated time.

use super::{
    arguments::LongJobsError,
    node::{Node, Task},
    servers::Servers,
    summary::JobRecord,
};
use crate::control_plane::{ControlPlane, NewJob};
use headroom_agent_core::reclaim::Policy;
use headroom_allocator_core::{
    command::Command,
    effect::AgentOrder,
    machine::{Refusal, Settings},
};
use headroom_jobs::{
    engine::{Packed, UploadKind, Uploaded},
    limits::Limits,
    spec::{CheckpointSpec, TaskSpec},
    stored::Archive,
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::millis,
};
use std::{collections::BTreeMap, time::Duration};

/// How long a task takes to load its checkpoint.
const LOADING: Duration = Duration::from_secs(60);
/// The replay is given up so long after the last arrival.
const MAX_OVERTIME: Duration = Duration::from_secs(60 * 86_400);

/// The jobs of one replay. All have the same size.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) request: Amounts,
    /// How long one takes with all its CPUs.
    pub(super) length: Duration,
    /// After how much work it saves a checkpoint.
    pub(super) checkpoint: Option<Duration>,
    /// The step in which each is submitted, in order.
    pub(super) arrivals: Vec<usize>,
}

pub(super) struct Cluster<'a> {
    workload: &'a Workload,
    step: Duration,
    plane: ControlPlane,
    nodes: BTreeMap<AgentId, Node<'a>>,
    jobs: Vec<JobRecord>,
    by_framework: BTreeMap<FrameworkId, usize>,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(servers: &'a Servers, workload: &'a Workload) -> Result<Self, Refusal> {
        let step = servers.step;
        let settings = Settings { step, agent_timeout: step * 10, ..Settings::default() };
        let mut cluster = Self {
            workload,
            step,
            plane: ControlPlane::new(settings, Limits::default()),
            nodes: BTreeMap::new(),
            jobs: Vec::new(),
            by_framework: BTreeMap::new(),
        };
        for server in &servers.all {
            let agent = cluster.plane.add_node(&server.name, server.total)?;
            cluster.nodes.insert(agent, Node::new(agent, server, workload.request));
        }
        Ok(cluster)
    }

    /// Runs until all jobs have finished.
    pub(super) fn run(mut self) -> Result<Vec<JobRecord>, LongJobsError> {
        let mut arrivals = self.workload.arrivals.iter().peekable();
        let last_arrival = self.step * self.workload.arrivals.last().map_or(0, |at| *at as u32);
        for step in 0.. {
            self.plane.now = self.step * (step as u32 + 1);
            self.work()?;
            self.follow_owners(step)?;
            while arrivals.next_if(|at| **at <= step).is_some() {
                self.submit()?;
            }
            self.plane.decide(Command::Step)?;
            self.settle()?;
            let left = self.plane.engine.unfinished_below(u64::MAX).count();
            if left == 0 && arrivals.peek().is_none() {
                break;
            } else if self.plane.now > last_arrival + MAX_OVERTIME {
                return Err(LongJobsError::NeverDone(left));
            }
        }
        Ok(self.jobs)
    }

    /// Has the tasks work for the step that ends now.
    fn work(&mut self) -> Result<(), Refusal> {
        let Workload { length, checkpoint, .. } = *self.workload;
        let mut finished = Vec::new();
        for node in self.nodes.values_mut() {
            let speed = node.speed();
            node.tasks.retain_mut(|task| {
                let (job, time) = (&mut self.jobs[task.job], self.step.mul_f64(speed));
                task.unsaved += time.saturating_sub(task.loading);
                task.loading = task.loading.saturating_sub(time);
                if let Some(spare) = (job.saved + task.unsaved).checked_sub(length) {
                    job.finished = self.plane.now - spare.div_f64(speed);
                    finished.push((node.agent, task.handle));
                    return false;
                }
                if checkpoint.is_some_and(|interval| task.unsaved >= interval) {
                    job.saved += std::mem::take(&mut task.unsaved);
                }
                true
            });
        }
        finished.into_iter().try_for_each(|(agent, task)| {
            self.plane.update(agent, task, TaskState::Finished, Reason::None)
        })
    }

    /// The owners' usage changes. The nodes reclaim what they have to, and report.
    fn follow_owners(&mut self, step: usize) -> Result<(), Refusal> {
        let now = self.plane.at().time;
        let mut killed = Vec::new();
        let mut reports = Vec::new();
        for node in self.nodes.values_mut() {
            node.begin_step(now, step);
            // It checks again when tasks have been frozen for as long as it allows, and once more after each kill.
            let checks = (0..).map(|count| now + Policy::default().max_frozen * count);
            for (count, time) in checks.take_while(|time| *time < now + self.step).enumerate() {
                let victims = node.reclaim(time);
                if victims.is_empty() && count > 0 {
                    break;
                }
                killed.extend(victims.into_iter().map(|task| (node.agent, task)));
            }
            reports.push(Command::AgentReport(node.agent, Box::new(node.report(self.step))));
        }
        killed.into_iter().try_for_each(|(agent, task)| self.lose(agent, task))?;
        reports.into_iter().try_for_each(|report| self.plane.decide(report).map(drop))
    }

    fn lose(&mut self, agent: AgentId, task: Task) -> Result<(), Refusal> {
        let job = &mut self.jobs[task.job];
        job.lost += task.unsaved;
        job.preemptions += 1;
        self.plane.update(agent, task.handle, TaskState::Killed, Reason::Preempted)
    }

    fn submit(&mut self) -> Result<(), Refusal> {
        let name = format!("job{}", self.jobs.len());
        // The directory is uploaded in the step in which the program has changed it.
        let checkpoint = self.workload.checkpoint.map(|_| CheckpointSpec::default());
        let task =
            TaskSpec { name, request: self.workload.request, checkpoint, ..TaskSpec::default() };
        let framework =
            self.plane.submit(NewJob { user: "user".to_owned(), task, time_limit: None })?;
        self.by_framework.insert(framework, self.jobs.len());
        self.jobs.push(JobRecord { submitted: self.plane.now, ..JobRecord::default() });
        Ok(())
    }

    /// Lets jobs, core and nodes answer each other until nothing is left to do.
    fn settle(&mut self) -> Result<(), Refusal> {
        loop {
            self.plane.run_turns()?;
            self.upload_checkpoints()?;
            for (agent, order) in self.plane.take_orders() {
                self.obey(agent, order)?;
            }
            self.plane.make_offers();
            if self.plane.is_settled() {
                return Ok(());
            }
        }
    }

    fn upload_checkpoints(&mut self) -> Result<(), Refusal> {
        for order in self.plane.engine.take_uploads(self.plane.at().time, usize::MAX, |_| true) {
            let answers = order.uploads.iter().map(|upload| {
                match self.jobs[self.by_framework[&upload.framework]].saved {
                    saved if order.kind != UploadKind::Output && !saved.is_zero() => {
                        let archive =
                            Archive { id: millis(saved).to_string(), ..Archive::default() };
                        Uploaded::Archives(Packed { archives: vec![archive], ..Packed::default() })
                    }
                    _ => Uploaded::Unchanged,
                }
            });
            let answers = answers.collect();
            self.plane.engine.uploaded(self.plane.at(), order, answers);
        }
        self.plane
            .engine
            .take_commands()
            .into_iter()
            .try_for_each(|command| self.plane.decide(command).map(drop))
    }

    fn obey(&mut self, agent: AgentId, order: AgentOrder) -> Result<(), Refusal> {
        let since = self.plane.at().time;
        let Some(node) = self.nodes.get_mut(&agent) else { return Ok(()) };
        match order {
            AgentOrder::Launch(order) => {
                let (handle, job) = (order.handle, self.by_framework[&order.framework]);
                let loading = if self.jobs[job].saved.is_zero() { Duration::ZERO } else { LOADING };
                node.tasks.push(Task { handle, job, since, unsaved: Duration::ZERO, loading });
                self.plane.update(agent, handle, TaskState::Running, Reason::None)
            }
            AgentOrder::Kill { task: handle, .. } => {
                let task = node.tasks.extract_if(.., |task| task.handle == handle).next();
                task.map_or(Ok(()), |task| self.lose(agent, task))
            }
            _ => Ok(()),
        }
    }
}
