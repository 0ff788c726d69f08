//! Which disturbances a seed chooses, and when.

use std::ops::Range;

use super::random::Random;

/// The jobs need this long to start.
const FIRST_START_S: f64 = 4.0;
const MAX_GAP_S: f64 = 16.0;
/// Mostly within `session_timeout`.
const SHORT_S: Range<f64> = 2.0..11.0;
/// Beyond `session_timeout`.
const LONG_S: Range<f64> = 22.0..50.0;
/// Beyond the default `agent_timeout`.
const LOSS_S: Range<f64> = 80.0..100.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    KillAgent,
    PauseAgent,
    CutNode,
    FillNodeDisk,
    Drain,
    StopLending,
    CutLaptop,
    KillLeader,
    PauseLeader,
    CutLeader,
    FillLeaderDisk,
    KillStandby,
    CutLeaderFromZooKeeper,
    KillZooKeeper,
}

/// What a fault changes. Each part has one disturbance at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Agent(usize),
    NodeLink(usize),
    NodeDisk(usize),
    Drain(usize),
    Lending,
    LaptopLink,
    AllocatorProcess,
    AllocatorLink,
    AllocatorDisk,
    ZooKeeper,
}

impl Fault {
    pub(super) fn all(allocators: usize) -> Vec<Self> {
        let mut all = vec![
            Self::KillAgent,
            Self::PauseAgent,
            Self::CutNode,
            Self::FillNodeDisk,
            Self::Drain,
            Self::StopLending,
            Self::CutLaptop,
            Self::KillLeader,
            Self::PauseLeader,
            Self::CutLeader,
            Self::FillLeaderDisk,
        ];
        if allocators > 1 {
            all.extend([Self::KillStandby, Self::CutLeaderFromZooKeeper, Self::KillZooKeeper]);
        }
        all
    }

    /// Whether it can make the allocator lose a node.
    pub(super) const fn silences_node(self) -> bool {
        matches!(self, Self::KillAgent | Self::PauseAgent | Self::CutNode)
    }

    /// Whether users may reach no leader.
    pub(super) const fn is_outage(self) -> bool {
        matches!(
            self,
            Self::CutLaptop
                | Self::KillLeader
                | Self::PauseLeader
                | Self::CutLeader
                | Self::CutLeaderFromZooKeeper
                | Self::KillZooKeeper
        )
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Planned {
    pub(super) fault: Fault,
    /// It counts only for a node's faults.
    pub(super) node: usize,
    pub(super) time_s: Range<f64>,
}

impl Planned {
    pub(super) const fn part(&self) -> Part {
        match self.fault {
            Fault::KillAgent | Fault::PauseAgent => Part::Agent(self.node),
            Fault::CutNode => Part::NodeLink(self.node),
            Fault::FillNodeDisk => Part::NodeDisk(self.node),
            Fault::Drain => Part::Drain(self.node),
            Fault::StopLending => Part::Lending,
            Fault::CutLaptop => Part::LaptopLink,
            Fault::KillLeader | Fault::PauseLeader | Fault::KillStandby => Part::AllocatorProcess,
            Fault::CutLeader | Fault::CutLeaderFromZooKeeper => Part::AllocatorLink,
            Fault::FillLeaderDisk => Part::AllocatorDisk,
            Fault::KillZooKeeper => Part::ZooKeeper,
        }
    }
}

/// In the order of their starts. Faults are dealt like cards, so that every plan has each of them.
pub(super) fn plan(random: &mut Random, length_s: f64, allocators: usize) -> Vec<Planned> {
    assert!(length_s >= 20.0, "a drill needs at least 20 s for its disturbances");
    let mut deck = Fault::all(allocators);
    let max_gap_s = ((length_s - FIRST_START_S) / deck.len() as f64).min(MAX_GAP_S);
    let mut plan = Vec::<Planned>::new();
    let mut start_s = FIRST_START_S;
    while start_s < length_s {
        let fault = deck.swap_remove(random.below(deck.len()));
        let durations_s = match random.below(6) {
            0 | 1 if fault.silences_node() && start_s + LOSS_S.start < length_s => LOSS_S,
            2 if start_s + LONG_S.start < length_s => LONG_S,
            _ => SHORT_S,
        };
        let duration_s = random.within(durations_s);
        let time_s = start_s..(start_s + duration_s).min(length_s);
        let next = Planned { fault, node: random.below(2), time_s };
        for earlier in plan.iter_mut().filter(|earlier| earlier.part() == next.part()) {
            earlier.time_s.end = earlier.time_s.end.min(start_s);
        }
        plan.push(next);
        start_s += random.within(max_gap_s / 3.0..max_gap_s);
        if deck.is_empty() {
            deck = Fault::all(allocators);
        }
    }
    plan
}

#[test]
fn a_plan_has_every_fault_and_overlaps_only_on_different_parts() {
    for (length_s, allocators) in [(25.0, 1), (300.0, 1), (300.0, 3)] {
        for seed in 0..200 {
            let planned = plan(&mut Random::new(seed), length_s, allocators);
            assert_eq!(planned, plan(&mut Random::new(seed), length_s, allocators));
            for fault in Fault::all(allocators) {
                assert!(planned.iter().any(|it| it.fault == fault), "seed {seed}: {fault:?}");
            }
            let mut overlaps = 0;
            for (position, later) in planned.iter().enumerate() {
                assert!(!later.time_s.is_empty() && later.time_s.end <= length_s);
                for earlier in &planned[..position] {
                    if earlier.time_s.end > later.time_s.start {
                        assert_ne!(earlier.part(), later.part(), "seed {seed}");
                        overlaps += 1;
                    }
                }
            }
            assert!(overlaps > 0, "seed {seed}");
        }
    }
}
