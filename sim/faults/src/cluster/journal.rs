//! A record of all events in the cluster, as they really happened. The checks read nothing else.

mod display;
mod subject;

pub(crate) use subject::Subject;

use super::{
    connection::{Client, Side},
    probabilities::Who,
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    kind::KINDS,
    task_status::{Reason, TaskState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

/// What somebody holds on a node, in thousandths; in the checks' own form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holding {
    pub(crate) amounts: [u64; KINDS],
    pub(crate) ports: Vec<u16>,
    pub(crate) volumes: Vec<String>,
}

/// One event.
#[derive(Clone, Debug)]
pub(crate) enum Entry {
    /// An allocator begins to lead.
    AllocatorStarts {
        allocator: usize,
        epoch: u32,
    },
    /// It leads no longer. `is_newest`: no other has begun to lead before.
    AllocatorDies {
        allocator: usize,
        why: &'static str,
        is_newest: bool,
    },
    /// An allocator sends something to a client, and the last message was another's.
    Speaks {
        allocator: usize,
    },
    /// An allocator writes records to the ensemble, and the last ones were another's.
    Writes {
        allocator: usize,
        node: String,
    },
    /// A process is stopped.
    Stops {
        who: Who,
        ms: u64,
    },
    /// An allocator does not reach the ensemble.
    LosesEnsemble {
        allocator: usize,
        ms: u64,
    },
    /// No agent reaches an allocator from now on.
    LosesAgents {
        allocator: usize,
    },
    /// The ensemble forgets an allocator's session.
    Expires {
        allocator: usize,
    },
    /// Somebody sets the time of day.
    ClockJumps {
        who: Who,
    },
    /// A write has failed, and the allocator restarts from its durable records.
    TermEnds,
    /// The next allocator starts without the registry, or with an older copy of it.
    RegistryLost {
        has_copy: bool,
    },
    DiskFills,
    DiskHasRoom,
    /// An operator closes the cluster. These nodes are connected.
    Secures {
        members: Vec<usize>,
    },
    /// The closed cluster refuses a node.
    ShutOut {
        node: usize,
    },
    /// What an operator reads after a start and at the end.
    Lists(Box<Listing>),
    /// An operator changes a setting; the answer says that it is durable.
    Asks {
        setting: String,
        value: String,
    },
    Answers {
        setting: String,
        value: String,
    },
    NodeIs {
        node: usize,
        amounts: [u64; KINDS],
    },
    Linked {
        node: usize,
        agent: AgentId,
        epoch: u32,
    },
    Unlinked {
        node: usize,
    },
    /// The allocator closes the newest connection of a client.
    Closes {
        client: Client,
    },
    /// The network does not carry messages to one side, or to both.
    CutOff {
        client: Client,
        ms: u64,
        to: Option<Side>,
    },
    /// An agent starts without its state directory, and ends all tasks of its node.
    NodeDiskLost {
        node: usize,
    },
    /// The disk of a node is full.
    NodeDiskFills {
        node: usize,
        ms: u64,
    },
    AgentRestarts {
        node: usize,
    },
    Reboots {
        node: usize,
    },
    Ignores {
        node: usize,
        epoch: u32,
    },
    /// From now on a task holds resources.
    Starts {
        node: usize,
        task: Arc<str>,
        holds: Holding,
        epoch: u32,
    },
    Killed {
        node: usize,
        task: Arc<str>,
        reason: Reason,
        epoch: u32,
    },
    Ends {
        node: usize,
        task: Arc<str>,
        state: TaskState,
    },
    /// An agent has something to report about a task: its update of this number.
    Reports {
        node: usize,
        task: Arc<str>,
        number: u32,
        state: TaskState,
    },
    /// An agent has removed a volume's content.
    Removes {
        node: usize,
        volume: String,
    },
    Subscribed {
        framework: usize,
        id: FrameworkId,
        failover_ms: u64,
        stands: bool,
    },
    Refused {
        framework: usize,
    },
    Unsubscribed {
        framework: usize,
    },
    TearsDown {
        framework: usize,
    },
    TornDown {
        framework: usize,
    },
    Launches {
        framework: usize,
        task: Arc<str>,
        node: usize,
        cpus_milli: u64,
    },
    /// A framework receives the answer that a launch was accepted.
    Accepted {
        framework: usize,
        task: Arc<str>,
    },
    Kills {
        framework: usize,
        task: Arc<str>,
    },
    /// A framework sends a call again.
    Repeats {
        framework: usize,
    },
    /// A framework wants this number of places for a gang, or none.
    WantsGang {
        framework: usize,
        places: u64,
    },
    /// It receives these.
    OfferedGang {
        framework: usize,
        places: u64,
    },
    /// What the tasks of a node hold, as an operator reads it.
    ListsHeld {
        node: usize,
        cpus_milli: u64,
    },
    /// A framework receives a status. Updates of agents have a number.
    Told {
        framework: usize,
        task: Arc<str>,
        number: Option<u32>,
        state: TaskState,
        reason: Reason,
    },
    /// A framework asks that a reservation or volume of this name be made or ended.
    WantsKept {
        framework: usize,
        name: String,
        kept: bool,
    },
    /// The allocator reports that it was.
    ToldKept {
        framework: usize,
        name: String,
        kept: bool,
    },
    /// There are no more faults.
    Heals,
}

/// Names of reservations and volumes, and settings, as the allocator lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    pub(crate) kept: BTreeSet<String>,
    pub(crate) settings: BTreeMap<String, String>,
}

/// All events, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    entries: Vec<(u64, Entry)>,
}

impl Journal {
    pub(crate) fn add(&mut self, now: u64, entry: Entry) {
        self.entries.push((now, entry));
    }

    /// Those from a place on.
    pub(crate) fn since(&self, place: usize) -> &[(u64, Entry)] {
        &self.entries[place..]
    }

    /// The last `count` lines about any of `subjects`; none named: about anything.
    pub(crate) fn last(&self, subjects: &[Subject], count: usize) -> Vec<String> {
        let matches = |entry: &Entry| {
            subjects.is_empty() || subjects.iter().any(|subject| entry.is_about(subject))
        };
        let lines = self.entries.iter().rev().filter(|(_, entry)| matches(entry)).take(count);
        let mut lines: Vec<_> = lines.map(|(at, entry)| line(*at, entry)).collect();
        lines.reverse();
        lines
    }
}

fn line(at: u64, entry: &Entry) -> String {
    format!("{:>5}.{:03} s  {entry}", at / 1_000, at % 1_000)
}

impl fmt::Display for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.iter().try_for_each(|(at, entry)| writeln!(f, "{}", line(*at, entry)))
    }
}
