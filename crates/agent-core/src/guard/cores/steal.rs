//! Notices when lent work spends the CPU allowance of a virtual machine.
//!
//! A hypervisor with a cap, or without credits, stops the whole machine. The idle class cannot help then. Steal
//! time only accrues while a CPU wants to run, so it is measured as a share of that time: a busy neighbour takes
//! the same share with and without lent work, and a cap does not.

use crate::guard::Protection;
use headroom_types::time::Time;
use std::time::Duration;

/// Stands for the owner in a limit that steal time has caused.
pub(super) const ALLOWANCE: &str = "the virtual machine's CPU allowance";
/// A window is extended until it has this many ticks.
const MIN_TICKS: u64 = 50;
/// Steal time must be too high in so many windows in a row.
const WINDOWS: u32 = 3;
const BASELINE_WEIGHT: f64 = 0.25;
const BASELINE_LIFETIME: Duration = Duration::from_secs(1_800);

/// The node's CPU time in a step.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ticks {
    pub busy: u64,
    pub stolen: u64,
}

pub(super) struct Steal {
    /// How far the share may be above its baseline.
    budget: f64,
    open: Ticks,
    /// Whether lent work ran in the open window.
    is_shared: bool,
    share: f64,
    baseline: (f64, Time),
    high_windows: u32,
}

impl Steal {
    pub(super) fn new(protection: Protection) -> Self {
        let budget = if protection == Protection::Strict { 0.02 } else { 0.05 };
        Self {
            budget,
            open: Ticks::default(),
            is_shared: false,
            share: 0.0,
            baseline: (0.0, Time::ZERO),
            high_windows: 0,
        }
    }

    /// Returns whether lent work has to give up cores.
    pub(super) fn observe(&mut self, now: Time, ticks: Ticks, lent_ran: bool) -> bool {
        self.open.busy += ticks.busy;
        self.open.stolen += ticks.stolen;
        self.is_shared |= lent_ran;
        let wanted = self.open.busy + self.open.stolen;
        if wanted < MIN_TICKS {
            return false;
        }
        self.share = std::mem::take(&mut self.open).stolen as f64 / wanted as f64;
        let is_fresh = now.since(self.baseline.1) < BASELINE_LIFETIME;
        let baseline = if is_fresh { self.baseline.0 } else { 0.0 };
        let is_shared = std::mem::take(&mut self.is_shared);
        if !is_shared {
            self.baseline = (baseline + BASELINE_WEIGHT * (self.share - baseline), now);
        }
        let is_high = is_shared && self.share > baseline + self.budget;
        self.high_windows = if is_high { self.high_windows % WINDOWS + 1 } else { 0 };
        self.high_windows == WINDOWS
    }

    /// No further core can be freed, so this much is not the doing of lent work.
    pub(super) const fn accept(&mut self, now: Time) {
        self.baseline = (self.share, now);
    }
}
