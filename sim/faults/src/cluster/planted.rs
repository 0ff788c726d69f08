//! Faults that are planted between the core, its gate and the simulated world, to prove that the
//! checks find them.

use clap::ValueEnum;
use headroom_allocator_core::effect::{AgentOrder, Effect, FrameworkEvent};
use std::fmt;

/// A planted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Planted {
    /// Reconciliation answers LOST for tasks whose agent has not come back yet.
    ReconciliationSaysLost,
    /// An agent removes a volume before the registry knows.
    VolumeRemovedEarly,
    /// The allocator reports an operation as finished before the registry knows.
    OperationReportedEarly,
    /// The registry forgets which frameworks were removed.
    RemovalForgotten,
    /// An agent that returns does not name its dying tasks.
    DyingTasksHidden,
    /// The stream of a framework has no room for the answers to one call.
    ShortQueue,
    /// All effects leave before their records are durable.
    EffectsLeaveEarly,
    /// A framework's launches are answered before an agent has stored them.
    LaunchesAnsweredEarly,
    /// A leader that was replaced still writes to the registry.
    DeposedLeaderWrites,
    /// A leader goes on until the ensemble tells it that its session has expired.
    LeaseIgnored,
    /// An allocator judges its lease by the time of day.
    LeaseByTimeOfDay,
    /// The lease rests on the session timeout that was asked for, not on the granted one.
    TimeoutNotGranted,
    /// The lease rests on the first session timeout, though the ensemble has granted a shorter one since.
    OldTimeoutKept,
    /// After a request without an answer, a candidate creates a second node in the same session.
    NodeCreatedTwice,
    /// A candidate takes the node of its last session for its own.
    OldNodeTakenForOwn,
    /// Requests of an expired session are done in the allocator's next one.
    OldRequestsInNewSession,
    /// The ensemble replaces a session when its connection breaks, and nobody notices.
    SessionReplaced,
    /// A standby waits for events only, and some get lost.
    WaitsForever,
    /// A standby watches the candidate before it, and leads when that one is gone.
    OnlyPredecessorWatched,
    /// The next leader goes on with the epoch of the last one.
    EpochNotRaised,
    /// A leader reads from members that lag behind.
    StaleRead,
    /// A write without an answer is taken for done.
    NoAnswerTakenForDone,
    /// An allocator that no agent reaches goes on leading.
    LeadsWithoutAgents,
    /// Some acknowledgements never reach the agent.
    AcknowledgementsLost,
    /// The end of a task is refused while too many of its updates wait.
    EndRefused,
    /// An agent reports the newest state only after the older updates are acknowledged.
    NewestStateWaits,
    /// A kill gets lost on a full disk.
    KillLost,
    /// The next agent does not read the orders that the last one had stored.
    JournalForgotten,
    /// An agent obeys allocators that another one has replaced.
    OldEpochsObeyed,
    /// An agent confirms a launch order before it has stored it.
    OrdersStoredLate,
    /// The cluster is closed before its members have heard of it.
    ClosedAtOnce,
    /// A gang is offered some of its places.
    GangHalfPlaced,
    /// The tasks of a repeated call are reported as lost, though the first call launched them.
    RepeatedLaunchesLost,
}

impl Planted {
    /// Whether an effect leaves before its record is durable.
    pub(crate) const fn leaves_early(self, effect: &Effect) -> bool {
        match self {
            Self::EffectsLeaveEarly => !matches!(effect, Effect::Persist(_)),
            Self::VolumeRemovedEarly => {
                matches!(effect, Effect::Agent(_, AgentOrder::DestroyVolume { .. }))
            }
            Self::OperationReportedEarly => {
                matches!(effect, Effect::Framework(_, FrameworkEvent::Operation(_)))
            }
            _ => false,
        }
    }
}

impl fmt::Display for Planted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}
