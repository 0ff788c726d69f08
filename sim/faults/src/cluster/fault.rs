//! The kinds of faults, and how often each may strike.

use clap::ValueEnum;
use std::fmt;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    /// An allocator dies.
    AllocatorDies,
    /// The power of a dying allocator fails: its disk may lose unsynced writes.
    PowerFails,
    /// An allocator dies while it writes to its registry.
    WriteKills,
    /// The disk of the only allocator is full for a while.
    RegistryFills,
    /// The only allocator starts again without its registry, or with an older copy of it.
    RegistryLost,
    /// An allocator stops for a while, shorter or longer than all timeouts.
    AllocatorStops,
    /// An allocator does not reach the ensemble.
    EnsembleCut,
    /// The connection to the ensemble breaks after a request.
    RequestBreaks,
    /// Most members of the ensemble fail for a while.
    EnsembleFails,
    /// An event about a new leader gets lost.
    WatchLost,
    /// Somebody sets the time of day on a machine.
    ClockJumps,
    /// An agent is started again; its tasks run on.
    AgentRestarts,
    /// An agent dies between any two of its actions.
    AgentDies,
    /// An agent stops for a while.
    AgentStops,
    /// The disk of a node is full for a while.
    NodeDiskFills,
    /// An agent starts again without its state directory.
    NodeDiskLost,
    /// A node reboots.
    NodeReboots,
    /// An agent or a framework is cut off, in both directions.
    ClientCutOff,
    /// An order of an older allocator comes late.
    LateOrder,
    /// A framework stops for a while.
    FrameworkStops,
    /// A framework repeats a call because it has lost the answer.
    CallRepeated,
    /// A connection breaks.
    ConnectionBreaks,
    /// Messages to one side of a connection do not arrive for a while.
    OneWayCut,
    /// The ensemble grants a session half of its timeout with the next connection.
    TimeoutHalved,
}

impl Fault {
    /// The largest number in a thousand steps. Of faults that strike with something else: in a thousand of those.
    pub(crate) const fn most(self) -> u64 {
        match self {
            Self::NodeReboots | Self::NodeDiskLost => 5,
            Self::RegistryFills | Self::EnsembleFails | Self::NodeDiskFills => 10,
            Self::AllocatorDies | Self::AgentRestarts | Self::AgentStops => 20,
            Self::ClientCutOff | Self::FrameworkStops => 20,
            Self::WriteKills | Self::AllocatorStops | Self::ClockJumps | Self::AgentDies => 50,
            Self::ConnectionBreaks | Self::OneWayCut | Self::CallRepeated => 50,
            Self::EnsembleCut | Self::RequestBreaks => 100,
            Self::RegistryLost | Self::LateOrder => 200,
            Self::WatchLost | Self::TimeoutHalved => 500,
            Self::PowerFails => 1_000,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}
