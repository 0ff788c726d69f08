//! Each task of an array runs once, whichever leader dies.

use crate::{Planted, Violation, agent::BRIEF, descriptions, world::World};
use headroom_allocator_service::jobs::records;
use headroom_proto::v1::{TaskRecord, TaskState};
use headroom_types::resources::Amounts;
use std::{collections::BTreeSet, time::Duration};

const LONGEST: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) size: u32,
    pub(crate) agents: usize,
    /// How often in a thousand steps the leader dies.
    pub(crate) deaths: u32,
    pub(crate) planted: Option<Planted>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Outcome {
    /// The real time that the leaders have taken.
    pub(crate) deciding: Duration,
    /// Whether tasks have shared a launch. If leaders die often enough, none learns that the tasks are short.
    pub(crate) has_batches: bool,
}

impl Scenario {
    pub(crate) const fn small(planted: Option<Planted>) -> Self {
        Self { size: 400, agents: 2, deaths: 60, planted }
    }

    pub(crate) fn run(&self, seed: u64) -> Result<Outcome, Violation> {
        let mut world = World::new(seed, self.agents, Amounts::of(800, 64_000_000), self.planted)?;
        let array = descriptions::array(self.size, BRIEF);
        world.leader.submit("root", descriptions::framework(None, vec![array]))?;
        while !world.leader.machine.state().frameworks.is_empty() && world.now < LONGEST {
            if world.seed.per_mille(self.deaths) {
                world.doom_leader();
            }
            world.advance()?;
        }
        let mut names: Vec<_> = world.agents.iter().flat_map(|agent| &agent.finished).collect();
        names.sort_unstable();
        if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(Violation::Twice { task: twice[0].clone(), at: world.now });
        }
        if names.len() != self.size as usize || world.now >= LONGEST {
            return Err(Violation::NotSettled { right: names.len(), wrong: None });
        }
        Ok(Outcome { has_batches: self.check_record(&world)?, deciding: world.deciding })
    }

    /// Each task has one successful attempt. Returns whether some have shared a launch.
    fn check_record(&self, world: &World) -> Result<bool, Violation> {
        let (leader, viewer) = (&world.leader, world.leader.viewer("root"));
        let job =
            leader.jobs.engine.job(1).ok_or_else(|| Violation::refused("job 1 is unknown"))?;
        let record = |task| records::task_out(leader.machine.state(), job, task, &viewer);
        let tasks: Vec<_> = job.task_views(0).map(record).collect();
        let successes = |task: &TaskRecord| {
            task.attempts.iter().filter(|it| it.state() == TaskState::Finished).count()
        };
        let launches = tasks.iter().flat_map(|task| &task.attempts).map(|it| &it.start_id);
        match tasks.iter().find(|task| successes(task) != 1) {
            Some(task) => Err(Violation::WrongAnswer {
                difference: format!("{task:?}"),
                history: String::new(),
            }),
            None => Ok(launches.collect::<BTreeSet<_>>().len() < tasks.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_violation(planted: Option<Planted>) -> Option<Violation> {
        (0..10).find_map(|seed| Scenario::small(planted).run(seed).err())
    }

    #[test]
    fn each_index_runs_once_only_because_its_end_is_stored() {
        for seed in 0..10 {
            let has_batches = Scenario::small(None).run(seed).map(|outcome| outcome.has_batches);
            assert_eq!(has_batches, Ok(true), "seed {seed}");
        }
        let found = first_violation(Some(Planted::NothingStored));
        assert!(matches!(found, Some(Violation::Twice { .. })), "{found:?}");
    }
}
