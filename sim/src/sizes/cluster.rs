//! The replay: the core, the job engine and the nodes, in steps of simulated time.

use super::{
    arguments::{Arguments, SizesError},
    node::{Node, Task},
    summary::{Row, Sizing, Totals},
};
use crate::{
    control_plane::{ControlPlane, NewJob},
    schedule::workload::{Job, Workload},
};
use headroom_allocator_core::{
    command::Command,
    effect::AgentOrder,
    machine::{Refusal, Settings},
};
use headroom_jobs::{limits::Limits, spec::TaskSpec};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    resources::Amounts,
    task_status::{Reason, TaskState},
};
use std::{collections::BTreeMap, time::Duration};

/// What `headroom run` requests for a job that names no memory.
const DEFAULT_MEMORY_MILLI_MIB: u64 = 128_000;
/// The replay is given up if nothing has arrived or finished for the longest job's time so many times over.
const MAX_ROUNDS: u32 = 10;

pub(super) struct Cluster<'a> {
    workload: &'a Workload,
    sizing: Sizing,
    step: Duration,
    plane: ControlPlane,
    nodes: BTreeMap<AgentId, Node<'a>>,
    jobs: BTreeMap<FrameworkId, &'a Job>,
    totals: Totals,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(
        arguments: &Arguments,
        workload: &'a Workload,
        sizing: Sizing,
    ) -> Result<Self, Refusal> {
        let step = arguments.step;
        let settings = Settings { step, agent_timeout: step * 10, ..Settings::default() };
        let mut plane =
            ControlPlane::new(settings, Limits { poll_interval: step, ..Limits::default() });
        let mut nodes = BTreeMap::new();
        for number in 0..arguments.nodes {
            nodes.insert(
                plane.add_node(&format!("node{number}"), arguments.node())?,
                Node::new(arguments.node()),
            );
        }
        Ok(Self {
            workload,
            sizing,
            step,
            plane,
            nodes,
            jobs: BTreeMap::new(),
            totals: Totals::default(),
        })
    }

    /// Runs until all jobs have succeeded.
    pub(super) fn run(mut self) -> Result<Row, SizesError> {
        let all = &self.workload.jobs;
        let longest =
            Duration::from_millis(all.iter().map(|job| job.profile.length_ms()).max().unwrap_or(0));
        let mut arrivals = all.iter().peekable();
        let mut last_change = Duration::ZERO;
        while arrivals.peek().is_some() || !self.jobs.is_empty() {
            self.plane.now += self.step;
            let before = self.jobs.len();
            self.work()?;
            if self.jobs.is_empty() || self.jobs.len() != before {
                last_change = self.plane.now;
            }
            self.reclaim_and_report()?;
            let now = self.plane.now;
            while let Some(job) =
                arrivals.next_if(|job| Duration::from_millis(job.submitted_ms) <= now)
            {
                self.submit(job)?;
                last_change = now;
            }
            self.plane.decide(Command::Step)?;
            self.settle()?;
            self.plane.trim_history();
            if now > last_change + (longest + self.step) * MAX_ROUNDS {
                return Err(SizesError::NeverDone(self.jobs.len()));
            }
        }
        Ok(Row::of(self.sizing, self.totals, all.len()))
    }

    /// Has the tasks work for the step that ends now.
    fn work(&mut self) -> Result<(), Refusal> {
        let began_s = (self.plane.now - self.step).as_secs_f64();
        let mut finished = Vec::new();
        for (agent, node) in &mut self.nodes {
            let shares = node.shares();
            for (task, cpus) in node.tasks.iter_mut().zip(shares) {
                let Some(known) = self.plane.state().tasks.by_handle.get(&task.handle) else {
                    continue;
                };
                let memory_mib = task.memory_milli_mib() as f64 / 1e3;
                let seconds = task.work(cpus, self.step);
                self.totals.held[0] += known.request.amounts.cpus() * seconds;
                self.totals.held[1] += known.request.amounts.memory_mib() * seconds;
                self.totals.used[0] += cpus * seconds;
                self.totals.used[1] += memory_mib * seconds;
                if task.is_done() {
                    let earliest_s =
                        (task.job.submitted_ms + task.job.profile.length_ms()) as f64 / 1e3;
                    self.totals.delay_s += began_s + seconds - earliest_s;
                    self.jobs.remove(&known.framework);
                    finished.push((*agent, task.handle));
                }
            }
            node.tasks.retain(|task| !task.is_done());
        }
        finished.into_iter().try_for_each(|(agent, task)| {
            self.plane.update(agent, task, TaskState::Finished, Reason::None)
        })
    }

    fn reclaim_and_report(&mut self) -> Result<(), Refusal> {
        let now = self.plane.at().time;
        let mut killed = Vec::new();
        let mut reports = Vec::new();
        for (agent, node) in &mut self.nodes {
            killed.extend(node.reclaim(now, self.step).into_iter().map(|task| (*agent, task)));
            reports.push(Command::AgentReport(*agent, Box::new(node.report(self.step))));
        }
        killed.iter().try_for_each(|(agent, task)| self.lose(*agent, task))?;
        reports.into_iter().try_for_each(|report| self.plane.decide(report).map(drop))
    }

    fn lose(&mut self, agent: AgentId, task: &Task<'_>) -> Result<(), Refusal> {
        self.totals.lost_cpu_s += task.cpu_s;
        self.totals.preemptions += 1;
        self.plane.update(agent, task.handle, TaskState::Killed, Reason::Preempted)
    }

    fn submit(&mut self, job: &'a Job) -> Result<(), Refusal> {
        let memory = job.memory.as_ref().filter(|_| self.sizing != Sizing::NoMemory);
        let task = TaskSpec {
            name: format!("job{}", self.workload.jobs.element_offset(job).unwrap_or(0)),
            request: Amounts::of(
                job.request_cpus_milli,
                memory.map_or(DEFAULT_MEMORY_MILLI_MIB, |it| it.request_milli),
            ),
            has_default_memory: memory.is_none(),
            holds_request: self.sizing == Sizing::Request,
            ..TaskSpec::default()
        };
        let framework =
            self.plane.submit(NewJob { user: "user".to_owned(), task, time_limit: None })?;
        self.jobs.insert(framework, job);
        Ok(())
    }

    /// Lets jobs, core and nodes answer each other until nothing is left to do.
    fn settle(&mut self) -> Result<(), Refusal> {
        loop {
            self.plane.run_turns()?;
            for (agent, order) in self.plane.take_orders() {
                self.obey(agent, order)?;
            }
            self.plane.make_offers();
            if self.plane.is_settled() {
                return Ok(());
            }
        }
    }

    fn obey(&mut self, agent: AgentId, order: AgentOrder) -> Result<(), Refusal> {
        let Some(node) = self.nodes.get_mut(&agent) else { return Ok(()) };
        match order {
            AgentOrder::Launch(order) => {
                node.tasks.push(Task::new(
                    order.handle,
                    self.jobs[&order.framework],
                    self.plane.at().time,
                ));
                self.plane.update(agent, order.handle, TaskState::Running, Reason::None)
            }
            AgentOrder::Kill { task: handle, .. } => {
                let task = node.tasks.extract_if(.., |task| task.handle == handle).next();
                task.map_or(Ok(()), |task| self.lose(agent, &task))
            }
            _ => Ok(()),
        }
    }
}
