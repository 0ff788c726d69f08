//! Rungs: the levels of measuring that a node can support.

/// Where the machine has its cgroup controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CgroupLayout {
    /// All controllers are on cgroup v2.
    Unified,
    /// The controllers are on cgroup v1, with or without a v2 hierarchy.
    Legacy,
    /// The agent cannot use cgroups.
    None,
}

/// The level of measuring, from the best to the worst. Rungs A (BPF iterators) and D (no kernel
/// BTF) are not implemented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MeasurementMode {
    /// eBPF programs and cgroup v2.
    B,
    /// eBPF programs and cgroup v1.
    C,
    /// Only cgroup files and pressure files.
    E,
    /// Only metrics of the node.
    F,
}

impl MeasurementMode {
    /// The rung of a node. `programs`: whether the scheduler program is loaded.
    pub fn of(programs: bool, layout: CgroupLayout) -> Self {
        match (programs, layout) {
            (_, CgroupLayout::None) => Self::F,
            (false, _) => Self::E,
            (true, CgroupLayout::Unified) => Self::B,
            (true, CgroupLayout::Legacy) => Self::C,
        }
    }

    /// The letter used in reports.
    pub fn letter(self) -> char {
        match self {
            Self::B => 'B',
            Self::C => 'C',
            Self::E => 'E',
            Self::F => 'F',
        }
    }
}

impl std::fmt::Display for MeasurementMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.letter())
    }
}
