//! A user submits sweeps, cron jobs and jobs that take their results, and retries, cancels and deletes them. Each seed
//! gives the engine tiny bounds. The model has none, so the engine has to give the same results or refuse the work.
//!
//! | what fails | what each side then believes |
//! |---|---|
//! | a leader, after an upload | no record names the file, so the store deletes it; the next leader orders it again |
//! | the store is full | results and checkpoints stay on their nodes; consumers, restarts and removals of nodes wait |
//! | the store loses a file | its record stays, and its node is asked again; a consumer waits for that, or fails |
//! | the wall clock jumps | the engine goes on by monotonic time, also under the next leader |

mod model;
mod store;
mod tasks;
mod user;

use crate::{Planted, Violation, agent::Agent, world::World};
use headroom_allocator_core::{
    agent_status::{Drain, Standing},
    command::Command,
};
use headroom_jobs::{context::Now, job::Job, limits::Limits, spec::Kind};
use headroom_sim::seed::Seed;
use headroom_types::resources::Amounts;
use model::Model;
use std::time::Duration;
use store::Store;

const NODE: Amounts = Amounts::of(400, 64_000_000);
const STORM: Duration = Duration::from_secs(130);
const LONGEST: Duration = Duration::from_secs(1_500);
const DAY_MS: u64 = 86_400_000;
const TRUE_OFFSET_MS: u64 = 100 * DAY_MS;
const SHORT_RETENTION_MS: u64 = 40_000;

/// How often runs have met what they are meant to check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Coverage {
    pub(crate) results: usize,
    pub(crate) inputs: usize,
    pub(crate) resumptions: usize,
    pub(crate) refusals: usize,
    pub(crate) removed_nodes: usize,
}

struct Run<'a> {
    world: World,
    model: Model,
    store: Store,
    coverage: &'a mut Coverage,
    nodes: usize,
}

fn tiny_limits(seed: &mut Seed) -> Limits {
    Limits {
        attempts_per_task: seed.below(3),
        min_attempts: seed.below(4),
        finished_jobs: 1 + seed.below(4),
        finished_bytes: seed.below(4_000),
        finished_attempts: seed.below(20),
        jobs_with_files: 2 + seed.below(8),
        tasks_with_files: 10 + seed.below(40),
        uploads_per_order: 1 + seed.below(4),
        store_retention_ms: if seed.per_mille(300) { SHORT_RETENTION_MS } else { 7 * DAY_MS },
        ..Limits::default()
    }
}

pub(crate) fn run(
    seed: u64,
    planted: Option<Planted>,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let mut world = World::new(seed, 3, NODE, planted)?;
    let limits = tiny_limits(&mut world.seed);
    world.step = Duration::from_millis(300);
    world.leader.setup.limits = limits;
    world.leader.setup.clock_offset_ms = TRUE_OFFSET_MS;
    world.leader = world.leader.successor(world.now)?;
    let model = Model::new(Duration::from_millis(limits.store_retention_ms));
    let mut run =
        Run { nodes: world.agents.len(), world, model, store: Store::default(), coverage };
    loop {
        run.step()?;
        match run.unsettled() {
            _ if run.world.now < STORM => {}
            None => break,
            wrong if run.world.now >= LONGEST => {
                return Err(Violation::NotSettled { right: 0, wrong });
            }
            Some(_) => {}
        }
    }
    run.coverage.results += run.model.promised;
    Ok(())
}

