//! The simulated cluster: processes events in the order of virtual time. The real core makes all
//! decisions.

use super::{
    framework::Framework,
    node::Node,
    record::Record,
    setup::{Profiles, Setup},
    workload::Workload,
};
use crate::seed::Seed;
use headroom_agent_core::reclaim;
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo},
    effect::{AgentOrder, Effect, FrameworkEvent},
    lending::LendingMode,
    machine::{Machine, Refusal, Reply, Settings},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    resources::Amounts,
    time::Time,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
};
use thiserror::Error;

mod frameworks;
mod nodes;

/// The simulation failed.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// The core rejected a command, which should never happen.
    #[error("the core rejected a command of the simulation: {0}")]
    Refused(#[from] Refusal),
    /// The core did not accept an agent or a framework.
    #[error("the simulation has no agent or framework: the core answered {0:?}")]
    Unexpected(Reply),
    /// Some jobs did not finish within a generous time after the last arrival.
    #[error(
        "{left} jobs are not finished {days} days after the last arrival: they never get a place"
    )]
    NeverDone {
        /// Number of unfinished jobs.
        left: usize,
        /// Time since the last arrival.
        days: u64,
    },
}

/// Events of the same millisecond happen in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The usage of a node's tasks changes, or a task ends. Contains the node and its generation.
    Change(usize, u64),
    /// An agent checks for pressure.
    PressureCheck(usize),
    /// The next job is submitted.
    Arrival(usize),
    /// A time step ends.
    Step,
}

struct SimulatedNode {
    node: Node,
    generation: u64,
    sample_due: bool,
}

