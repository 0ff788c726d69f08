//! A server without owners. Its tasks share the CPUs by their weights, and work as fast as their shares allow.

use crate::schedule::workload::Job;
use headroom_agent_core::{
    latecomers,
    reclaim::{Action, LentTask, Policy, Reclaimer, Signals},
};
use headroom_types::{
    ids::TaskHandle,
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    time::Time,
};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub(super) struct Task<'a> {
    pub(super) handle: TaskHandle,
    pub(super) job: &'a Job,
    pub(super) since: Time,
    /// How far it has come in its job's profile.
    pub(super) done_ms: f64,
    pub(super) cpu_s: f64,
    /// In the last step.
    pub(super) cpus: f64,
    pub(super) missed_cpus: f64,
}

impl<'a> Task<'a> {
    pub(super) const fn new(handle: TaskHandle, job: &'a Job, since: Time) -> Self {
        Self { handle, job, since, done_ms: 0.0, cpu_s: 0.0, cpus: 0.0, missed_cpus: 0.0 }
    }

    fn wanted_cpus(&self) -> f64 {
        self.job.profile.at(self.done_ms as u64) as f64 / 1e3
    }

    pub(super) fn memory_milli_mib(&self) -> u64 {
        self.job.memory.as_ref().map_or(0, |memory| memory.profile.at(self.done_ms as u64))
    }

    pub(super) fn is_done(&self) -> bool {
        self.done_ms >= self.job.profile.length_ms() as f64
    }

    /// Works for a step, or to its end. Returns for how many seconds.
    pub(super) fn work(&mut self, cpus: f64, step: Duration) -> f64 {
        let wanted = self.wanted_cpus();
        let speed = if wanted > 0.0 { cpus / wanted } else { 1.0 };
        let length_ms = self.job.profile.length_ms() as f64;
        let left_s = (length_ms - self.done_ms) / 1e3 / speed;
        let seconds = left_s.min(step.as_secs_f64());
        self.done_ms =
            if seconds == left_s { length_ms } else { self.done_ms + seconds * speed * 1e3 };
        self.cpu_s += cpus * seconds;
        self.cpus = cpus;
        self.missed_cpus = wanted - cpus;
        seconds
    }
}

#[derive(Debug)]
pub(super) struct Node<'a> {
    /// The oldest first.
    pub(super) tasks: Vec<Task<'a>>,
    total: Amounts,
    reclaimer: Reclaimer,
}

impl<'a> Node<'a> {
    pub(super) fn new(total: Amounts) -> Self {
        Self { tasks: Vec::new(), total, reclaimer: Reclaimer::new(Policy::default()) }
    }

    /// The CPUs that each task gets in the next step.
    pub(super) fn shares(&self) -> Vec<f64> {
        let requests = self.tasks.iter().map(|task| task.job.request_cpus_milli);
        let in_time = latecomers::count_in_time(requests.clone(), self.total.cpus_milli());
        let weight = |(at, request): (usize, u64)| {
            request as f64 * if at < in_time { 1.0 } else { latecomers::WEIGHT }
        };
        let weights: Vec<_> = requests.enumerate().map(weight).collect();
        let mut shares: Vec<_> = self.tasks.iter().map(Task::wanted_cpus).collect();
        let mut order: Vec<_> = (0..shares.len()).collect();
        order.sort_by(|a, b| (shares[*a] / weights[*a]).total_cmp(&(shares[*b] / weights[*b])));
        let mut left_cpus = self.total.cpus();
        let mut left_weight: f64 = weights.iter().sum();
        for at in order {
            shares[at] = shares[at].min(left_cpus * weights[at] / left_weight).max(0.0);
            left_cpus -= shares[at];
            left_weight -= weights[at];
        }
        shares
    }

    fn memory_milli_mib(&self) -> u64 {
        self.tasks.iter().map(Task::memory_milli_mib).sum()
    }

    /// Runs the reclaimer's checks of one step. Removes and returns the tasks that it kills.
    pub(super) fn reclaim(&mut self, now: Time, step: Duration) -> Vec<Task<'a>> {
        let mut killed = Vec::new();
        let checks = (0..).map(|count| now + Policy::default().max_frozen * count);
        for (count, time) in checks.take_while(|time| *time < now + step).enumerate() {
            let before = killed.len();
            killed.extend(self.check(time));
            if count > 0 && killed.len() == before {
                break;
            }
        }
        killed
    }

    fn check(&mut self, now: Time) -> Vec<Task<'a>> {
        let lent = |task: &Task<'_>| LentTask {
            handle: task.handle,
            since: task.since,
            work: Duration::from_secs_f64(task.cpu_s),
            is_of_job: true,
            memory_mib: task.memory_milli_mib() / 1_000,
        };
        let lent: Vec<_> = self.tasks.iter().map(lent).collect();
        let total_milli_mib = self.total.memory_milli_mib();
        let available = total_milli_mib.saturating_sub(self.memory_milli_mib());
        let signals = Signals {
            capacity_cpus_milli: self.total.cpus_milli(),
            protected_cpus_milli: Some(0),
            memory_available_milli: Some(available * 1_000 / total_milli_mib),
            memory_total_mib: total_milli_mib / 1_000,
            lent: &lent,
        };
        let actions = self.reclaimer.check(now, &signals);
        let is_killed = |task: &mut Task<'_>| {
            actions.iter().any(|it| matches!(it, Action::Kill(handle, _) if *handle == task.handle))
        };
        self.tasks.extract_if(.., is_killed).collect()
    }

    pub(super) fn report(&self, step: Duration) -> AgentReport {
        let usage = |cpus: f64, memory_milli_mib| Usage {
            cpus_milli: Some((cpus * 1e3) as u64),
            memory_milli_mib: Some(memory_milli_mib),
        };
        let of_task = |task: &Task<'_>| TaskUsage {
            usage: usage(task.cpus, task.memory_milli_mib()),
            wait_ms: Some(task.missed_cpus * step.as_secs_f64() * 1e3),
            ..TaskUsage::default()
        };
        AgentReport {
            tasks: self.tasks.iter().map(|task| (task.handle, of_task(task))).collect(),
            usage: usage(self.tasks.iter().map(|task| task.cpus).sum(), self.memory_milli_mib()),
            system_forecast: usage(0.0, 0),
            owners_cpus_now_milli: Some(0),
            lending: self.reclaimer.is_lending(),
            ..AgentReport::default()
        }
    }
}
