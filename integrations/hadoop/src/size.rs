//! Amounts of CPUs and memory.

use std::fmt;

use headroom_proto::v1::Resources;

/// Amounts have three decimals, and floating-point numbers are inexact.
pub(crate) const TOLERANCE: f64 = 0.0005;

/// What a daemon holds, or a machine has.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Size {
    pub(crate) cpus: f64,
    pub(crate) memory_mib: u64,
}

impl Size {
    pub(crate) fn of(resources: Option<&Resources>) -> Self {
        resources.map_or(Size::default(), |resources| Size {
            cpus: resources.cpus,
            memory_mib: resources.memory_mib as u64,
        })
    }

    pub(crate) fn fits_into(self, other: Size) -> bool {
        self.cpus <= other.cpus + TOLERANCE && self.memory_mib <= other.memory_mib
    }

    /// The larger one of each amount.
    pub(crate) fn at_least(self, other: Size) -> Size {
        Size { cpus: self.cpus.max(other.cpus), memory_mib: self.memory_mib.max(other.memory_mib) }
    }

    /// The smaller one of each amount.
    pub(crate) fn at_most(self, other: Size) -> Size {
        Size { cpus: self.cpus.min(other.cpus), memory_mib: self.memory_mib.min(other.memory_mib) }
    }

    /// What is left, and nothing where `other` has more.
    pub(crate) fn minus(self, other: Size) -> Size {
        Size {
            cpus: (self.cpus - other.cpus).max(0.0),
            memory_mib: self.memory_mib.saturating_sub(other.memory_mib),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cpus = (self.cpus * 1000.0).round() / 1000.0;
        write!(f, "{cpus} CPUs and {} MiB", self.memory_mib)
    }
}
