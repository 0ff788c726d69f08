//! What a seed draws before the first step: the size of the cluster, its time limits, and which
//! faults it will see. Some seeds leave a kind of fault out, so that rare combinations come up too.

use super::{fault::Fault, planted::Planted, probabilities::numbers, scenario::Scenario};
use clap::ValueEnum;
use headroom_sim::seed::Seed;
use headroom_zookeeper::registry::MAX_PART_BYTES;
use std::{collections::BTreeMap, fmt};

/// The options of one run.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// One with a disk, or three on an ensemble.
    pub(crate) allocators: usize,
    pub(crate) nodes: usize,
    pub(crate) frameworks: usize,
    pub(crate) agent_timeout_ms: u64,
    pub(crate) offer_timeout_ms: u64,
    /// The longest that a message travels.
    pub(crate) delay_ms: u64,
    /// The longest that the registry takes to write.
    pub(crate) write_ms: u64,
    /// The session timeout that the ensemble grants.
    pub(crate) session_ms: u64,
    /// The longest that a message travels between an allocator and the ensemble.
    pub(crate) ensemble_delay_ms: u64,
    /// The largest write to the ensemble.
    pub(crate) part_bytes: usize,
    /// When an operator closes the cluster; none: it stays open.
    pub(crate) closes_at_ms: Option<u64>,
    /// How often each fault strikes, of a thousand.
    pub(crate) rates: BTreeMap<Fault, u32>,
}

impl Options {
    /// Draws all options, and then leaves out what the scenario leaves out: the rest stays the same.
    pub(crate) fn draw(seed: &mut Seed, scenario: &Scenario) -> Self {
        let drawn = Self {
            allocators: [1, 3][seed.below(2)],
            nodes: seed.between(1, 5) as usize,
            frameworks: seed.between(1, 4) as usize,
            agent_timeout_ms: seed.between(10, 75) * 1_000,
            offer_timeout_ms: seed.between(5, 30) * 1_000,
            delay_ms: [5, 50, 500, 3_000][seed.below(4)],
            write_ms: [2, 20, 200, 2_000][seed.below(4)],
            session_ms: seed.between(2, 10) * 1_000,
            ensemble_delay_ms: [2, 20, 100][seed.below(3)],
            part_bytes: [300, MAX_PART_BYTES][seed.below(2)],
            closes_at_ms: closing(scenario),
            rates: BTreeMap::new(),
        };
        let rates = Fault::value_variants().iter().map(|fault| (*fault, rate(seed, fault.most())));
        let mut rates: BTreeMap<_, _> = rates.collect();
        rates.retain(|fault, rate| *rate > 0 && !scenario.without.contains(fault));
        Self {
            nodes: scenario.nodes.map_or(drawn.nodes, |most| most.min(drawn.nodes)),
            frameworks: scenario
                .frameworks
                .map_or(drawn.frameworks, |most| most.min(drawn.frameworks)),
            rates,
            ..drawn
        }
    }
}

/// Some clusters are closed in the middle of the faults.
fn closing(scenario: &Scenario) -> Option<u64> {
    let mut seed = numbers(scenario.seed, 7, 0);
    let at = seed.between(1, scenario.steps.max(1)) * 1_000;
    let is_closed = seed.below(4) == 0 || scenario.planted == Some(Planted::ClosedAtOnce);
    is_closed.then_some(at)
}

fn rate(seed: &mut Seed, most: u64) -> u32 {
    if seed.below(3) == 0 { 0 } else { seed.between(1, most) as u32 }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} nodes, {} frameworks; the agent timeout is {} s, offers expire after {} s; messages take up to \
             {} ms, writes up to {} ms; ",
            self.nodes,
            self.frameworks,
            self.agent_timeout_ms / 1_000,
            self.offer_timeout_ms / 1_000,
            self.delay_ms,
            self.write_ms,
        )?;
        match self.allocators {
            1 => write!(f, "one allocator with a disk")?,
            several => write!(
                f,
                "{several} allocators on an ensemble: sessions of {} s, messages take up to {} ms, writes have \
                 up to {} bytes",
                self.session_ms / 1_000,
                self.ensemble_delay_ms,
                self.part_bytes,
            )?,
        }
        if let Some(at) = self.closes_at_ms {
            write!(f, "; closed after {} s", at / 1_000)?;
        }
        write!(f, "; faults, of 1000:")?;
        self.rates.iter().try_for_each(|(fault, rate)| write!(f, " {fault} {rate}"))
    }
}
