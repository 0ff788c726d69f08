//! An array runs while leaders die, and one of three nodes fails each of its tasks, or all nodes do.

use crate::{
    BAD, NOTICED, Planted, Violation,
    agent::{BRIEF, Defect, STEADY},
    descriptions,
    world::World,
};
use headroom_jobs::{job::Job, task::Outcome};
use headroom_proto::v1::{FailureCause, JobTask};
use headroom_types::{resources::Amounts, time::Time};
use std::{collections::BTreeMap, time::Duration};

/// Leaders die for so long.
const STORM: Duration = Duration::from_secs(20);
/// A node gets a task within this time after its pause.
const TRIED_WITHIN: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(1_200);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    defect: Defect,
    is_everywhere: bool,
    retries: u32,
    /// Whether the other nodes run batches.
    is_brief: bool,
    planted: Option<Planted>,
}

/// What has been seen of the bad node.
#[derive(Debug, Default)]
struct Observed {
    /// When its first pause after the storm is over, and how many launches it has had before that pause.
    pause: Option<(Duration, usize)>,
    is_tried_again: bool,
}

impl Scenario {
    pub(crate) fn of_seed(seed: u64, planted: Option<Planted>) -> Self {
        let causes = [FailureCause::Unspecified, FailureCause::UnknownUser, FailureCause::NoSpace];
        let (is_everywhere, round) = (seed % 4 == 3, seed / 4);
        let defect = match seed % 4 {
            0 => Defect::FailsStarts(causes[(round % 3) as usize]),
            // For a node without space, a job waits as long as it takes.
            3 if round % 2 == 1 => Defect::FailsStarts(causes[(round / 2 % 2) as usize]),
            _ => Defect::FailsTasks,
        };
        let retries = u32::from(seed % 2 == 1);
        Self { defect, is_everywhere, retries, is_brief: round % 5 == 4, planted }
    }

    /// Enough to outlast the first pause.
    const fn size(&self) -> u32 {
        match (self.is_everywhere, self.is_brief) {
            (true, _) => 60,
            (false, true) => 4_000,
            (false, false) => 800,
        }
    }

    pub(crate) fn run(&self, seed: u64) -> Result<(), Violation> {
        let mut world = World::new(seed, 3, Amounts::of(200, 64_000_000), self.planted)?;
        let broken = if self.is_everywhere { world.agents.len() } else { 1 };
        world.agents[..broken].iter_mut().for_each(|agent| agent.defect = Some(self.defect));
        world.advance()?;
        let array = descriptions::array(self.size(), if self.is_brief { BRIEF } else { STEADY });
        let array = JobTask { retries: self.retries, ..array };
        world.leader.submit("root", descriptions::framework(None, vec![array]))?;
        let mut observed = Observed::default();
        while !job(&world)?.is_finished() {
            if world.now >= LONGEST {
                let right = job(&world)?.counts().succeeded as usize;
                return Err(Violation::NotSettled { right, wrong: None });
            }
            if world.now < STORM && world.seed.per_mille(30) {
                world.doom_leader();
            }
            world.advance()?;
            self.check_set_aside(&world, &mut observed)?;
            self.check_retries(&world)?;
        }
        if !self.is_everywhere && !observed.is_tried_again {
            return Err(Violation::NotTriedAgain { at: world.now });
        }
        self.check_result(&world)
    }

    fn check_set_aside(&self, world: &World, observed: &mut Observed) -> Result<(), Violation> {
        let (at, launches) = (world.now, world.agents[0].launched.len());
        let mut until = None;
        for node in world.leader.jobs.engine.set_aside().all(Time::ZERO + at) {
            if self.is_everywhere || node.hostname != BAD {
                return Err(Violation::WronglySetAside { node: node.hostname.clone(), at });
            }
            until = Some(node.until.since(Time::ZERO));
        }
        if self.is_everywhere || at < NOTICED || observed.is_tried_again {
            return Ok(());
        }
        let pause = observed.pause.or(until.map(|until| (until, launches)));
        let (until, before) = pause.ok_or(Violation::NotSetAside { at })?;
        observed.pause = pause;
        observed.is_tried_again = launches > before;
        match observed.is_tried_again {
            true if at < until => Err(Violation::NotSetAside { at }),
            false if at > until + TRIED_WITHIN => Err(Violation::NotTriedAgain { at }),
            _ => Ok(()),
        }
    }

    /// A start that fails is free as long as another node works.
    fn check_retries(&self, world: &World) -> Result<(), Violation> {
        if self.is_everywhere || self.defect == Defect::FailsTasks {
            return Ok(());
        }
        let job = job(world)?;
        let is_charged = job.tasks.count_of(Outcome::Failed) > 0
            || job.tasks.detailed(0).any(|(_, task)| task.counted_failures > 0);
        if is_charged { Err(Violation::RetryCharged { at: world.now }) } else { Ok(()) }
    }

    /// Compares the job's result with what the nodes have done.
    fn check_result(&self, world: &World) -> Result<(), Violation> {
        let mut failures = BTreeMap::<&str, Vec<usize>>::new();
        for (number, agent) in world.agents.iter().enumerate().filter(|it| it.1.defect.is_some()) {
            agent.launched.iter().for_each(|task| failures.entry(task).or_default().push(number));
        }
        let is_start = self.defect != Defect::FailsTasks;
        for (task, nodes) in failures.iter().filter(|_| !(self.is_everywhere && is_start)) {
            if nodes.iter().skip(1).any(|node| *node == nodes[0]) {
                return Err(Violation::SameNode { task: (*task).to_owned() });
            }
        }
        let failed = match self.is_everywhere {
            true => self.size(),
            false if is_start || self.retries > 0 => 0,
            false => failures.len() as u32,
        };
        let finished: usize = world.agents.iter().map(|agent| agent.finished.len()).sum();
        let counts = job(world)?.counts();
        let found = [counts.failed, counts.succeeded, finished as u32];
        let expected = [failed, self.size() - failed, self.size() - failed];
        if found != expected {
            let difference = format!("failed, succeeded and ran: {found:?}, not {expected:?}");
            return Err(Violation::WrongAnswer { difference, history: String::new() });
        }
        Ok(())
    }
}

fn job(world: &World) -> Result<&Job, Violation> {
    world.leader.jobs.engine.job(1).ok_or_else(|| Violation::refused("job 1 is unknown"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violation(seed: u64, planted: Option<Planted>) -> Option<Violation> {
        Scenario::of_seed(seed, planted).run(seed).err()
    }

    #[test]
    fn a_bad_node_costs_no_task() {
        for seed in 0..20 {
            assert_eq!(violation(seed, None), None, "seed {seed}");
        }
    }

    #[test]
    fn each_check_of_a_bad_node_finds_its_planted_fault() {
        let found = |seed, planted| violation(seed, Some(planted)).expect("a violation");
        assert!(matches!(found(0, Planted::StartsCharged), Violation::RetryCharged { .. }));
        assert!(matches!(found(0, Planted::NeverTriedAgain), Violation::NotTriedAgain { .. }));
        assert!(matches!(found(2, Planted::NodesNotRecognized), Violation::NotSetAside { .. }));
        assert!(matches!(found(3, Planted::NodesNotRecognized), Violation::SameNode { .. }));
        assert!(matches!(found(3, Planted::FailuresOverlooked), Violation::WronglySetAside { .. }));
    }
}
