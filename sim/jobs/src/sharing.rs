//! One user fills a lent cluster with endless tasks, and three more arrive. The checks read only what the nodes see.
//!
//! | what happens between a preemption and the start | what must follow |
//! |---|---|
//! | the victim ignores its signal | it is killed when its time is over, and nobody else is preempted in its place |
//! | the leader dies | the next one finishes the work, and preempts no more of the old tasks than was needed |
//! | the waiting job is cancelled | its capacity goes back to the others |
//! | the owner takes the reserved node back | the job starts on another one |
//! | the first user's tasks may start only once | they are preempted all the same, and fail |

use crate::{Planted, Violation, agent::STUBBORN, descriptions, world::World};
use headroom_allocator_core::{command::Command, effect::AgentOrder};
use headroom_jobs::{engine::Selected, task::Outcome};
use headroom_proto::v1::{FrameworkInfo, JobTask};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::{AgentReport, Usage},
    resources::Amounts,
    task_status::{Reason, TaskState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const NODES: usize = 4;
/// Of 8 CPUs, a node lends 7.6.
const SLOTS_A_NODE: u64 = 7;
const NODE: Amounts = Amounts::of(8_000, 64_000_000);
const WIDE_CPUS: u64 = 4;
const ARRIVAL: Duration = Duration::from_secs(15);
/// No fault begins after this time.
const CALM: Duration = Duration::from_secs(90);
/// Two rounds of stubborn victims later, all have their shares.
const SETTLED: Duration = Duration::from_secs(480);
const END: Duration = Duration::from_secs(560);
const OWNER_STAYS: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    ignores_signal: bool,
    no_requeue: bool,
    kills_leader: bool,
    cancels: bool,
    owner_returns: bool,
    /// There is capacity for all.
    is_roomy: bool,
    planted: Option<Planted>,
}

#[derive(Debug, Default)]
struct Run {
    users: BTreeMap<FrameworkId, &'static str>,
    wide_job: Option<u64>,
    preempted: BTreeMap<TaskHandle, Duration>,
    /// The first user's tasks when the others arrive.
    old_tasks: BTreeSet<TaskHandle>,
    /// The node that its owner uses, and until when.
    owner: Option<(usize, Duration)>,
    has_struck: bool,
}

impl Scenario {
    pub(crate) const fn of_seed(seed: u64, planted: Option<Planted>) -> Self {
        Self {
            ignores_signal: seed & 1 > 0,
            no_requeue: seed & 2 > 0,
            kills_leader: seed & 4 > 0,
            cancels: seed & 8 > 0,
            owner_returns: seed & 16 > 0,
            is_roomy: seed % 11 == 10,
            planted,
        }
    }

    /// Returns how many tasks were preempted.
    pub(crate) fn run(&self, seed: u64) -> Result<usize, Violation> {
        let mut world = World::new(seed, NODES, NODE, self.planted)?;
        world.step = Duration::from_millis(500);
        for agent in &mut world.agents {
            agent.lends_only = true;
            agent.node_report = report(0);
        }
        let mut run = Run::default();
        let tasks = if self.is_roomy { 2 } else { 12 };
        for role in ["one", "two", "three"] {
            let array =
                descriptions::array(tasks, if self.ignores_signal { STUBBORN } else { "work" });
            run.submit(
                &mut world,
                ("ann", role),
                1,
                JobTask { no_requeue: self.no_requeue, ..array },
            )?;
        }
        while world.now < END {
            world.advance()?;
            let last =
                world.agents.iter().find_map(|agent| agent.tasks.keys().next_back().copied());
            if self.planted == Some(Planted::Restless)
                && world.now == SETTLED
                && let Some(task) = last
            {
                world.leader.decide(Command::Move(task)).map_err(Violation::refused)?;
            }
            if world.now == ARRIVAL {
                run.old_tasks =
                    world.agents.iter().flat_map(|agent| agent.tasks.keys().copied()).collect();
                run.submit(&mut world, ("bob", "*"), 1, descriptions::array(tasks * 2, "work"))?;
                run.submit(&mut world, ("cy", "*"), 1, descriptions::array(tasks * 2, "work"))?;
                run.wide_job = Some(run.submit(
                    &mut world,
                    ("dan", "*"),
                    WIDE_CPUS,
                    descriptions::task("wide", "work"),
                )?);
            }
            if let Some(node) = self.check_preemptions(&world, &mut run)? {
                self.strike(&mut world, &mut run, node);
            }
            self.go_on(&mut world, &mut run);
        }
        self.check_end(&world, &run)?;
        Ok(run.preempted.len())
    }

    /// Returns the agent of a new victim, if there is one.
    fn check_preemptions(
        &self,
        world: &World,
        run: &mut Run,
    ) -> Result<Option<AgentId>, Violation> {
        let mut node = None;
        for (agent, order) in &world.leader.orders {
            let AgentOrder::Kill { task, reason: Reason::Preempted, .. } = order else { continue };
            if run.preempted.insert(*task, world.now).is_some() {
                continue;
            }
            let at = world.now;
            let mut tasks = world.agents.iter().filter_map(|agent| agent.tasks.get(task));
            let user = tasks.next().map(|it| run.users[&it.held.framework]);
            // When an owner takes a node, the others may be above their new shares.
            let is_below_share = user.is_some_and(|user| user != "ann") && !self.owner_returns;
            if self.is_roomy || is_below_share || at >= SETTLED {
                return Err(Violation::NeedlessPreemption { task: task.to_string(), at });
            }
            node = node.or(Some(*agent));
        }
        Ok(node)
    }

