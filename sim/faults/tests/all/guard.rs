//! The disk guard on simulated disks. `cargo xtask sim guard` runs more seeds.

use clap::ValueEnum;
use headroom_fault_sim::guard::{Planted, run};

const SEEDS: u64 = 30;

#[test]
fn the_guard_keeps_its_promises() {
    let broken: Vec<_> = (0..SEEDS).filter_map(|seed| run(seed, None).err()).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn each_planted_bug_is_found() {
    for planted in Planted::value_variants() {
        assert!((0..SEEDS).any(|seed| run(seed, Some(*planted)).is_err()), "{planted:?}");
    }
}

#[test]
fn owners_with_stalls_of_their_own_do_not_hold_a_harmless_task_back() {
    let shares: Vec<_> = (0..7).map(headroom_fault_sim::guard::harmless_share).collect();
    println!("{shares:.3?}");
    assert!(shares.iter().all(|share| *share >= 0.8), "{shares:?}");
}
