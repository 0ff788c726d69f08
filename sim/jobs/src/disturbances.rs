//! Every disturbance against every kind of job. The programs are healthy, so no job may use a retry or fail, unless it
//! may start only once. And none may succeed with less than its whole work.

#[cfg(test)]
mod bounds;
mod checks;
mod disturbance;
mod workload;

use crate::{Planted, Violation, agent::BRIEF, world::World};
pub(crate) use disturbance::Disturbance;
use headroom_allocator_core::command::Command;
use headroom_jobs::{
    engine::{Packed, Upload, UploadKind, UploadOrder, Uploaded},
    stored::Archive,
};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    resources::Amounts,
};
use std::{collections::BTreeMap, time::Duration};
pub(crate) use workload::JobKind;

/// The steps of work of each task, and those in which it loads its data and has nothing to save.
const WORK: u64 = 80;
const LOADING: u64 = 30;
/// No disturbance begins after this time. It is past the first run of the scheduled job.
const STORM: Duration = Duration::from_secs(80);
const LONGEST: Duration = Duration::from_secs(900);
/// How often a disturbance strikes, per thousand steps.
const STRIKES_PER_MILLE: u32 = 60;
/// A job takes no more interruptions that it might have caused itself, or it would reach their bound.
const MAX_SUSPECT_STRIKES: usize = 4;

/// How often each disturbance has hit a running task of each kind of job.
pub(crate) type Coverage = BTreeMap<(Disturbance, JobKind), usize>;

/// The pairs that never met.
pub(crate) fn gaps(coverage: &Coverage) -> Vec<(Disturbance, JobKind)> {
    let all = Disturbance::ALL.iter().flat_map(|one| JobKind::ALL.map(|kind| (*one, kind)));
    all.filter(|pair| !coverage.contains_key(pair)).collect()
}

/// One attempt.
#[derive(Debug)]
struct Sandbox {
    job: u64,
    /// The steps of work in its output and in its checkpoint.
    done: u64,
}

#[derive(Debug)]
struct Run<'a> {
    world: World,
    /// By number.
    jobs: BTreeMap<u64, JobKind>,
    frameworks: BTreeMap<FrameworkId, u64>,
    sandboxes: BTreeMap<TaskHandle, Sandbox>,
    suspect_strikes: BTreeMap<u64, usize>,
    /// Each with the epoch of its leader.
    uploads: Vec<(u32, UploadOrder)>,
    /// When the disks that are full have space again.
    full_until: Duration,
    coverage: &'a mut Coverage,
}

/// One seed in each round over the disturbances mixes them all.
pub(crate) fn run(
    seed: u64,
    planted: Option<Planted>,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let only = Disturbance::ALL.get(seed as usize % (Disturbance::ALL.len() + 1)).copied();
    let mut run = Run::new(seed, planted, coverage)?;
    for kind in JobKind::ALL {
        run.submit(kind)?;
    }
    while run.world.now < STORM || run.unfinished().is_some() {
        if run.world.now >= LONGEST {
            return Err(Violation::NotSettled { right: 0, wrong: run.unfinished() });
        }
        if run.world.now < STORM && run.world.seed.per_mille(STRIKES_PER_MILLE) {
            let any = Disturbance::ALL[run.world.seed.below(Disturbance::ALL.len())];
            run.strike(only.unwrap_or(any));
        }
        run.step()?;
        run.check()?;
    }
    Ok(())
}

impl<'a> Run<'a> {
    fn new(
        seed: u64,
        planted: Option<Planted>,
        coverage: &'a mut Coverage,
    ) -> Result<Self, Violation> {
        let mut world = World::new(seed, 3, Amounts::of(4_000, 64_000_000), planted)?;
        world.advance()?;
        Ok(Self {
            world,
            jobs: BTreeMap::new(),
            frameworks: BTreeMap::new(),
            sandboxes: BTreeMap::new(),
            suspect_strikes: BTreeMap::new(),
            uploads: Vec::new(),
            full_until: Duration::ZERO,
            coverage,
        })
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.heal();
        self.world.advance()?;
        self.work();
        self.upload();
        Ok(())
    }

