//! What the options of `sbatch` and `srun` say about nodes, tasks and their sizes.

use super::distribution::Distribution;
use serde::{Deserialize, Serialize};

pub(crate) const DEFAULT_MIB_PER_CPU: u64 = 256;

/// What a node has, or a job has of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Size {
    pub(crate) cpus: u32,
    pub(crate) memory_mib: u64,
    pub(crate) gpus: u32,
}

impl Size {
    pub(crate) const fn fits_in(self, other: Self) -> bool {
        self.cpus <= other.cpus && self.memory_mib <= other.memory_mib && self.gpus <= other.gpus
    }

    /// The greater amount of each kind.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.max(other.cpus),
            memory_mib: self.memory_mib.max(other.memory_mib),
            gpus: self.gpus.max(other.gpus),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Memory {
    Node(u64),
    PerCpu(u64),
    PerGpu(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Gpus {
    Total(u32),
    PerNode(u32),
}

impl Gpus {
    pub(crate) const fn total(self, nodes: u32) -> u32 {
        match self {
            Self::Total(count) => count,
            Self::PerNode(count) => count.saturating_mul(nodes),
        }
    }
}

/// `None` always means that the option is not given.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shape {
    /// The least and the most.
    pub(crate) nodes: Option<(u32, u32)>,
    pub(crate) tasks: Option<u32>,
    pub(crate) tasks_per_node: Option<u32>,
    pub(crate) tasks_per_gpu: Option<u32>,
    pub(crate) cpus_per_task: Option<u32>,
    pub(crate) cpus_per_gpu: Option<u32>,
    pub(crate) min_cpus: Option<u32>,
    pub(crate) gpus: Option<Gpus>,
    /// This option itself. `gpus` has it too, or else `--gres`.
    pub(crate) gpus_per_node: Option<u32>,
    pub(crate) gpus_per_task: Option<u32>,
    /// `None`: no limit.
    pub(crate) memory: Option<Memory>,
    pub(crate) is_exclusive: bool,
    pub(crate) overcommits: bool,
    /// `--spread-job` or `--use-min-nodes`.
    pub(crate) prefers_many_nodes: Option<bool>,
    pub(crate) distribution: Distribution,
    /// `--relative`: the position of a step's first node in its job.
    pub(crate) first_node: usize,
    /// These options, for messages.
    pub(crate) text: String,
}

impl Shape {
    /// The number of tasks on so many nodes. `None`: no option implies one.
    pub(crate) fn task_count(&self, nodes: u32) -> Option<u32> {
        let gpus = self.gpus.map(|gpus| gpus.total(nodes));
        let by_nodes = self.tasks_per_node.map(|each| each.saturating_mul(nodes));
        let on_gpus = self.tasks_per_gpu.map(|each| each.saturating_mul(gpus.unwrap_or(nodes)));
        let with_gpus =
            self.gpus_per_task.map(|each| gpus.map_or(nodes, |all| (all / each).max(1)));
        self.tasks.or(by_nodes).or(on_gpus).or(with_gpus)
    }

    pub(crate) fn memory_mib(&self, cpus: u32, gpus: u32) -> u64 {
        match self.memory.unwrap_or(Memory::PerCpu(DEFAULT_MIB_PER_CPU)) {
            Memory::Node(mib) => mib,
            Memory::PerCpu(mib) => mib.saturating_mul(cpus.into()),
            Memory::PerGpu(mib) => mib.saturating_mul(gpus.max(1).into()),
        }
    }

    /// What a node needs for so many tasks and GPUs.
    pub(crate) fn size(&self, tasks: u32, gpus: u32) -> Size {
        let of_tasks = self.cpus_per_task.unwrap_or(1).saturating_mul(if self.overcommits {
            1
        } else {
            tasks
        });
        let of_gpus = self.cpus_per_gpu.unwrap_or(0).saturating_mul(gpus);
        let cpus = of_tasks.max(of_gpus).max(self.min_cpus.unwrap_or(0));
        Size { cpus, memory_mib: self.memory_mib(cpus, gpus), gpus }
    }

    /// The least that each node of the job needs.
    pub(crate) fn least_size(&self) -> Size {
        let is_one_node = self.nodes.is_some_and(|(_, most)| most == 1);
        let tasks = match self.tasks {
            Some(tasks) if is_one_node => tasks,
            Some(_) => 1,
            None => self.tasks_per_node.unwrap_or(1),
        };
        let is_one_task = self.nodes.is_none() && self.tasks == Some(1);
        let gpus = match self.gpus {
            Some(Gpus::Total(_)) if !is_one_node && !is_one_task => 1,
            Some(gpus) => gpus.total(1),
            None => u32::from(self.tasks_per_gpu.is_some()),
        };
        self.size(tasks, gpus.max(self.gpus_per_task.unwrap_or(0).saturating_mul(tasks)))
    }
}
