//! A run: its seed, and the faults, nodes and frameworks that it leaves out.

use super::{fault::Fault, planted::Planted};
use std::{collections::BTreeSet, fmt};

/// One run. The same scenario always gives the same events.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// Everything is drawn from it.
    pub seed: u64,
    /// Simulated seconds with faults. Then nothing fails any more, until all work is done.
    pub steps: u64,
    /// A fault in the allocator or an agent.
    pub planted: Option<Planted>,
    /// Maximum number of nodes.
    pub nodes: Option<usize>,
    /// Maximum number of frameworks.
    pub frameworks: Option<usize>,
    /// Faults that never strike.
    pub without: BTreeSet<Fault>,
    /// Single faults that do not strike: the kind, and which one of it, from 1.
    pub spared: BTreeSet<(Fault, u32)>,
}

impl Scenario {
    /// A run with all that the seed draws.
    #[must_use]
    pub fn new(seed: u64, steps: u64, planted: Option<Planted>) -> Self {
        Self { seed, steps, planted, ..Self::default() }
    }
}

/// The options of `cargo xtask sim` that repeat the run.
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--replay {} --steps {}", self.seed, self.steps)?;
        if let Some(planted) = self.planted {
            write!(f, " --plant {planted}")?;
        }
        if let Some(nodes) = self.nodes {
            write!(f, " --nodes {nodes}")?;
        }
        if let Some(frameworks) = self.frameworks {
            write!(f, " --frameworks {frameworks}")?;
        }
        self.without.iter().try_for_each(|fault| write!(f, " --without {fault}"))?;
        self.spared.iter().try_for_each(|(fault, number)| write!(f, " --spare {fault}:{number}"))
    }
}
