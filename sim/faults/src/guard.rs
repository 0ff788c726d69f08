//! Runs the agent's disk guard on a simulated disk, with an owner, a lent task and faults.
//!
//! A seed chooses the disk, the cgroup version, the protection and a sequence of phases. In each, the owner
//! is busy or idle, the lent task streams, makes small requests or rests, and the disk may be slow by itself.
//! The agent is killed at any time and returns some seconds later. The checks see only what the owner and
//! the task experienced.

mod checks;
mod node;

use clap::ValueEnum;
use headroom_agent_core::guard::{Protection, disk::Rate};
use headroom_sim::seed::Seed;
use node::{Node, Phase, TICKS_PER_S};

const PHASE_S: u64 = 150;
const PHASES: usize = 5;

/// A bug in the simulated agent, which the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Planted {
    /// A new agent leaves the limit and the freeze of a killed one in place
    LimitsNotCleared,
    /// Lent I/O is not counted, so the baseline is learnt beside it
    LentUseHidden,
    /// Lent tasks are never frozen
    FreezeIgnored,
    /// The guard is not told that an owner is blocked
    BlockedOwnerHidden,
    /// Lent work seems to go on during a pause, so the baseline is never renewed
    NeverQuiet,
}

/// Runs one seed.
///
/// # Errors
/// The first promise that was broken.
pub fn run(seed: u64, planted: Option<Planted>) -> Result<(), String> {
    let mut random = Seed::new(seed);
    let protection = if random.per_mille(300) { Protection::Strict } else { Protection::Balanced };
    let capacity = Rate {
        bytes_per_s: (random.between(200, 3_000) << 20) as f64,
        iops: random.between(5_000, 100_000) as f64,
    };
    let mut node = Node::new(protection, capacity, &mut random, planted);
    for number in 0..PHASES {
        let phase = Phase::random(&mut random);
        let ticks = PHASE_S * TICKS_PER_S;
        // Early enough that the rest of the phase shows the steady state.
        let kill_at = random.per_mille(400).then(|| random.between(0, 10 * TICKS_PER_S));
        let samples: Vec<_> =
            (0..ticks).map(|tick| node.tick(&phase, kill_at == Some(tick), &mut random)).collect();
        checks::check(&phase, &samples).map_err(|broken| {
            format!("seed {seed}, phase {number}: {broken} ({protection}, {phase:?})")
        })?;
    }
    Ok(())
}