impl Run<'_> {
    fn step(&mut self) -> Result<(), Violation> {
        self.world.advance()?;
        // What a dying leader has in memory may not be durable, and reaches nobody.
        if self.world.leader.is_dead() {
            return Ok(());
        }
        self.replace_removed_nodes();
        self.model.observe(&self.world);
        self.run_tasks()?;
        self.upload();
        self.model.observe(&self.world);
        if self.world.now < STORM {
            self.act_as_user();
            self.model.observe(&self.world);
            self.inject_faults();
        } else {
            self.store.is_full = false;
            self.world.leader.setup.clock_offset_ms = TRUE_OFFSET_MS;
        }
        self.expire();
        self.sweep();
        self.model.check_results(&self.world, &self.store)
    }

    fn inject_faults(&mut self) {
        let world = &mut self.world;
        if world.seed.per_mille(8) {
            world.doom_leader();
        }
        let at = world.seed.below(world.agents.len());
        if world.seed.per_mille(8) {
            world.cut(at, Duration::from_secs(2));
        }
        if world.seed.per_mille(if self.store.is_full { 30 } else { 8 }) {
            self.store.is_full ^= true;
        }
        // Before the first job, there is no earlier time to compare with.
        if !self.model.jobs.is_empty() && world.seed.per_mille(10) {
            world.leader.setup.clock_offset_ms =
                TRUE_OFFSET_MS - 40 * DAY_MS + world.seed.below(3) as u64 * 40 * DAY_MS;
        }
        if world.seed.per_mille(5) {
            self.store.lose_one(&mut world.seed);
        }
        if let Some(id) = world.agents[at].id
            && world.seed.per_mille(6)
        {
            let command = match world.leader.planted {
                Some(Planted::RemovalForced) => Command::MarkGone(id),
                _ => Command::Drain(id, Drain { max_grace: None, mark_gone: true }),
            };
            // It may be draining already.
            let _ = world.leader.decide(command);
        }
    }

    fn replace_removed_nodes(&mut self) {
        let state = self.world.leader.machine.state();
        for agent in &mut self.world.agents {
            if agent.id.is_some_and(|id| state.absent.get(&id) == Some(&Standing::Gone)) {
                *agent = Agent::new(self.nodes, NODE);
                self.nodes += 1;
                self.coverage.removed_nodes += 1;
            }
        }
    }

    fn expire(&mut self) {
        let leader = &mut self.world.leader;
        let ahead_ms = match leader.planted {
            Some(Planted::ClockTrusted) => {
                leader.setup.clock_offset_ms.saturating_sub(TRUE_OFFSET_MS)
            }
            _ => 0,
        };
        let _ = leader.change(|jobs, core| {
            let time = core.now.time + Duration::from_millis(ahead_ms);
            jobs.engine.expire(Now { time, ..core.now }, core.machine.state());
            jobs.repeat_lost_tasks(core);
            Ok(())
        });
    }

    /// What is still to happen.
    fn unsettled(&self) -> Option<String> {
        let engine = &self.world.leader.jobs.engine;
        let is_blocked = |job: &Job| job.waits_for().any(|dependency| dependency.is_unsatisfiable);
        let mut live =
            engine.unfinished_below(u64::MAX).filter(|job| job.summary().kind != Kind::Cron);
        if let Some(job) = live.find(|job| !is_blocked(job)) {
            return Some(format!("job {} has not finished", job.number()));
        }
        self.model.unsettled(&self.world, &self.store)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiny_bounds_lose_no_result_and_change_no_input() {
        let mut coverage = Coverage::default();
        for seed in 0..12 {
            run(seed, None, &mut coverage).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
        }
        let Coverage { results, inputs, resumptions, refusals, removed_nodes } = coverage;
        assert!(
            [results, inputs, resumptions, refusals, removed_nodes].iter().all(|it| *it >= 5),
            "{coverage:?}"
        );
    }

    #[test]
    fn planted_bugs_are_found() {
        let finds = |planted, is_expected: fn(&Violation) -> bool| {
            let mut violations =
                (0..20).filter_map(|seed| run(seed, Some(planted), &mut Coverage::default()).err());
            assert!(violations.any(|violation| is_expected(&violation)), "{planted:?}");
        };
        for planted in [Planted::ResultsNotStored, Planted::ClockTrusted, Planted::RemovalForced] {
            finds(planted, |it| matches!(it, Violation::ResultLost { .. }));
        }
        finds(Planted::InputIncomplete, |it| matches!(it, Violation::WrongInput { .. }));
        finds(Planted::LastCheckpointSkipped, |it| matches!(it, Violation::WorkLost { .. }));
    }
}