    fn heal(&mut self) {
        let world = &mut self.world;
        if world.now >= self.full_until {
            world.leader.set_full(false);
            world.agents.iter_mut().for_each(|agent| agent.defect = None);
        }
        let agents = world.leader.machine.state().agents.iter();
        let drained: Vec<_> =
            agents.filter(|it| !it.standing.is_active()).map(|it| it.id).collect();
        for id in drained {
            // It may still be draining.
            let _ = world.leader.decide(Command::Reactivate(id));
        }
    }

    fn work(&mut self) {
        for (handle, task) in self.world.agents.iter_mut().flat_map(|agent| &mut agent.tasks) {
            let Some(&job) = self.frameworks.get(&task.held.framework) else { continue };
            let sandbox = self.sandboxes.entry(*handle).or_insert_with(|| {
                let saved =
                    task.input.as_ref().and_then(|uri| uri.rsplit(':').next()?.parse().ok());
                let resumed = saved.filter(|_| self.jobs[&job].has_checkpoints());
                Sandbox {
                    job,
                    done: if task.command == BRIEF { WORK } else { resumed.unwrap_or(0) },
                }
            });
            if task.serves() && !self.jobs[&job].runs_for_ever() {
                sandbox.done = (sandbox.done + 1).min(WORK);
                if sandbox.done == WORK {
                    task.exit(0);
                }
            }
        }
    }

    /// The ID of each archive is the number of steps in it.
    fn answer(&self, kind: UploadKind, upload: &Upload) -> Uploaded {
        let done = self.sandboxes.get(&upload.handle).map_or(0, |sandbox| sandbox.done);
        let archive = |path: &str| Archive {
            path: path.to_owned(),
            id: done.to_string(),
            ..Archive::default()
        };
        let archives = match kind {
            UploadKind::Output => return Uploaded::Output(None),
            UploadKind::Checkpoint | UploadKind::LastCheckpoint if done < LOADING => Vec::new(),
            _ => upload.paths.iter().map(|path| archive(&path.name)).collect(),
        };
        Uploaded::Archives(Packed { archives, version: done + 1, ..Packed::default() })
    }

    fn upload(&mut self) {
        for order in self.world.finished_uploads(&mut self.uploads) {
            let answer = |upload| match self.world.is_linked(order.agent) {
                true => self.answer(order.kind, upload),
                false => Uploaded::Failed("its node is away".into()),
            };
            let answers = order.uploads.iter().map(answer).collect();
            self.world.answer_upload(order, answers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_disturbance_fails_a_job_or_uses_a_retry() {
        let mut coverage = Coverage::new();
        for seed in 0..=Disturbance::ALL.len() as u64 {
            run(seed, None, &mut coverage).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
        }
        for disturbance in Disturbance::ALL {
            assert!(coverage.keys().any(|(it, _)| *it == disturbance), "{disturbance:?} never hit");
        }
    }

    fn first_violation(disturbance: Disturbance, planted: Planted) -> Option<Violation> {
        let round = Disturbance::ALL.len() as u64 + 1;
        let mut seeds = (0..10).map(|number| number * round + disturbance as u64);
        seeds.find_map(|seed| run(seed, Some(planted), &mut Coverage::new()).err())
    }

    #[test]
    fn planted_bugs_are_found() {
        use {Disturbance as D, Planted as P, Violation as V};
        let found = first_violation(D::Preemption, P::PreemptionsCharged);
        assert!(matches!(found, Some(V::RetryCharged { .. } | V::JobFailed { .. })), "{found:?}");
        let found = first_violation(D::SignalThenExit85, P::EmptyCheckpointFails);
        assert!(matches!(found, Some(V::JobFailed { .. })), "{found:?}");
        let found = first_violation(D::FullDiskIgnored, P::FactsIgnored);
        assert!(matches!(found, Some(V::Incomplete { .. })), "{found:?}");
    }
}
