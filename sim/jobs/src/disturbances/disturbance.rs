//! What the cluster, an owner or another user can do to a task, as its node then reports it.

use super::{MAX_SUSPECT_STRIKES, Run};
use crate::{
    agent::{Defect, Task},
    leader::AGENT_TIMEOUT,
};
use headroom_allocator_core::{agent_status::Drain, command::Command};
use headroom_jobs::checkpoint::EXIT_CODE;
use headroom_proto::v1::{ContainerStatus, FailureCause, TimeUse};
use headroom_types::{
    ids::TaskHandle,
    task_status::{Reason, TaskState},
};
use std::time::Duration;

const FULL_FOR: Duration = Duration::from_secs(5);
const SHORT_CUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disturbance {
    Preemption,
    /// The program obeys the signal of a preemption, whether or not it has anything to save.
    SignalThenExit85,
    /// It takes the signal of a drain for a request to stop.
    SignalThenExit0,
    SupervisorKilled,
    /// A write fails, and the program with it.
    FullDisk,
    /// The program ignores that, and exits with 0.
    FullDiskIgnored,
    /// The kernel kills a child, which the program does not notice.
    NodeOutOfMemory,
    FrozenUntilTimeLimit,
    /// Its connections time out while it is paused.
    PausedThenFails,
    Reboot,
    Drain,
    LinkCut,
    NodeLost,
    NoSpaceAtStart,
    LeaderDies,
    RegistryFull,
}

impl Disturbance {
    pub(crate) const ALL: [Self; 16] = [
        Self::Preemption,
        Self::SignalThenExit85,
        Self::SignalThenExit0,
        Self::SupervisorKilled,
        Self::FullDisk,
        Self::FullDiskIgnored,
        Self::NodeOutOfMemory,
        Self::FrozenUntilTimeLimit,
        Self::PausedThenFails,
        Self::Reboot,
        Self::Drain,
        Self::LinkCut,
        Self::NodeLost,
        Self::NoSpaceAtStart,
        Self::LeaderDies,
        Self::RegistryFull,
    ];

    const fn is_suspect(self) -> bool {
        matches!(
            self,
            Self::FullDisk
                | Self::FullDiskIgnored
                | Self::NodeOutOfMemory
                | Self::FrozenUntilTimeLimit
                | Self::PausedThenFails
        )
    }

    /// Returns whether it is one that stops a task at once.
    pub(super) fn stop(self, task: &mut Task) -> bool {
        use {Reason as R, TaskState as S};
        let mut facts = ContainerStatus::default();
        let (state, reason, exit_code) = match self {
            Self::Preemption => (S::Killed, R::Preempted, None),
            Self::SignalThenExit85 => (S::Killed, R::Preempted, Some(EXIT_CODE)),
            Self::SignalThenExit0 => (S::Killed, R::AgentDraining, Some(0)),
            Self::SupervisorKilled => (S::Lost, R::ExecutorEnded, None),
            Self::Reboot => (S::Lost, R::AgentRestarted, None),
            Self::FullDisk => {
                facts.disk_was_full = true;
                (S::Failed, R::CommandFailed, Some(1))
            }
            Self::FullDiskIgnored => {
                facts.disk_was_full = true;
                (S::Finished, R::None, Some(0))
            }
            Self::NodeOutOfMemory => {
                facts.memory_kills = 1;
                facts.memory_ran_out_elsewhere = true;
                (S::Failed, R::CommandFailed, Some(137))
            }
            Self::FrozenUntilTimeLimit => {
                facts.cpu_seconds = Some(0.1);
                let frozen = TimeUse { frozen_ms: Some(3_600_000), ..TimeUse::default() };
                facts.time_use = Some(Box::new(frozen));
                (S::Failed, R::MaxCompletionTime, None)
            }
            Self::PausedThenFails => {
                facts.was_paused = true;
                (S::Failed, R::CommandFailed, Some(1))
            }
            Self::Drain
            | Self::LinkCut
            | Self::NodeLost
            | Self::NoSpaceAtStart
            | Self::LeaderDies
            | Self::RegistryFull => return false,
        };
        task.end_with(state, reason, exit_code, &facts);
        true
    }
}

impl Run<'_> {
    pub(super) fn strike(&mut self, disturbance: Disturbance) {
        let world = &mut self.world;
        let at = world.seed.below(world.agents.len());
        let running = world.agents[at].tasks.iter().filter(|(_, task)| task.runs());
        let mut victims: Vec<_> = running.map(|(handle, _)| *handle).collect();
        match disturbance {
            Disturbance::Reboot => {}
            Disturbance::Drain => {
                let Some(id) = world.agents[at].id else { return };
                // It may be draining already, or lost.
                if world
                    .leader
                    .decide(Command::Drain(id, Drain { max_grace: None, mark_gone: false }))
                    .is_err()
                {
                    return;
                }
            }
            Disturbance::LinkCut => world.cut(at, SHORT_CUT),
            Disturbance::NodeLost => world.cut(at, AGENT_TIMEOUT * 2),
            Disturbance::NoSpaceAtStart => {
                world.agents[at].defect = Some(Defect::FailsStarts(FailureCause::NoSpace));
                self.full_until = world.now + FULL_FOR;
            }
            Disturbance::LeaderDies => world.doom_leader(),
            Disturbance::RegistryFull if world.now < self.full_until => return,
            Disturbance::RegistryFull => {
                world.leader.set_full(true);
                self.full_until = world.now + FULL_FOR;
            }
            _ if victims.is_empty() => return,
            _ => victims = vec![victims[world.seed.below(victims.len())]],
        }
        for handle in victims {
            self.hit(at, handle, disturbance);
        }
    }

    fn hit(&mut self, at: usize, handle: TaskHandle, disturbance: Disturbance) {
        let Some(number) = self.sandboxes.get(&handle).map(|sandbox| sandbox.job) else { return };
        let kind = self.jobs[&number];
        let strikes = self.suspect_strikes.entry(number).or_default();
        if disturbance.is_suspect() {
            if *strikes == MAX_SUSPECT_STRIKES {
                return;
            }
            *strikes += 1;
        }
        let Some(task) = self.world.agents[at].tasks.get_mut(&handle).filter(|it| it.runs()) else {
            return;
        };
        *self.coverage.entry((disturbance, kind)).or_default() += 1;
        let gang = gang_of(&task.held.name).to_owned();
        let framework = task.held.framework;
        let is_current = self
            .world
            .leader
            .jobs
            .engine
            .job(number)
            .is_some_and(|job| job.launches.contains_key(&handle));
        if disturbance.stop(task) && kind.is_gang() && is_current && self.world.seed.per_mille(500)
        {
            // A rank fails when a peer closes its connection, often before it is killed.
            let tasks = self.world.agents.iter_mut().flat_map(|agent| agent.tasks.values_mut());
            let mut peers = tasks.filter(|it| {
                it.held.framework == framework && it.serves() && gang_of(&it.held.name) == gang
            });
            if let Some(peer) = peers.next() {
                peer.exit(1);
            }
        }
    }
}

/// What the IDs of the ranks of one gang begin with.
fn gang_of(task_id: &str) -> &str {
    let separator = if task_id.starts_with("GangArray") { '.' } else { '-' };
    task_id.split(separator).next().unwrap_or(task_id)
}
