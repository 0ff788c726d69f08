//! A short form of `cargo xtask sim`, and the proof that it can fail.

use clap::ValueEnum as _;
use headroom_fault_sim::cluster::{Planted, Scenario, run, shrink, trace};

/// Simulated seconds with faults.
const STEPS: u64 = 100;

#[test]
fn a_cluster_under_faults_keeps_its_promises() {
    for seed in 0..50 {
        if let Err(failure) = run(&Scenario::new(seed, STEPS, None)) {
            panic!("{failure}");
        }
    }
}

#[test]
fn a_seed_always_gives_the_same_events() {
    // Some have a single allocator, the others three.
    for seed in 0..4 {
        let scenario = Scenario::new(seed, STEPS, None);
        let ((one, _), (two, _)) = (trace(&scenario), trace(&scenario));
        assert!(one.lines().count() > 100, "{one}");
        assert!(one == two, "seed {seed} gave two journals");
    }
}

/// They need rare combinations, and minutes. `cargo xtask sim --plant-all --steps 300` looks for all.
const RARE: [Planted; 8] = [
    Planted::RemovalForgotten,
    Planted::DyingTasksHidden,
    Planted::OldTimeoutKept,
    Planted::NodeCreatedTwice,
    Planted::NoAnswerTakenForDone,
    Planted::EndRefused,
    Planted::KillLost,
    Planted::JournalForgotten,
];

/// Where the search begins. This only saves time.
const fn first_seed(planted: Planted) -> u64 {
    match planted {
        Planted::SessionReplaced => 3,
        Planted::LeaseIgnored => 4,
        Planted::OrdersStoredLate => 6,
        Planted::VolumeRemovedEarly => 7,
        Planted::LaunchesAnsweredEarly | Planted::OldEpochsObeyed => 27,
        Planted::OldNodeTakenForOwn => 57,
        _ => 0,
    }
}

#[test]
fn planted_faults_are_found() {
    for planted in Planted::value_variants().iter().filter(|planted| !RARE.contains(planted)) {
        let first = first_seed(*planted);
        let scenario = |seed| Scenario::new(seed, STEPS, Some(*planted));
        let shows =
            |seed| run(&scenario(seed)).is_err() && run(&Scenario::new(seed, STEPS, None)).is_ok();
        assert!((first..first + 200).any(shows), "{planted} was not found");
    }
}

#[test]
fn a_failure_is_made_smaller_and_can_be_repeated() {
    let planted = Planted::ReconciliationSaysLost;
    let failure = run(&Scenario::new(1, STEPS, Some(planted)));
    let failure = failure.expect_err("the fault is planted");
    let struck = failure.struck.len();
    let smallest = shrink(failure);
    assert!(smallest.struck.len() < struck, "{struck} faults struck, and still\n{smallest}");
    let again = run(&smallest.scenario).expect_err("the same run");
    assert_eq!(again.to_string(), smallest.to_string());
}
