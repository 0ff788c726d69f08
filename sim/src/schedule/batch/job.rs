//! A job as both schedulers get it, and what becomes of it.

use super::{
    error::BatchError,
    nodes::{Nodes, Shape},
};
use crate::trace::swf::LoggedJob;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const MAX_GANG_TASKS: u64 = 10_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) logged: LoggedJob,
    pub(super) shape: Shape,
    /// It needs more than half of the largest node.
    pub(super) is_wide: bool,
}

impl Job {
    pub(super) fn all_that_fit(
        logged: &[LoggedJob],
        nodes: &Nodes,
    ) -> Result<Vec<Self>, BatchError> {
        let mut shapes = BTreeMap::new();
        let mut jobs = Vec::new();
        for &logged in logged {
            let shape = shapes.entry(logged.cpus).or_insert_with(|| nodes.shape(logged.cpus));
            let Some(shape) = *shape else { continue };
            if shape.tasks > MAX_GANG_TASKS {
                let line = logged.line;
                return Err(BatchError::GangTooLarge {
                    line,
                    tasks: shape.tasks,
                    max: MAX_GANG_TASKS,
                });
            }
            jobs.push(Self { logged, shape, is_wide: logged.cpus * 2 > nodes.largest_cpus });
        }
        Ok(jobs)
    }

    /// The work that it does in this time.
    pub(super) fn cpu_seconds(&self, time: Duration) -> f64 {
        self.logged.cpus as f64 * time.as_secs_f64()
    }
}

pub(super) fn count_users(jobs: &[Job]) -> usize {
    jobs.iter().map(|job| job.logged.user).collect::<BTreeSet<_>>().len()
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outcome {
    pub(super) finished: Duration,
    pub(super) preemptions: u64,
    /// The work of its preempted attempts.
    pub(super) lost_cpu_seconds: f64,
    /// What the tasks of all its attempts have requested, from their launch to their exit.
    pub(super) held_cpu_seconds: f64,
}
