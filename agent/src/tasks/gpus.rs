//! The node's GPUs: NVIDIA's management library (NVML) names them, and tasks get whole ones or share
//! one.

pub(super) mod driver;
mod health;
mod usage;

pub use health::{Faults, Health};
pub use usage::{UsageByProcess, watch};

use nvml_wrapper::{
    Device, Nvml,
    enum_wrappers::device::{EccCounter, MemoryError},
    error::NvmlError,
};
use std::collections::BTreeSet;
use tokio::sync::watch::Receiver;

const MIB: u64 = 1 << 20;
/// What NVML calls a GPU that MIG has divided.
const MIG_ENABLED: u32 = 1;

/// A GPU of this node, or one of the devices that MIG has made of a GPU.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gpu {
    /// The id that never changes, such as `GPU-0a1b...`.
    pub uuid: String,
    /// The product's name.
    pub name: String,
    pub memory_mib: u64,
    /// The minor number of its device node, `/dev/nvidia0` for 0.
    pub minor: Option<u32>,
    /// Why it should get no tasks.
    pub fault: Option<String>,
}

impl Gpu {
    pub(crate) fn is_among(&self, uuids: &[impl AsRef<str>]) -> bool {
        uuids.iter().any(|uuid| uuid.as_ref().trim().eq_ignore_ascii_case(&self.uuid))
    }

    /// `card` is the GPU that MIG has divided, or else the device itself.
    fn of(device: &Device<'_>, card: &Device<'_>) -> Result<Self, NvmlError> {
        Ok(Self {
            uuid: device.uuid()?,
            name: device.name()?,
            memory_mib: device.memory_info()?.total / MIB,
            minor: card.minor_number().ok(),
            fault: fault(card),
        })
    }
}

/// Memory errors that could not be corrected since the driver has started. Some GPUs do not count.
fn fault(card: &Device<'_>) -> Option<String> {
    let errors = card.total_ecc_errors(MemoryError::Uncorrected, EccCounter::Volatile).ok()?;
    (errors > 0).then(|| {
        format!("its memory had {errors} uncorrected errors; reset it (`nvidia-smi --gpu-reset`)")
    })
}

/// Finds the node's GPUs. A GPU that does not answer is left out.
///
/// # Errors
/// There is no library, or the driver does not answer it.
pub fn find() -> Result<Vec<Gpu>, NvmlError> {
    list(&Nvml::init()?)
}

/// Whether the node lacks NVIDIA's library, and so has no GPUs that tasks could use.
#[must_use]
pub const fn is_without_library(fault: &NvmlError) -> bool {
    matches!(fault, NvmlError::LibloadingError(_) | NvmlError::LibraryNotFound)
}

fn list(nvml: &Nvml) -> Result<Vec<Gpu>, NvmlError> {
    let mut found = Vec::new();
    for card in (0..nvml.device_count()?).filter_map(|index| nvml.device_by_index(index).ok()) {
        if card.mig_mode().is_ok_and(|mode| mode.current == MIG_ENABLED) {
            let slices = 0..card.mig_device_count().unwrap_or_default();
            let slices = slices.filter_map(|index| card.mig_device_by_index(index).ok());
            found.extend(slices.filter_map(|slice| Gpu::of(&slice, &card).ok()));
        } else {
            found.extend(Gpu::of(&card, &card));
        }
    }
    Ok(found)
}

/// The GPUs that a launch needs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum GpuRequest {
    /// So many, for itself alone.
    Whole(usize),
    /// A part of the GPU with this number, more than 0 and less than 1. The allocator gives the same
    /// number to all tasks that share a GPU, and keeps their parts within it.
    Share { number: u32, part: f64 },
}

impl GpuRequest {
    #[must_use]
    pub const fn of(gpus: f64, shared_gpu: Option<u32>) -> Self {
        match shared_gpu {
            Some(number) => Self::Share { number, part: gpus },
            None => Self::Whole(gpus as usize),
        }
    }

    const fn shared_gpu(self) -> Option<u32> {
        match self {
            Self::Share { number, .. } => Some(number),
            Self::Whole(_) => None,
        }
    }
}

/// A GPU in use, and its number if it is shared.
type Held = (String, Option<u32>);

/// The node's GPUs, and which of them are free.
#[derive(Debug, Default)]
pub struct GpuTable {
    gpus: Vec<Gpu>,
    faults: Option<Receiver<Faults>>,
    /// Given to launches that no table of tasks has yet.
    starting: Vec<Held>,
}

impl GpuTable {
    #[must_use]
    pub const fn new(gpus: Vec<Gpu>, faults: Receiver<Faults>) -> Self {
        Self { gpus, faults: Some(faults), starting: Vec::new() }
    }

    fn is_well(&self, uuid: &str) -> bool {
        !self.faults.as_ref().is_some_and(|faults| faults.borrow().contains_key(uuid))
    }

    /// The minor numbers of these GPUs' device nodes. None if the node does not know them all.
    #[must_use]
    pub fn minors(&self, uuids: &[String]) -> Option<Vec<u32>> {
        if self.gpus.is_empty() || self.gpus.iter().any(|gpu| gpu.minor.is_none()) {
            return None;
        }
        let given = self.gpus.iter().filter(|gpu| uuids.contains(&gpu.uuid));
        Some(given.filter_map(|gpu| gpu.minor).collect())
    }

    /// Forgets the launches that have started or failed.
    pub fn none_starts(&mut self) {
        self.starting.clear();
    }

