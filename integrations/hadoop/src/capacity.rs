//! How much a NodeManager gives to containers.

use crate::size::{Size, TOLERANCE};

/// Memory of a container, in MiB. Hadoop's own 1024 leave most of it unused.
pub(crate) const CONTAINER_MIB: u64 = 512;
/// The NodeManager itself, beside its containers. Measured: 195 MiB.
pub(crate) const OVERHEAD_MIB: u64 = 512;
/// Containers wait for disks and each other, so two share a CPU.
pub(crate) const VIRTUAL_CORES_PER_CPU: f64 = 2.0;
/// An application's master and two containers run at once, also on the smallest node.
const FEWEST_VIRTUAL_CORES: u64 = 3;

/// What a NodeManager gives to containers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Capacity {
    pub(crate) memory_mib: u64,
    pub(crate) virtual_cores: u64,
}

/// A change of a running NodeManager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Resize {
    pub(crate) task_id: String,
    /// Its name in YARN.
    pub(crate) node_id: String,
    pub(crate) capacity: Capacity,
    /// After this time, the ResourceManager ends the newest containers that do not fit.
    pub(crate) timeout_ms: i64,
}

impl Capacity {
    /// Of a NodeManager that holds this much.
    pub(crate) fn of(size: Size) -> Self {
        let virtual_cores = (size.cpus * VIRTUAL_CORES_PER_CPU + TOLERANCE) as u64;
        Capacity {
            memory_mib: size.memory_mib.saturating_sub(OVERHEAD_MIB),
            virtual_cores: virtual_cores.max(FEWEST_VIRTUAL_CORES),
        }
    }

    /// Whole containers only: small changes of a forecast then change nothing.
    pub(crate) fn rounded(self) -> Self {
        Capacity { memory_mib: self.memory_mib / CONTAINER_MIB * CONTAINER_MIB, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_and_two_containers_run_at_once() {
        let capacity = |cpus| Capacity::of(Size { cpus, memory_mib: 2048 });
        assert_eq!(capacity(0.5), Capacity { memory_mib: 1536, virtual_cores: 3 });
        assert_eq!(capacity(2.6).virtual_cores, 5);
    }
}