/// The simulated cluster.
pub(crate) struct Cluster<'a> {
    setup: &'a Setup,
    workload: &'a Workload,
    profiles: Vec<Profiles>,
    requests: Vec<Amounts>,
    machine: Machine,
    now_ms: u64,
    nodes: Vec<SimulatedNode>,
    by_agent: BTreeMap<AgentId, usize>,
    frameworks: Vec<Framework>,
    by_framework: BTreeMap<FrameworkId, usize>,
    /// The framework of each job.
    owners: Vec<usize>,
    /// The node and handle of each running job.
    running: BTreeMap<usize, (usize, TaskHandle)>,
    events: BinaryHeap<Reverse<(u64, Event)>>,
    effects: VecDeque<Effect>,
    left: usize,
    record: Record,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(setup: &'a Setup, workload: &'a Workload) -> Result<Self, ClusterError> {
        let lending = if setup.reclaim { LendingMode::On } else { LendingMode::Off };
        let settings = Settings { step: setup.step, lending, ..Settings::default() };
        let jobs = workload.jobs.len();
        let count = setup.frameworks();
        let mut cluster = Self {
            setup,
            workload,
            profiles: workload.jobs.iter().map(|job| setup.profiles(job)).collect(),
            requests: workload.jobs.iter().map(|job| setup.request(job)).collect(),
            machine: Machine::new(settings, 1),
            now_ms: 0,
            nodes: Vec::new(),
            by_agent: BTreeMap::new(),
            frameworks: Vec::new(),
            by_framework: BTreeMap::new(),
            owners: distribute(jobs, count, setup.seed),
            running: BTreeMap::new(),
            events: BinaryHeap::new(),
            effects: VecDeque::new(),
            left: jobs,
            record: Record::new(jobs, setup.nodes),
        };
        for number in 0..count {
            cluster.subscribe(number)?;
        }
        for number in 0..setup.nodes {
            cluster.join(number)?;
        }
        cluster.update_suppression()?;
        cluster.events.push(Reverse((0, Event::Arrival(0))));
        cluster.events.push(Reverse((0, Event::Step)));
        Ok(cluster)
    }

    fn subscribe(&mut self, number: usize) -> Result<(), ClusterError> {
        let session = number as u64 + 1;
        let info = FrameworkInfo {
            name: format!("framework{number}"),
            roles: vec![format!("role{number}")],
            accepts_revocable: self.setup.reclaim,
            ..FrameworkInfo::default()
        };
        let reply = self.apply(Command::Subscribe {
            framework: None,
            info,
            suppressed: Vec::new(),
            session,
        })?;
        let Reply::Framework(framework) = reply else {
            return Err(ClusterError::Unexpected(reply));
        };
        self.by_framework.insert(framework, number);
        let caller = Caller { framework, session };
        self.frameworks.push(Framework::new(caller, self.setup.policy));
        Ok(())
    }

    fn join(&mut self, number: usize) -> Result<(), ClusterError> {
        let total = self.setup.node().into();
        let hello =
            AgentHello { hostname: format!("node{number}"), total, ..AgentHello::default() };
        let reply = self.apply(Command::AgentHello(hello))?;
        let Reply::Agent(agent) = reply else { return Err(ClusterError::Unexpected(reply)) };
        self.by_agent.insert(agent, number);
        let node = Node::new(agent, self.setup.node(), reclaim::Policy::default());
        self.nodes.push(SimulatedNode { node, generation: 0, sample_due: false });
        self.drain()
    }

    /// Runs until all jobs are finished. `progress` is called in every step.
    pub(crate) fn run(mut self, mut progress: impl FnMut(usize)) -> Result<Record, ClusterError> {
        let last = self.workload.jobs.last().map_or(0, |job| job.submitted_ms);
        let work: u64 = self.workload.jobs.iter().map(|job| job.profile.length_ms()).sum();
        // By then even a single node would have finished all jobs twice.
        let deadline = last.saturating_add(work.saturating_mul(2)).saturating_add(3_600_000);
        while self.left > 0 {
            let Some(Reverse((at, event))) = self.events.pop() else { break };
            self.wake_until(at)?;
            self.now_ms = at;
            match event {
                Event::Change(node, generation) => {
                    if self.nodes[node].generation == generation {
                        self.touch(node)?;
                    }
                }
                Event::PressureCheck(node) => self.check_pressure(node)?,
                Event::Arrival(job) => self.arrive(job)?,
                Event::Step => {
                    self.step()?;
                    progress(self.workload.jobs.len() - self.left);
                }
            }
            if at > deadline {
                let days = (at - last) / 86_400_000;
                return Err(ClusterError::NeverDone { left: self.left, days });
            }
        }
        self.record.memory_short_ms = self.nodes.iter().map(|place| place.node.short_ms()).sum();
        self.record.end(self.now_ms, self.machine.state().ledger);
        Ok(self.record)
    }

    /// Processes the core's deadlines before `at`.
    fn wake_until(&mut self, at: u64) -> Result<(), ClusterError> {
        while let Some(due) = self.machine.next_deadline() {
            let due_ms = due.as_nanos().div_ceil(1_000_000);
            if due_ms >= at {
                break;
            }
            self.now_ms = due_ms.max(self.now_ms);
            self.apply(Command::Wake)?;
            self.drain()?;
        }
        Ok(())
    }

    fn apply(&mut self, command: Command) -> Result<Reply, Refusal> {
        let mut effects = Vec::new();
        let reply = self.machine.apply(Time::from_millis(self.now_ms), command, &mut effects);
        self.effects.extend(effects);
        reply
    }

    /// Carries out all pending effects, and those that result from them.
    fn drain(&mut self) -> Result<(), ClusterError> {
        while let Some(effect) = self.effects.pop_front() {
            self.carry_out(effect)?;
        }
        Ok(())
    }

    fn carry_out(&mut self, effect: Effect) -> Result<(), ClusterError> {
        match effect {
            Effect::Agent(agent, AgentOrder::Launch(order)) => {
                self.launch(agent, order.handle, &order.payload)
            }
            Effect::Agent(agent, AgentOrder::Promote { task: handle, request, .. }) => {
                let Some(node) = self.by_agent.get(&agent).copied() else { return Ok(()) };
                self.touch(node)?;
                self.nodes[node].node.promote(handle, request.amounts);
                self.record.promotions += 1;
                self.changed(node);
                Ok(())
            }
            Effect::Agent(agent, AgentOrder::Kill { task: handle, reason, .. }) => {
                let Some(node) = self.by_agent.get(&agent).copied() else { return Ok(()) };
                self.end(node, handle, reason)
            }
            Effect::Framework(framework, FrameworkEvent::Offers(offers)) => {
                self.answer(framework, &offers)
            }
            Effect::Framework(framework, FrameworkEvent::Update(status)) => {
                self.updated(framework, &status);
                Ok(())
            }
            Effect::Framework(_, FrameworkEvent::Rescind { .. }) => {
                self.record.rescinded += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn step(&mut self) -> Result<(), ClusterError> {
        let step_ms = u64::try_from(self.setup.step.as_millis()).unwrap_or(u64::MAX).max(1);
        self.events.push(Reverse((self.now_ms + step_ms, Event::Step)));
        for node in 0..self.nodes.len() {
            self.check_pressure_if_at_rest(node)?;
            let place = &mut self.nodes[node];
            let ended = place.node.advance(self.now_ms);
            debug_assert!(ended.is_empty(), "ends come before steps");
            let agent = place.node.agent;
            let report = place.node.report(self.now_ms, self.setup.reclaim);
            self.record.observe(node, &report, self.setup.node_memory_milli.is_some());
            self.apply(Command::AgentReport(agent, Box::new(report)))?;
            self.drain()?;
        }
        self.apply(Command::Step)?;
        self.drain()?;
        self.update_suppression()?;
        let state = self.machine.state();
        let lendable = state.agents.iter().map(|agent| agent.lendable.cpus_milli());
        let busy = self.frameworks.iter().filter_map(|framework| {
            let of = state.frameworks.get(&framework.caller.framework)?;
            let active = !framework.queue.is_empty() || !of.tasks.is_empty();
            active.then(|| state.held_by(of).cpus_milli())
        });
        self.record.step(lendable, busy);
        Ok(())
    }
}

/// Distributes jobs to frameworks, depending only on the seed.
fn distribute(jobs: usize, frameworks: usize, seed: u64) -> Vec<usize> {
    let mut seed = Seed::new(seed);
    (0..jobs).map(|_| seed.below(frameworks)).collect()
}