    /// The GPUs for a launch, by their ids: the one that others with its number have, or else the
    /// first that no running task holds. A node whose GPUs are only counted names none.
    ///
    /// # Errors
    /// There are fewer, as the allocator can't know while a GPU is away.
    pub fn give(
        &mut self,
        request: GpuRequest,
        held: impl Iterator<Item = Held>,
    ) -> Result<Vec<String>, String> {
        if self.gpus.is_empty() || request == GpuRequest::Whole(0) {
            return Ok(Vec::new());
        }
        let shared = request.shared_gpu();
        let held: Vec<_> = held.chain(self.starting.iter().cloned()).collect();
        let common = held.iter().find(|(_, number)| shared.is_some() && *number == shared);
        if let Some((uuid, _)) = common {
            return Ok(vec![uuid.clone()]);
        }
        let count = if let GpuRequest::Whole(count) = request { count } else { 1 };
        let held: BTreeSet<_> = held.iter().map(|(uuid, _)| uuid).collect();
        let free = self.gpus.iter().map(|gpu| &gpu.uuid);
        let free = free.filter(|uuid| !held.contains(uuid) && self.is_well(uuid));
        let given: Vec<_> = free.take(count).cloned().collect();
        if given.len() < count {
            return Err(format!("it needs {count} GPUs, and {} are free", given.len()));
        }
        self.starting.extend(given.iter().map(|uuid| (uuid.clone(), shared)));
        Ok(given)
    }

    /// The part of a shared GPU's memory that a task may use.
    #[must_use]
    pub fn memory_limit_mib(&self, uuids: &[String], request: GpuRequest) -> Option<u64> {
        let GpuRequest::Share { part, .. } = request else { return None };
        let gpu = self.gpus.iter().find(|gpu| uuids.contains(&gpu.uuid))?;
        Some((gpu.memory_mib as f64 * part) as u64)
    }

    /// The variables by which CUDA and the containers' runtime of NVIDIA know a task's GPUs. A task
    /// with a share also learns its part of the memory, and NVIDIA's MPS keeps it to its part if it
    /// runs on the node.
    #[must_use]
    pub fn environment(
        &self,
        uuids: &[String],
        request: GpuRequest,
    ) -> Vec<(&'static str, String)> {
        if self.gpus.is_empty() {
            return Vec::new();
        }
        let list = uuids.join(",");
        let visible = if uuids.is_empty() { "void".to_owned() } else { list.clone() };
        let mut environment =
            vec![("CUDA_VISIBLE_DEVICES", list), ("NVIDIA_VISIBLE_DEVICES", visible)];
        if let GpuRequest::Share { part, .. } = request
            && let Some(memory_mib) = self.memory_limit_mib(uuids, request)
        {
            environment.extend([
                ("HEADROOM_GPU_MEMORY_MIB", memory_mib.to_string()),
                ("CUDA_MPS_PINNED_DEVICE_MEM_LIMIT", format!("0={memory_mib}M")),
                ("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE", (part * 100.0).ceil().to_string()),
            ]);
        }
        environment
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn gpu(number: u32) -> Gpu {
        Gpu {
            uuid: format!("GPU-{number}"),
            name: "A".into(),
            memory_mib: 1_000,
            minor: Some(number),
            fault: None,
        }
    }

    fn table(count: u32) -> GpuTable {
        let gpus: Vec<_> = (0..count).map(gpu).collect();
        let (_, faults) = Health::new(&gpus);
        GpuTable::new(gpus, faults)
    }

    #[test]
    fn no_gpu_is_given_twice() {
        let mut table = table(4);
        let held = || [("GPU-1".to_owned(), None)].into_iter();
        let mut give = |count| table.give(GpuRequest::Whole(count), held());
        assert_eq!(give(2).unwrap(), ["GPU-0", "GPU-2"]);
        assert_eq!(give(2).unwrap_err(), "it needs 2 GPUs, and 1 are free");
        assert_eq!(give(1).unwrap(), ["GPU-3"]);
        table.none_starts();
        assert_eq!(table.give(GpuRequest::Whole(1), held()).unwrap(), ["GPU-0"]);
        assert_eq!(table.minors(&["GPU-3".into(), "GPU-1".into()]), Some(vec![1, 3]));
        let reported = table.environment(&["GPU-0".into()], GpuRequest::Whole(1));
        assert_eq!(reported[0], ("CUDA_VISIBLE_DEVICES", "GPU-0".to_owned()));
        assert_eq!(table.environment(&[], GpuRequest::Whole(0))[1].1, "void");
        let counted = GpuTable::default().give(GpuRequest::Whole(3), held());
        assert!(counted.unwrap().is_empty());
    }

    #[test]
    fn tasks_with_one_number_share_a_gpu() {
        let mut table = table(3);
        let held = || [("GPU-1".to_owned(), Some(7)), ("GPU-0".to_owned(), None)].into_iter();
        let share = |number| GpuRequest::of(0.25, Some(number));
        assert_eq!(table.give(share(7), held()).unwrap(), ["GPU-1"]);
        assert_eq!(table.give(share(3), held()).unwrap(), ["GPU-2"]);
        assert_eq!(table.give(share(3), held()).unwrap(), ["GPU-2"], "it starts with the other");
        assert!(
            table.give(share(4), held()).is_err()
                && table.give(GpuRequest::Whole(1), held()).is_err()
        );
        let reported = table.environment(&["GPU-2".into()], share(3));
        assert_eq!(
            reported[2..],
            [
                ("HEADROOM_GPU_MEMORY_MIB", "250".to_owned()),
                ("CUDA_MPS_PINNED_DEVICE_MEM_LIMIT", "0=250M".to_owned()),
                ("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE", "25".to_owned()),
            ]
        );
    }
}
