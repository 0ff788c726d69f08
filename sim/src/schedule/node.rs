//! A simulated node: distributes CPU among tasks, and runs the agent's own reclaiming and
//! forecasting.
//!
//! Guaranteed tasks always get what they use, because their requests fit on the node. Lent tasks
//! share the rest in proportion to their requests, as cgroups do. A task that gets only part of its usage proceeds proportionally slower. All tasks get the memory
//! they use. If that exceeds the node's memory, the reclaimer kills lent tasks; until then the node
//! is short of memory.

use super::workload::{NS_PER_MS, Profile};
use headroom_agent_core::{
    forecast::{Average, Averaging, NodeForecast, NodeTask, Settings},
    reclaim::{Action, LentTask, Policy, Reclaimer, Signals},
    usage::{Sample, rates},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    time::Time,
};
use std::{sync::Arc, time::Duration};

/// Full speed, in millionths.
const FULL_PPM: u64 = 1_000_000;

/// Interval of pressure checks, as in the real agent.
pub(crate) const CHECK_MS: u64 = 100;

/// The position in a task's usage profile.
#[derive(Debug)]
struct ProfilePosition {
    profile: Arc<Profile>,
    period: usize,
}

impl ProfilePosition {
    fn new(profile: Arc<Profile>) -> Self {
        Self { profile, period: 0 }
    }

    /// Advances to the task's own time, and returns the usage then.
    fn follow(&mut self, done_ns: u64) -> u64 {
        let periods = self.profile.periods();
        while periods.get(self.period).is_some_and(|(end, _)| end * NS_PER_MS <= done_ns) {
            self.period += 1;
        }
        periods.get(self.period).map_or(0, |(_, used)| *used)
    }

    /// The next change of the usage, in the task's own time.
    fn next_ns(&self) -> Option<u64> {
        self.profile.periods().get(self.period).map(|(end, _)| end * NS_PER_MS)
    }
}

/// A running task.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) handle: TaskHandle,
    pub(crate) job: usize,
    pub(crate) revocable: bool,
    request: Amounts,
    since: Time,
    cpu: ProfilePosition,
    /// Absent if the trace has no memory.
    memory: Option<ProfilePosition>,
    /// The task's own time, in nanoseconds.
    done_ns: u64,
    speed_ppm: u64,
    would_use_milli: u64,
    gets_milli: u64,
    cpu_ns: u64,
    memory_milli_mib: u64,
    before: Option<Sample>,
    average: Average,
}

impl Running {
    pub(crate) fn new(
        now: Time,
        handle: TaskHandle,
        job: usize,
        revocable: bool,
        request: Amounts,
        (cpu, memory): (Arc<Profile>, Option<Arc<Profile>>),
    ) -> Self {
        Self {
            handle,
            job,
            revocable,
            request,
            since: now,
            cpu: ProfilePosition::new(cpu),
            memory: memory.map(ProfilePosition::new),
            done_ns: 0,
            speed_ppm: 0,
            would_use_milli: 0,
            gets_milli: 0,
            cpu_ns: 0,
            memory_milli_mib: 0,
            before: None,
            average: Average::default(),
        }
    }

    pub(crate) const fn cpu_ns(&self) -> u64 {
        self.cpu_ns
    }

    pub(crate) const fn done_ns(&self) -> u64 {
        self.done_ns
    }

    /// The current speed, in millionths of full speed.
    pub(crate) const fn speed_ppm(&self) -> u64 {
        self.speed_ppm
    }

    fn advance(&mut self, elapsed_ms: u64) {
        // A millisecond at one millionth of full speed is a nanosecond of own time.
        self.done_ns += elapsed_ms * self.speed_ppm;
        self.cpu_ns += elapsed_ms * self.gets_milli * (NS_PER_MS / 1_000);
        self.would_use_milli = self.cpu.follow(self.done_ns);
        self.memory_milli_mib =
            self.memory.as_mut().map_or(0, |memory| memory.follow(self.done_ns));
    }

    fn is_over(&self) -> bool {
        self.cpu.next_ns().is_none()
    }

    /// The next change of usage or the task's end, at the current speed.
    fn next_change_ms(&self, now_ms: u64) -> Option<u64> {
        let memory_ns = self.memory.as_ref().and_then(ProfilePosition::next_ns);
        let next_ns = self.cpu.next_ns()?.min(memory_ns.unwrap_or(u64::MAX));
        let left_ns = next_ns.saturating_sub(self.done_ns);
        (self.speed_ppm > 0).then(|| now_ms + left_ns.div_ceil(self.speed_ppm).max(1))
    }

