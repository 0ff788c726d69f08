//! How a node measures its tasks.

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MeasurementMode {
    /// eBPF programs and cgroup files.
    Ebpf(CgroupLayout),
    /// Only cgroup files and pressure files.
    Cgroup,
    /// Only metrics of the node.
    None,
}

impl MeasurementMode {
    /// `has_ebpf`: whether the scheduler program is loaded.
    pub fn of(has_ebpf: bool, layout: CgroupLayout) -> Self {
        match (has_ebpf, layout) {
            (_, CgroupLayout::None) => Self::None,
            (false, _) => Self::Cgroup,
            (true, layout) => Self::Ebpf(layout),
        }
    }

    /// Its name on the wire.
    pub fn letter(self) -> char {
        match self {
            Self::Ebpf(CgroupLayout::Unified) => 'B',
            Self::Ebpf(_) => 'C',
            Self::Cgroup => 'E',
            Self::None => 'F',
        }
    }
}

impl std::fmt::Display for MeasurementMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(headroom_proto::measurement_mode(&self.letter().to_string()))
    }
}