    /// The faults that follow the first preemption.
    fn strike(&self, world: &mut World, run: &mut Run, agent: AgentId) {
        if std::mem::replace(&mut run.has_struck, true) {
            return;
        }
        if let Some(number) = run.wide_job.take_if(|_| self.cancels) {
            let selected = Selected { number, task_id: None };
            let cancelled =
                world.leader.change(|jobs, core| jobs.cancel(core, &selected, ("dan", None, None)));
            run.wide_job = cancelled.is_err().then_some(number);
        }
        if self.kills_leader {
            world.doom_leader();
        }
        if self.owner_returns {
            let node = world.agents.iter().position(|it| it.id == Some(agent)).unwrap_or(0);
            world.agents[node].node_report = report(NODE.cpus_milli());
            run.owner = Some((node, world.now + OWNER_STAYS));
        }
    }

    fn go_on(&self, world: &mut World, run: &mut Run) {
        if self.kills_leader && world.now > ARRIVAL && world.now < CALM && world.seed.per_mille(10)
        {
            world.doom_leader();
        }
        if let Some((node, _)) = run.owner {
            let alive = world.agents[node].tasks.values_mut().filter(|task| task.is_alive());
            alive.for_each(|task| task.end(TaskState::Killed, Reason::Preempted));
        }
        if let Some((node, _)) = run.owner.take_if(|(_, until)| world.now >= *until) {
            world.agents[node].node_report = report(0);
        }
    }

    fn check_end(&self, world: &World, run: &Run) -> Result<(), Violation> {
        let mut cpus = BTreeMap::new();
        for task in
            world.agents.iter().flat_map(|agent| agent.tasks.values()).filter(|it| it.serves())
        {
            *cpus.entry(run.users[&task.held.framework]).or_insert(0) +=
                task.held.request.amounts.cpus_milli() / 1_000;
        }
        let slots = NODES as u64 * SLOTS_A_NODE;
        let persons = 3 + u64::from(run.wide_job.is_some());
        let share = if self.is_roomy { 4 } else { slots / persons };
        let wide = run.wide_job.map(|_| ("dan", WIDE_CPUS));
        for (user, owed) in [("bob", share), ("cy", share)].into_iter().chain(wide) {
            let held = cpus.get(user).copied().unwrap_or(0);
            if held < owed {
                return Err(Violation::BelowShare { user, held, owed });
            }
        }
        let used = cpus.values().sum();
        if !self.is_roomy && used < slots {
            return Err(Violation::BelowShare { user: "everybody", held: used, owed: slots });
        }
        let jobs = (1..=3).filter_map(|number| world.leader.jobs.engine.job(number));
        let failed: usize = jobs.map(|job| job.tasks.count_of(Outcome::Failed)).sum();
        if failed > 0 && !self.no_requeue {
            return Err(Violation::RetryCharged { at: world.now });
        }
        // Each other user needs at most its share of the first one's tasks, and the wide job no more than its size.
        let needed = 2 * (slots / 3 + 1) + WIDE_CPUS;
        // A new leader gives free capacity away before all agents are back and it knows the shares.
        let mut counted = run
            .preempted
            .iter()
            .filter(|(task, _)| !self.kills_leader || run.old_tasks.contains(task));
        match counted.nth(needed as usize) {
            Some((task, at)) if !self.owner_returns => {
                Err(Violation::NeedlessPreemption { task: task.to_string(), at: *at })
            }
            _ => Ok(()),
        }
    }
}

impl Run {
    /// Returns the job's number.
    fn submit(
        &mut self,
        world: &mut World,
        (user, role): (&'static str, &str),
        cpus: u64,
        mut task: JobTask,
    ) -> Result<u64, Violation> {
        task.wanted.get_or_insert_default().resources.get_or_insert_default().cpus = cpus as f64;
        let framework = FrameworkInfo {
            name: format!("{user}-{role}"),
            role: role.to_owned(),
            only_revocable: true,
            accepts_revocable: true,
            ..descriptions::framework(None, vec![task])
        };
        let is_split = world.leader.planted == Some(Planted::SharesByRole);
        let owner = if is_split { format!("{user}-{role}") } else { user.to_owned() };
        let id = world.leader.submit(&owner, framework)?;
        self.users.insert(id, user);
        Ok(world.leader.jobs.engine.of_framework(id).map_or(0, |job| job.number()))
    }
}

fn report(owners_cpus_milli: u64) -> AgentReport {
    let usage = Usage { cpus_milli: Some(owners_cpus_milli), memory_milli_mib: Some(0) };
    AgentReport {
        usage,
        system_forecast: usage,
        owners_cpus_now_milli: Some(owners_cpus_milli),
        lending: true,
        ..AgentReport::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_gets_a_share_whatever_follows_the_preemption() {
        for seed in [0, 1, 2, 5, 8, 10, 16, 31] {
            let scenario = Scenario::of_seed(seed, None);
            let preempted = scenario.run(seed).map(|count| count > 0);
            assert_eq!(preempted, Ok(!scenario.is_roomy), "seed {seed}: {scenario:?}");
        }
    }

    #[test]
    fn each_check_finds_its_planted_bug() {
        let found = |planted| Scenario::of_seed(0, Some(planted)).run(0).unwrap_err();
        assert!(matches!(found(Planted::NoPreemption), Violation::BelowShare { .. }));
        assert!(matches!(found(Planted::SharesByRole), Violation::BelowShare { .. }));
        assert!(matches!(found(Planted::PreemptionsCharged), Violation::RetryCharged { .. }));
        assert!(matches!(found(Planted::Restless), Violation::NeedlessPreemption { .. }));
    }
}