    fn meter(&mut self, now: Time) -> Usage {
        let sample = Sample { at: now, cpu_ns: Some(self.cpu_ns), ..Sample::default() };
        let before = self.before.replace(sample);
        let moved = before.and_then(|before| rates(&before, &sample));
        let mut usage = moved.map(|moved| moved.usage).unwrap_or_default();
        usage.memory_milli_mib = Some(self.memory_milli_mib);
        usage
    }
}

/// An action of the reclaimer that affects the core.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReclaimAction {
    Lending(bool, &'static str),
    /// Kill a task. The flag says whether memory ran out.
    Kill(TaskHandle, bool),
}

/// A simulated node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) agent: AgentId,
    capacity_milli: u64,
    memory_milli_mib: u64,
    tasks: Vec<Running>,
    last_ms: u64,
    policy: Policy,
    reclaimer: Reclaimer,
    forecast: NodeForecast,
    averaging: Averaging,
    /// When something last changed on the node, or the reclaimer last acted.
    changed_ms: u64,
    calm_ms: u64,
    /// How long the tasks used more memory than the node has.
    short_ms: u64,
}

impl Node {
    /// Creates a node. Its capacity is in thousandths.
    pub(crate) fn new(agent: AgentId, capacity: Amounts, policy: Policy) -> Self {
        let (forecast, averaging) = Settings::DEFAULT.forecast(None);
        Self {
            agent,
            capacity_milli: capacity.cpus_milli(),
            memory_milli_mib: capacity.memory_milli_mib(),
            tasks: Vec::new(),
            last_ms: 0,
            policy,
            reclaimer: Reclaimer::new(policy),
            forecast,
            averaging,
            changed_ms: 0,
            calm_ms: u64::try_from(policy.calm.as_millis()).unwrap_or(u64::MAX),
            short_ms: 0,
        }
    }

    /// How long the tasks used more memory than the node has.
    pub(crate) const fn short_ms(&self) -> u64 {
        self.short_ms
    }

    /// Free memory, in thousandths of the node's memory.
    fn memory_available_milli(&self) -> u64 {
        let free = self.memory_milli_mib.saturating_sub(self.uses_memory_milli_mib());
        let milli = u128::from(free) * 1_000 / u128::from(self.memory_milli_mib.max(1));
        u64::try_from(milli).unwrap_or(u64::MAX)
    }

    pub(crate) fn tasks(&self) -> &[Running] {
        &self.tasks
    }

    /// Current CPU usage of all tasks.
    pub(crate) fn uses_milli(&self) -> u64 {
        self.tasks.iter().map(|task| task.gets_milli).sum()
    }

    /// Current memory usage of all tasks.
    fn uses_memory_milli_mib(&self) -> u64 {
        self.tasks.iter().map(|task| task.memory_milli_mib).sum()
    }

    /// Advances all tasks to `now_ms`. Removes and returns those that have ended.
    pub(crate) fn advance(&mut self, now_ms: u64) -> Vec<Running> {
        let elapsed = now_ms - self.last_ms;
        self.last_ms = now_ms;
        if self.uses_memory_milli_mib() > self.memory_milli_mib {
            self.short_ms += elapsed;
        }
        for task in &mut self.tasks {
            task.advance(elapsed);
        }
        let ended = self.tasks.extract_if(.., |task| task.is_over()).collect();
        self.share();
        ended
    }

    pub(crate) fn start(&mut self, task: Running) {
        self.tasks.push(task);
        self.advance(self.last_ms);
    }

    pub(crate) fn stop(&mut self, handle: TaskHandle) -> Option<Running> {
        let at = self.tasks.iter().position(|task| task.handle == handle)?;
        let stopped = self.tasks.remove(at);
        self.share();
        Some(stopped)
    }

    /// Moves a task to guaranteed resources. From then on it is forecast.
    pub(crate) fn promote(&mut self, handle: TaskHandle, request: Amounts) {
        if let Some(task) = self.tasks.iter_mut().find(|task| task.handle == handle) {
            task.revocable = false;
            task.request = request;
            task.before = None;
        }
        self.share();
    }

    /// The next change of usage, or the next end of a task.
    pub(crate) fn next_change_ms(&self) -> Option<u64> {
        self.tasks.iter().filter_map(|task| task.next_change_ms(self.last_ms)).min()
    }

    fn share(&mut self) {
        let mut left = self.capacity_milli;
        for task in self.tasks.iter_mut().filter(|task| !task.revocable) {
            task.gets_milli = task.would_use_milli.min(left);
            left -= task.gets_milli;
        }
        share_by_weight(&mut self.tasks, left);
        for task in &mut self.tasks {
            let (gets, would) = (task.gets_milli, task.would_use_milli);
            task.speed_ppm = (gets * FULL_PPM).checked_div(would).unwrap_or(FULL_PPM);
        }
    }

