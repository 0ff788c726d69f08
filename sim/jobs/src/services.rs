//! Services of three instances are changed while leaders die, links break and nodes are drained.

use crate::{
    Planted, Violation,
    agent::{Agent, SICK, Task},
    descriptions,
    leader::AGENT_TIMEOUT,
    world::World,
};
use headroom_allocator_core::{
    agent_status::{Drain, Standing},
    command::Command,
};
use headroom_types::{ids::FrameworkId, resources::Amounts};
use std::{collections::BTreeMap, time::Duration};

const INSTANCES: usize = 3;
/// Faults happen for so long after the change.
const STORM: Duration = Duration::from_secs(20);
/// After that, all has to be in order within this time.
const CALM: Duration = Duration::from_secs(300);
/// An agent that returns ends its replaced instances within this time.
const RETURN: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Weather {
    /// All services are changed, and leaders die. Only the instance that is replaced may be missing.
    Leaders,
    /// Nothing is changed, and a node is drained. No instance may be missing.
    Drain,
    /// All services are changed, and their jobs are submitted again and again. No instance may be missing.
    Redeploys,
    /// Changes, dying leaders, a drain, and broken links.
    Everything,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) services: usize,
    pub(crate) agents: usize,
    pub(crate) weather: Weather,
    /// The change of each third service never gets well.
    pub(crate) has_sick: bool,
    pub(crate) starts_first: bool,
    pub(crate) planted: Option<Planted>,
}

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) leaders: u32,
    /// From the change until all was in order.
    pub(crate) took: Duration,
    /// The fewest instances of a service that served at any time.
    pub(crate) fewest: usize,
}

impl Scenario {
    pub(crate) fn of_seed(seed: u64, planted: Option<Planted>) -> Self {
        let all = [Weather::Leaders, Weather::Drain, Weather::Everything, Weather::Redeploys];
        let weather = all[(seed % 4) as usize];
        let starts_first = weather == Weather::Redeploys || seed / 8 % 2 == 1;
        Self { services: 3, agents: 4, weather, has_sick: seed % 8 < 4, starts_first, planted }
    }

    pub(crate) fn run(&self, seed: u64) -> Result<Outcome, Violation> {
        let mut world =
            World::new(seed, self.agents, Amounts::of(16_000, 64_000_000), self.planted)?;
        let ids = (0..self.services).map(|service| self.submit(&mut world, None, service, "old"));
        let ids: Vec<_> = ids.collect::<Result<_, _>>()?;
        self.settle(&mut world, 0, |_| "old")?;
        let began = world.now;
        let is_sick = |service: usize| self.has_sick && service.is_multiple_of(3);
        let changes = self.weather != Weather::Drain;
        let change = |world: &mut World, service: usize| {
            self.submit(
                world,
                Some(ids[service]),
                service,
                if is_sick(service) { SICK } else { "new" },
            )
        };
        for service in (0..self.services).filter(|_| changes) {
            change(&mut world, service)?;
        }
        let least = match self.weather {
            Weather::Leaders => INSTANCES - 1,
            Weather::Drain | Weather::Redeploys => INSTANCES,
            Weather::Everything => 0,
        };
        let mut fewest = INSTANCES;
        while world.now < began + STORM {
            if self.weather != Weather::Redeploys {
                self.strike(&mut world, began);
            } else if world.seed.per_mille(50) {
                let service = world.seed.below(self.services);
                change(&mut world, service)?;
            }
            fewest = fewest.min(self.advance(&mut world, least)?);
        }
        let version = |service| if changes && !is_sick(service) { "new" } else { "old" };
        fewest = fewest.min(self.settle(&mut world, least, version)?);
        Ok(Outcome { leaders: world.leader.machine.epoch(), took: world.now - began, fewest })
    }

    fn submit(
        &self,
        world: &mut World,
        id: Option<FrameworkId>,
        service: usize,
        command: &str,
    ) -> Result<FrameworkId, Violation> {
        let instance = |number| {
            let mut one = descriptions::instance(service, number, command);
            if self.starts_first && self.planted != Some(Planted::StopFirst) {
                descriptions::allow_overlap(&mut one);
            }
            match self.planted {
                Some(Planted::AllAtOnce) => one.service.clear(),
                Some(Planted::NoWayBack) => one.well_within_ms = None,
                _ => {}
            }
            one
        };
        world
            .leader
            .submit("root", descriptions::framework(id, (0..INSTANCES).map(instance).collect()))
    }

