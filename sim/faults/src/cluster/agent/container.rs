//! A task's process and its documents. They outlive the agent's process.

use crate::cluster::{environment::Environment, message::Launch};
use headroom_agent_core::{
    exit::{Exit, FinalUsage, Outcome},
    status_update::{Checked, Kill},
    termination::Ending,
    update_queue::UpdateQueue,
};
use headroom_types::time::Time;
use std::time::Duration;
use uuid::Uuid;

/// So many updates of a task wait at most (docs/reference/limits.md).
pub(super) const MAX_UPDATES: usize = 64;

pub(super) struct Container {
    pub(super) launch: Launch,
    pub(super) process: Process,
    pub(super) has_started: bool,
    /// When the process changes next; none: not by itself.
    pub(super) changes_at: Option<u64>,
    /// The process got the signal to end.
    pub(super) is_ending: bool,
    /// Number of the results of its checks.
    pub(super) checks: u64,
    /// The documents.
    pub(super) updates: UpdateQueue,
    pub(super) kill: Option<Kill>,
    /// All updates that were made, oldest first.
    pub(super) made: Vec<Uuid>,
    /// The agent has noted why it ends the task.
    pub(super) is_killed: bool,
    /// Only for [`Planted::EndRefused`](crate::cluster::Planted::EndRefused).
    pub(super) end_is_lost: bool,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a simulated node has few containers")]
pub(super) enum Process {
    Starting,
    Running,
    /// None: nobody saw how.
    Ended(Option<Exit>),
}

impl Container {
    pub(super) fn start(env: &mut Environment, launch: Launch) -> Self {
        Self {
            launch,
            process: Process::Starting,
            has_started: false,
            changes_at: Some(env.now + env.seed.between(0, 3_000)),
            is_ending: false,
            checks: 0,
            updates: UpdateQueue::default(),
            kill: None,
            made: Vec::new(),
            is_killed: false,
            end_is_lost: false,
        }
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.process, Process::Ended(_))
    }

    /// Changes the process if its time has come.
    pub(super) fn changes(&mut self, env: &mut Environment) -> bool {
        if self.changes_at.is_none_or(|at| at > env.now) {
            return false;
        }
        self.has_started |= !self.is_ending;
        let seconds = self.launch.task.seconds;
        (self.process, self.changes_at) = match self.process {
            Process::Starting if !self.is_ending => {
                (Process::Running, seconds.map(|seconds| env.now + seconds * 1_000))
            }
            _ => {
                let outcome = match self.is_ending {
                    true => Outcome::Signaled(15),
                    false => Outcome::Exited(i32::from(env.one_in(10))),
                };
                (Process::Ended(Some(exit(outcome, self.is_ending))), None)
            }
        };
        true
    }

    /// The health of some tasks changes all the time.
    pub(super) fn check(&mut self, env: &mut Environment) -> Option<Checked> {
        let changes = self.launch.task.flaps && matches!(self.process, Process::Running);
        (changes && !env.one_in(3)).then(|| {
            self.checks += 1;
            let healthy = Some(self.checks.is_multiple_of(2));
            Checked { sequence: self.checks, healthy, is_health: true, ..Checked::default() }
        })
    }

    /// Sends the signal to end. Some processes ignore it until the end of their grace.
    pub(super) fn end(&mut self, env: &mut Environment) {
        let grace_ms = if env.one_in(3) { 30_000 } else { 500 };
        let dies_at = env.now + env.seed.between(0, grace_ms);
        if !self.has_ended() {
            self.is_ending = true;
            let earlier = self.changes_at.filter(|at| *at < dies_at);
            self.changes_at = Some(earlier.unwrap_or(dies_at));
        }
    }

    /// All processes of the task are killed.
    pub(super) const fn force(&mut self, now: u64) {
        if !self.has_ended() {
            (self.is_ending, self.changes_at) = (true, Some(now));
        }
    }

    /// The node reboots. The disk may lack updates that it was not told to keep.
    pub(super) fn lose_power(&mut self, env: &mut Environment) {
        if !self.has_ended() {
            (self.process, self.changes_at) = (Process::Ended(None), None);
        }
        if !self.updates.has_end() && self.kill.is_none() && env.one_in(2) {
            self.updates = UpdateQueue::default();
        }
    }
}

fn exit(outcome: Outcome, is_killed: bool) -> Exit {
    let mut ending = Ending::default();
    if is_killed {
        ending.request(Time::ZERO, Duration::ZERO, None);
    }
    Exit::new(outcome, &ending, [0, 0], FinalUsage::default(), Vec::new())
}
