//! Runs the agent's disk guard on a simulated node with several disks, their owners, lent tasks and faults.
//!
//! A seed chooses the disks, the protection and a sequence of phases. In each, a disk's owners are busy, asleep or
//! gone, its lent task streams, makes small requests, syncs or rests, and the disk may be slow by itself. The agent is
//! killed at any time and returns some seconds later. The checks see only what owners and tasks experienced.

mod checks;
mod disk;

use checks::History;
use clap::ValueEnum;
use disk::{Disk, Owners, Phase, TICKS_PER_S, Traits};
use headroom_agent_core::guard::Protection;
use headroom_sim::seed::Seed;

const PHASE_S: u64 = 150;
const PHASES: usize = 5;

/// A bug in the simulated agent, which the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Planted {
    /// A new agent knows nothing of what a killed one has learned
    NothingSaved,
    /// Owners that sleep count as gone
    SleepersForgotten,
    /// Owners that are gone count as asleep
    GoneOwnersKept,
    /// Lent I/O is not counted, so the baseline is learnt beside it
    LentUseHidden,
    /// Lent tasks are never frozen
    FreezeIgnored,
    /// The guard is not told that an owner is blocked
    BlockedOwnerHidden,
    /// Lent work seems to go on during a pause, so the baseline is never renewed
    NeverQuiet,
    /// The guard is not told of bursts that no freeze could split
    OvershootHidden,
}

/// Runs one seed.
///
/// # Errors
/// The first promise that was broken.
pub fn run(seed: u64, planted: Option<Planted>) -> Result<(), String> {
    let mut random = Seed::new(seed);
    let protection = if random.per_mille(300) { Protection::Strict } else { Protection::Balanced };
    // Early enough that the rest of the phase shows the steady state.
    let kills =
        [(); PHASES].map(|()| random.per_mille(400).then(|| random.between(0, 10 * TICKS_PER_S)));
    for name in &["sda", "sdb", "sdc"][..=random.below(3)] {
        let traits = Traits::random(&mut random);
        let mut disk = Disk::new(protection, traits, planted);
        let mut history = History {
            is_claimed: false,
            has_slept: false,
            is_harmless: traits.is_harmless,
            owners_stall: traits.owners_stall,
            is_strict: protection == Protection::Strict,
        };
        for (number, kill_at) in kills.into_iter().enumerate() {
            let phase = Phase::random(&mut random);
            let tick = |tick| disk.tick(&phase, kill_at == Some(tick), &mut random);
            let samples: Vec<_> = (0..PHASE_S * TICKS_PER_S).map(tick).collect();
            checks::check(history, &phase, &samples).map_err(|broken| {
                let context = format!("{protection}, {traits:?}, {phase:?}");
                format!("seed {seed}, {name}, phase {number}: {broken} ({context})")
            })?;
            history.is_claimed = phase.is_busy() || (history.is_claimed && phase.owners_exist());
            history.has_slept = phase.owners == Owners::Asleep;
        }
    }
    Ok(())
}

/// The share of its speed that a harmless task keeps beside ten owners with stalls of their own.
#[must_use]
pub fn harmless_share(seed: u64) -> f64 {
    let mut random = Seed::new(seed);
    let traits =
        Traits { owners: 10, owners_stall: true, is_harmless: true, ..Traits::random(&mut random) };
    let phase = Phase {
        owners: Owners::Busy,
        slowness: 1.0,
        request_bytes: Some(65_536.0),
        shares_journal: false,
        syncs: true,
    };
    let mut disk = Disk::new(Protection::Balanced, traits, None);
    let ticks = 0..PHASES as u64 * PHASE_S * TICKS_PER_S;
    checks::steady_lent_share(
        &ticks.map(|_| disk.tick(&phase, false, &mut random)).collect::<Vec<_>>(),
    )
}
