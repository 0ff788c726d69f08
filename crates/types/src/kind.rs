//! The kinds of resources that can be divided. CONTRIBUTING.md lists what else a new kind needs.

/// A kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    Cpus,
    Memory,
    Disk,
    Gpus,
}

/// The number of kinds.
pub const KINDS: usize = ResourceKind::ALL.len();

impl ResourceKind {
    /// All kinds, in the order of the constants below and of every list of amounts.
    pub const ALL: [Self; 4] = [Self::Cpus, Self::Memory, Self::Disk, Self::Gpus];
    /// Their names in Mesos' API.
    pub const NAMES: [&'static str; KINDS] = ["cpus", "mem", "disk", "gpus"];
    /// Their fields in our messages.
    pub const FIELDS: [&'static str; KINDS] = ["cpus", "memory_mib", "disk_mib", "gpus"];
    /// Their names with the unit, for people.
    pub const LABELS: [&'static str; KINDS] = ["CPUs", "MiB of memory", "MiB of disk", "GPUs"];

    /// An amount with one of [`Self::LABELS`]: `1 CPU`, `2 CPUs`.
    pub fn quantity(amount: f64, label: &str) -> String {
        format!("{amount} {}", if amount == 1.0 { label.trim_end_matches('s') } else { label })
    }

    /// The kind with this name in Mesos' API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| Self::NAMES[*kind as usize] == name)
    }
}