    fn lends(&self) -> bool {
        self.tasks.iter().any(|task| task.revocable)
    }

    /// Records a change, so that the reclaimer checks again.
    pub(crate) const fn record_change(&mut self, now_ms: u64) {
        self.changed_ms = now_ms;
    }

    /// Whether further pressure checks would have no effect: nothing is lent, or nothing has
    /// changed for longer than all waiting times of the reclaimer.
    pub(crate) fn is_at_rest(&self, now_ms: u64) -> bool {
        let short = self.memory_available_milli() < self.policy.memory_freeze_milli;
        let stirred = now_ms.saturating_sub(self.changed_ms) <= self.calm_ms + CHECK_MS;
        !self.lends() || !(stirred || short)
    }

    /// Runs the reclaimer's pressure check.
    pub(crate) fn check_pressure(&mut self, now_ms: u64) -> Vec<ReclaimAction> {
        let lent: Vec<_> = self
            .tasks
            .iter()
            .filter(|task| task.revocable)
            .map(|task| LentTask {
                handle: task.handle,
                since: task.since,
                work: Duration::from_nanos(task.cpu_ns),
                is_of_job: false,
                memory_mib: task.memory_milli_mib / 1_000,
            })
            .collect();
        let guaranteed = self.tasks.iter().filter(|task| !task.revocable);
        let signals = Signals {
            capacity_cpus_milli: self.capacity_milli,
            protected_cpus_milli: Some(guaranteed.map(|task| task.gets_milli).sum()),
            memory_available_milli: Some(self.memory_available_milli()),
            memory_total_mib: self.memory_milli_mib / 1_000,
            lent: &lent,
        };
        let mut actions = Vec::new();
        for action in self.reclaimer.check(Time::from_millis(now_ms), &signals) {
            self.changed_ms = now_ms;
            match action {
                Action::Lending(on, why) => actions.push(ReclaimAction::Lending(on, why)),
                // The memory of recorded tasks does not change by that.
                Action::FreeMemory(_) | Action::Freeze(_) => {}
                Action::Kill(task, _) => {
                    let short = self.memory_available_milli() < self.policy.memory_kill_milli;
                    actions.push(ReclaimAction::Kill(task, short));
                }
            }
        }
        self.share();
        actions
    }

    /// The agent's report at the end of a step. Only lending reads forecasts, and they take most of the time.
    pub(crate) fn report(&mut self, now_ms: u64, may_lend: bool) -> AgentReport {
        let now = Time::from_millis(now_ms);
        let (mut tasks, mut guaranteed) = (Vec::new(), Vec::new());
        for task in &mut self.tasks {
            let usage = task.meter(now);
            tasks.push((task.handle, TaskUsage { usage, ..TaskUsage::default() }));
            if !task.revocable {
                let usage = self.averaging.task(now, &mut task.average, usage);
                guaranteed.push(NodeTask { task: task.handle, request: task.request, usage });
            }
        }
        let idle = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };
        let total = Amounts::of(self.capacity_milli, self.memory_milli_mib);
        if may_lend {
            self.forecast.observe(now, &guaranteed, self.averaging.system(now, idle), total);
        }
        tasks.iter_mut().for_each(|(task, of)| of.forecast = self.forecast.own_peak(*task));
        AgentReport {
            tasks,
            usage: Usage {
                cpus_milli: Some(self.uses_milli()),
                memory_milli_mib: Some(self.uses_memory_milli_mib()),
            },
            system_forecast: self.forecast.system_peak(),
            joint_forecast: self.forecast.peak_to_keep_free(),
            lending: self.reclaimer.is_lending(),
            ..AgentReport::default()
        }
    }
}

