//! A server that only lends. Its owner gets all that it uses, and the tasks share the remaining CPUs equally.

use super::servers::Server;
use headroom_agent_core::{
    forecast::{NodeForecast, Settings},
    reclaim::{Action, LentTask, Policy, Reclaimer, Signals},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    time::Time,
};
use std::time::Duration;

/// A launch. Its times are those that it would take with all its CPUs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Task {
    pub(super) handle: TaskHandle,
    pub(super) job: usize,
    pub(super) since: Time,
    /// What it has done since its start, or since its last checkpoint.
    pub(super) unsaved: Duration,
    /// What it has to spend on loading a checkpoint before it does anything.
    pub(super) loading: Duration,
}

#[derive(Debug)]
pub(super) struct Node<'a> {
    pub(super) agent: AgentId,
    pub(super) tasks: Vec<Task>,
    server: &'a Server,
    /// What each task requests and uses.
    request: Amounts,
    owner: Amounts,
    reclaimer: Reclaimer,
    forecast: NodeForecast,
}

fn usage(amounts: Amounts) -> Usage {
    Usage {
        cpus_milli: Some(amounts.cpus_milli()),
        memory_milli_mib: Some(amounts.memory_milli_mib()),
    }
}

impl<'a> Node<'a> {
    pub(super) fn new(agent: AgentId, server: &'a Server, request: Amounts) -> Self {
        Self {
            agent,
            tasks: Vec::new(),
            server,
            request,
            owner: Amounts::ZERO,
            reclaimer: Reclaimer::new(Policy::default()),
            forecast: Settings::DEFAULT.forecast(None).0,
        }
    }

    /// The owner begins to use what it does in this step of the trace.
    pub(super) fn begin_step(&mut self, now: Time, step: usize) {
        self.owner = self.server.used(step);
        self.forecast.observe(now, &[], usage(self.owner), self.server.total);
    }

    /// The share of its request that each task gets.
    pub(super) fn speed(&self) -> f64 {
        let idle = self.server.total.minus(self.owner).cpus();
        (idle / (self.request.cpus() * self.tasks.len().max(1) as f64)).min(1.0)
    }

    fn task_cpus_milli(&self) -> u64 {
        (self.request.cpus_milli() as f64 * self.speed()) as u64
    }

    fn used(&self) -> Amounts {
        let count = self.tasks.len() as u64;
        let memory = self.request.memory_milli_mib() * count;
        self.owner.plus(Amounts::of(self.task_cpus_milli() * count, memory))
    }

    /// Runs the reclaimer's check. Removes and returns the tasks that it kills.
    pub(super) fn reclaim(&mut self, now: Time) -> Vec<Task> {
        let lent = |task: &Task| LentTask {
            handle: task.handle,
            since: task.since,
            work: task.unsaved.mul_f64(self.request.cpus()),
            is_of_job: true,
            memory_mib: self.request.memory_milli_mib() / 1_000,
        };
        let lent: Vec<_> = self.tasks.iter().map(lent).collect();
        let total = self.server.total;
        let available = total.minus(self.used()).memory_milli_mib();
        let signals = Signals {
            capacity_cpus_milli: total.cpus_milli(),
            protected_cpus_milli: Some(self.owner.cpus_milli()),
            memory_available_milli: Some(available * 1_000 / total.memory_milli_mib().max(1)),
            memory_total_mib: total.memory_milli_mib() / 1_000,
            lent: &lent,
        };
        let actions = self.reclaimer.check(now, &signals);
        let is_killed = |task: &mut Task| {
            actions.iter().any(|it| matches!(it, Action::Kill(handle, _) if *handle == task.handle))
        };
        self.tasks.extract_if(.., is_killed).collect()
    }

    pub(super) fn report(&self, step: Duration) -> AgentReport {
        let used = Amounts::of(self.task_cpus_milli(), self.request.memory_milli_mib());
        let wait_ms = Some(self.request.minus(used).cpus() * step.as_secs_f64() * 1e3);
        let of_task = TaskUsage { usage: usage(used), wait_ms, ..TaskUsage::default() };
        AgentReport {
            tasks: self.tasks.iter().map(|task| (task.handle, of_task)).collect(),
            usage: usage(self.used()),
            system_forecast: self.forecast.system_peak(),
            joint_forecast: self.forecast.peak_to_keep_free(),
            owners_cpus_now_milli: Some(self.owner.cpus_milli()),
            risk_milli: self.forecast.risk_milli(self.server.total),
            lending: self.reclaimer.is_lending(),
            ..AgentReport::default()
        }
    }
}
