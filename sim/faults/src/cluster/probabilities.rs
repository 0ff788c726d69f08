//! Chance. Each client and each kind of fault draws from a separate sequence. So leaving one out changes the
//! rest of the run as little as possible.

use super::{connection::Client, fault::Fault};
use headroom_sim::seed::Seed;
use std::{collections::BTreeMap, fmt};

/// Who acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Who {
    /// Operators, the ensemble and the network.
    World,
    Allocator(usize),
    Agent(usize),
    Framework(usize),
}

impl From<Client> for Who {
    fn from(client: Client) -> Self {
        match client {
            Client::Agent(node) => Self::Agent(node),
            Client::Framework(framework) => Self::Framework(framework),
        }
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::World => write!(f, "the world"),
            Self::Allocator(allocator) => write!(f, "allocator {allocator}"),
            Self::Agent(node) => write!(f, "the agent of node {node}"),
            Self::Framework(framework) => write!(f, "framework {framework}"),
        }
    }
}

/// The numbers that belong to one purpose.
pub(crate) fn numbers(seed: u64, kind: u64, index: usize) -> Seed {
    let purpose = Seed::new((kind << 32) | index as u64).next();
    Seed::new(Seed::new(seed).next() ^ purpose)
}

/// The numbers of a run.
#[derive(Clone, Debug)]
pub(crate) struct Chance {
    seed: u64,
    /// Of those who do not act now.
    waiting: BTreeMap<Who, Seed>,
    /// By kind: its numbers, and how often it has struck.
    faults: BTreeMap<Fault, (Seed, u32)>,
}

impl Chance {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed, waiting: BTreeMap::new(), faults: BTreeMap::new() }
    }

    /// Takes the numbers of `next`, and keeps those of `last`.
    pub(crate) fn pass(&mut self, last: Who, numbers_of_last: Seed, next: Who) -> Seed {
        self.waiting.insert(last, numbers_of_last);
        self.waiting.remove(&next).unwrap_or_else(|| match next {
            Who::World => numbers(self.seed, 0, 0),
            Who::Allocator(allocator) => numbers(self.seed, 1, allocator),
            Who::Agent(node) => numbers(self.seed, 2, node),
            Who::Framework(framework) => numbers(self.seed, 3, framework),
        })
    }

    /// Whether a fault strikes that does so in `rate` of a thousand cases. Returns which one of its kind
    /// it is, from 1, and the numbers for its particulars.
    pub(crate) fn strikes(&mut self, fault: Fault, rate: u32) -> Option<(u32, Seed)> {
        let first = || (numbers(self.seed, 4, fault as usize), 0);
        let (numbers, struck) = self.faults.entry(fault).or_insert_with(first);
        let mut particulars = Seed::new(numbers.next());
        particulars.per_mille(rate).then(|| {
            *struck += 1;
            (*struck, particulars)
        })
    }

    /// All faults that have struck: the kind, and which one of it.
    pub(crate) fn struck(&self) -> Vec<(Fault, u32)> {
        let all = self.faults.iter();
        all.flat_map(|(fault, (_, struck))| (1..=*struck).map(|number| (*fault, number))).collect()
    }
}