/// Distributes `room` among the lent tasks in proportion to their weights. No task gets more than
/// it would use.
fn share_by_weight(tasks: &mut [Running], mut room: u64) {
    let mut wanting: Vec<_> = tasks.iter_mut().filter(|task| task.revocable).collect();
    // Sorted by usage per weight. Tasks that need less than their share leave the rest to the
    // others.
    wanting.sort_by(|a, b| {
        let of = |task: &Running, other: &Running| {
            u128::from(task.would_use_milli) * u128::from(other.request.cpus_milli().max(1))
        };
        of(a, b).cmp(&of(b, a)).then(a.handle.cmp(&b.handle))
    });
    let mut weights: u64 = wanting.iter().map(|task| task.request.cpus_milli().max(1)).sum();
    for task in wanting {
        let weight = task.request.cpus_milli().max(1);
        let part = u128::from(room) * u128::from(weight) / u128::from(weights);
        task.gets_milli = task.would_use_milli.min(u64::try_from(part).unwrap_or(u64::MAX));
        room -= task.gets_milli;
        weights -= weight;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(number: u64, revocable: bool, request: u64, used: &[(u64, u64)]) -> Running {
        let mut profile = Profile::default();
        used.iter().for_each(|(length, cpus)| profile.push(*length, *cpus));
        let handle = TaskHandle::from_number(number);
        let profile = Arc::new(profile);
        Running::new(
            Time::ZERO,
            handle,
            number as usize,
            revocable,
            Amounts::of(request, 0),
            (profile, None),
        )
    }

    fn node() -> Node {
        Node::new(AgentId::from_number(1), Amounts::of(4_000, 1_000), Policy::default())
    }

    #[test]
    fn lent_tasks_share_the_rest_by_weight() {
        let mut node = node();
        node.start(task(1, false, 4_000, &[(1_000, 1_000), (1_000, 4_000)]));
        node.start(task(2, true, 2_000, &[(10_000, 3_000)]));
        node.start(task(3, true, 1_000, &[(10_000, 3_000)]));
        let gets = |node: &Node| node.tasks.iter().map(|t| t.gets_milli).collect::<Vec<_>>();
        assert_eq!(gets(&node), [1_000, 2_000, 1_000]);
        assert_eq!(node.next_change_ms(), Some(1_000));
        assert!(node.advance(1_000).is_empty());
        assert_eq!(gets(&node), [4_000, 0, 0]);
        assert_eq!(node.next_change_ms(), Some(2_000), "a task without CPU never ends");
        let ended = node.advance(2_000);
        assert_eq!((ended[0].job, ended[0].cpu_ns()), (1, 5_000_000_000));
        assert_eq!(gets(&node), [2_666, 1_334], "rounding loses nothing");
        node.promote(TaskHandle::from_number(3), Amounts::of(4_000, 0));
        assert_eq!(gets(&node), [1_000, 3_000]);
        assert_eq!(node.tasks[1].speed_ppm(), 1_000_000);
    }

    #[test]
    fn idle_tasks_proceed_at_full_speed() {
        let mut node = node();
        node.start(task(1, false, 4_000, &[(5_000, 4_000)]));
        node.start(task(2, true, 1_000, &[(1_000, 0)]));
        assert_eq!(node.advance(1_000).len(), 1);
    }

    #[test]
    fn lent_tasks_get_the_rest_and_the_reclaimer_rests() {
        let mut node = node();
        node.start(task(1, false, 4_000, &[(60_000, 3_000)]));
        node.start(task(2, true, 1_000, &[(60_000, 4_000)]));
        let mut checks = 0;
        let mut now = 0;
        node.record_change(now);
        while !node.is_at_rest(now) {
            now += CHECK_MS;
            node.advance(now);
            node.check_pressure(now);
            checks += 1;
        }
        assert!(checks < 100, "{checks} checks");
        assert_eq!(node.tasks[1].gets_milli, 1_000);
    }

    #[test]
    fn lack_of_memory_stops_lending_and_then_kills_lent_tasks() {
        let mut node = node();
        let with = |number, revocable, memory: &[(u64, u64)]| {
            let mut profile = Profile::default();
            memory.iter().for_each(|(length, used)| profile.push(*length, *used));
            let mut running = task(number, revocable, 1_000, &[(60_000, 100)]);
            running.memory = Some(ProfilePosition::new(Arc::new(profile)));
            running
        };
        node.start(with(1, false, &[(5_000, 400), (55_000, 700)]));
        for number in [2, 3] {
            node.start(with(number, true, &[(60_000, 150)]));
        }
        assert_eq!(node.memory_available_milli(), 300);
        assert_eq!(node.check_pressure(100), []);
        assert_eq!(
            node.next_change_ms(),
            Some(5_000),
            "the guaranteed task needs more memory then"
        );
        node.advance(5_000);
        node.record_change(5_000);
        assert_eq!(node.memory_available_milli(), 0);
        let actions = node.check_pressure(5_000);
        let youngest = TaskHandle::from_number(3);
        assert!(
            matches!(actions[..], [ReclaimAction::Lending(false, _), ReclaimAction::Kill(killed, true)] if killed == youngest)
        );
        assert!(!node.is_at_rest(60_000), "checks continue while memory is short");
        node.stop(youngest);
        assert_eq!(node.memory_available_milli(), 150);
        assert!(node.is_at_rest(60_000));
        node.advance(6_000);
        assert_eq!(node.short_ms(), 0, "all memory was used, but not more");
        let usage = node.report(6_000, true).usage;
        assert_eq!(usage.memory_milli_mib, Some(850));
    }
}
