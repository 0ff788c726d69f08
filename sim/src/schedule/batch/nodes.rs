//! The nodes of a replay, and how a job is split to fit them.

use super::error::BatchError;
use crate::trace::swf::MAX_CPUS;
use headroom_allocator_core::agents::MAX_AGENTS;
use std::{fmt, str::FromStr};

/// Nodes of one size, written as `20x80`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct NodeGroup {
    pub count: usize,
    pub cpus: u64,
}

impl FromStr for NodeGroup {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (count, cpus) = text.split_once(['x', 'X'])?;
            let count = count.trim().parse().ok().filter(|count| *count > 0)?;
            let cpus = cpus.trim().parse().ok().filter(|cpus| (1..=MAX_CPUS).contains(cpus))?;
            Some(Self { count, cpus })
        };
        parse().ok_or("write the number of nodes and the CPUs of each, such as 20x80")
    }
}

impl fmt::Display for NodeGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} x {}", self.count, self.cpus)
    }
}

/// The equal tasks of a job, which start together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) tasks: u64,
    pub(super) task_cpus: u64,
}

impl Shape {
    /// How many such tasks fit on nodes with these free CPUs.
    pub(super) fn slots(self, free_cpus: &[u64]) -> u64 {
        free_cpus.iter().map(|free| free / self.task_cpus).sum()
    }
}

#[derive(Debug)]
pub(super) struct Nodes {
    /// Of each node.
    pub(super) cpus: Vec<u64>,
    pub(super) largest_cpus: u64,
    pub(super) total_cpus: u64,
}

impl Nodes {
    pub(super) fn new(groups: &[NodeGroup]) -> Result<Self, BatchError> {
        let count = groups.iter().map(|group| group.count).fold(0, usize::saturating_add);
        if count > MAX_AGENTS {
            return Err(BatchError::TooManyNodes { count, max: MAX_AGENTS });
        }
        let cpus: Vec<_> =
            groups.iter().flat_map(|group| std::iter::repeat_n(group.cpus, group.count)).collect();
        let largest_cpus = cpus.iter().copied().max().unwrap_or(0);
        let total_cpus = cpus.iter().sum();
        Ok(Self { cpus, largest_cpus, total_cpus })
    }

    /// The fewest equal tasks of whole CPUs that fit the empty cluster together. `None`: it has too few CPUs.
    pub(super) fn shape(&self, cpus: u64) -> Option<Shape> {
        if cpus > self.total_cpus {
            return None;
        }
        let mut max_task_cpus = self.largest_cpus;
        // Tasks of one CPU always fit.
        loop {
            let tasks = cpus.div_ceil(max_task_cpus);
            let shape = Shape { tasks, task_cpus: cpus.div_ceil(tasks) };
            if shape.slots(&self.cpus) >= tasks {
                return Some(shape);
            }
            max_task_cpus = shape.task_cpus - 1;
        }
    }
}
