//! What the operator sets.

use crate::model::{domain::Domain, lending::LendingMode, losses::LossLimit};
use std::time::Duration;

/// What the operator sets.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Length of a time step.
    pub step: Duration,
    /// How long an offer stands.
    pub offer_timeout: Duration,
    /// How long an agent may be silent before it is removed and its tasks are lost.
    pub agent_timeout: Duration,
    /// How many agents may be declared lost at once.
    pub agent_losses: LossLimit,
    /// Part of a node's CPUs that is never lent, in thousandths.
    pub cpu_margin_milli: u64,
    /// Part of a node's memory that is never lent, in thousandths.
    pub memory_margin_milli: u64,
    /// For how long a lent task of a job holds all that it has requested.
    pub idle_after: Duration,
    /// Whether anything is lent, until an operator decides.
    pub lending: LendingMode,
    /// Whether lent tasks are preempted for users below their fair share, and for requests that have waited for days.
    pub fair_preemption: bool,
    /// Where the allocator is; agents in other regions are for frameworks that know of regions.
    pub domain: Option<Domain>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            step: Duration::from_secs(1),
            offer_timeout: Duration::from_secs(30),
            agent_timeout: Duration::from_secs(75),
            agent_losses: LossLimit::default(),
            cpu_margin_milli: 0,
            memory_margin_milli: 100,
            idle_after: Duration::from_secs(60),
            lending: LendingMode::On,
            fair_preemption: true,
            domain: None,
        }
    }
}