    fn strike(&self, world: &mut World, began: Duration) {
        let at = world.seed.below(self.agents);
        // One dies in the middle of the change for certain.
        let is_middle = world.now == began + world.step * 12;
        if self.weather != Weather::Drain && (is_middle || world.seed.per_mille(20)) {
            world.doom_leader();
        }
        if self.weather == Weather::Everything && world.seed.per_mille(10) {
            let time = Duration::from_millis(world.seed.between(100, 1_000)) * 3;
            let is_long = world.seed.per_mille(500);
            world.cut(at, if is_long { time + AGENT_TIMEOUT } else { time });
        }
        if self.weather != Weather::Leaders && world.now == began + world.step * 5 {
            let drain = world.agents[at].id.map(|id| Command::Drain(id, Drain::default()));
            drain.into_iter().for_each(|drain| _ = world.leader.decide(drain));
        }
    }

    /// Runs until each instance serves once by its version. Returns the fewest that served.
    fn settle(
        &self,
        world: &mut World,
        least: usize,
        version: impl Fn(usize) -> &'static str,
    ) -> Result<usize, Violation> {
        let (until, mut fewest) = (world.now + CALM, INSTANCES);
        loop {
            fewest = fewest.min(self.advance(world, least)?);
            let is_right = |(agent, task): &(&Agent, &Task)| {
                task.serves()
                    && task.command == version(service_of(task))
                    && !is_excused(world, agent)
            };
            let right = alive(world).filter(is_right).count();
            if right == self.services * INSTANCES && alive(world).count() == right {
                return Ok(fewest);
            }
            if world.now > until {
                let wrong = alive(world).find(|it| !is_right(it));
                let wrong = wrong.map(|(_, task)| format!("{} ({})", task.held.name, task.command));
                return Err(Violation::NotSettled { right, wrong });
            }
        }
    }

    /// One step, and the checks that hold after each. Returns the fewest instances of a service that serve.
    fn advance(&self, world: &mut World, least: usize) -> Result<usize, Violation> {
        world.advance()?;
        let (mut serving, mut names) = (vec![0; self.services], BTreeMap::new());
        for (agent, task) in alive(world) {
            serving[service_of(task)] += usize::from(task.serves());
            // Start-first, an old launch runs on beside the new one. That it exits is checked in the end.
            let other = names.insert(&task.held.name, agent).filter(|_| !task.can_overlap);
            if other.is_some_and(|other| !self.may_double(world, [other, agent])) {
                return Err(Violation::Twice { task: task.held.name.clone(), at: world.now });
            }
        }
        match serving.into_iter().zip(0..).min().unwrap_or_default() {
            (serve, service) if serve < least => {
                Err(Violation::TooFew { service, serve, at: world.now })
            }
            (serve, _) => Ok(serve),
        }
    }

    fn may_double(&self, world: &World, agents: [&Agent; 2]) -> bool {
        self.weather != Weather::Leaders && agents.iter().any(|agent| is_excused(world, agent))
    }
}

/// Whether its instances may have successors elsewhere.
fn is_excused(world: &World, agent: &Agent) -> bool {
    let known = agent.id.and_then(|id| world.leader.machine.state().agents.get(id));
    let is_drained = known.is_some_and(|known| matches!(known.standing, Standing::Draining(_)));
    is_drained || agent.away_until.is_some() || world.now < agent.linked_at + RETURN
}

fn alive(world: &World) -> impl Iterator<Item = (&Agent, &Task)> {
    let all = world.agents.iter().flat_map(|agent| agent.tasks.values().map(move |it| (agent, it)));
    all.filter(|(_, task)| task.is_alive())
}

fn service_of(task: &Task) -> usize {
    task.held.name.split('-').next().and_then(|number| number.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_violation(planted: Option<Planted>) -> Option<(u64, Violation)> {
        (0..16).find_map(|seed| Some((seed, Scenario::of_seed(seed, planted).run(seed).err()?)))
    }

    #[test]
    fn services_stay_up_and_single() {
        assert_eq!(first_violation(None), None);
    }

    /// The old launch of a start-first replacement returns to a new leader just before its successor.
    #[test]
    fn killing_a_launch_that_was_given_up_spares_its_successor() {
        for seed in [152, 190] {
            assert_eq!(Scenario::of_seed(seed, None).run(seed).err(), None, "seed {seed}");
        }
    }

    /// It is lost during an update, and returns to a leader that dies before it is killed.
    #[test]
    fn a_lost_launch_with_an_earlier_description_is_not_adopted() {
        assert_eq!(Scenario::of_seed(866, None).run(866).err(), None);
    }

    #[test]
    fn each_check_finds_its_planted_fault() {
        let found = |planted| first_violation(Some(planted)).map(|(_, violation)| violation);
        assert!(matches!(found(Planted::AllAtOnce), Some(Violation::TooFew { .. })));
        assert!(matches!(found(Planted::StopFirst), Some(Violation::TooFew { .. })));
        assert!(matches!(found(Planted::Hasty), Some(Violation::Twice { .. })));
        assert!(matches!(found(Planted::NoKills), Some(Violation::NotSettled { .. })));
        assert!(matches!(found(Planted::NoWayBack), Some(Violation::NotSettled { .. })));
    }
}
