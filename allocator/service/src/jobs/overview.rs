//! The grid of an array in the web UI, at a size that does not grow with its tasks.

use headroom_jobs::{job::Job, task::Outcome};
use serde::Serialize;

/// In a larger array, a cell stands for several tasks.
const MAX_CELLS: usize = 1_000;
const WAITING: usize = 2;
const RUNNING: usize = 3;
const SUCCEEDED: usize = 4;
const FAILED: usize = 5;
const CANCELLED: usize = 6;

#[derive(Debug, Serialize)]
pub struct Grid {
    tasks_per_cell: usize,
    /// The first and last index, and how many tasks wait, run, have succeeded, have failed and were cancelled.
    cells: Vec<[u32; 7]>,
}

pub fn grid(job: &Job) -> Option<Grid> {
    let (spec, count) = (job.spec(), job.spec().array()?.count());
    let tasks_per_cell = count.div_ceil(MAX_CELLS).max(1);
    let cell = |first: usize| {
        let end = count.min(first + tasks_per_cell);
        let mut cell = [spec.index(first)?, spec.index(end - 1)?, 0, 0, 0, 0, 0];
        for position in first..end {
            let task = job.tasks.get(position);
            cell[match task.outcome() {
                Some(Outcome::Succeeded) => SUCCEEDED,
                Some(Outcome::Failed) => FAILED,
                None if task.is_active() && job.task_at(position).launch.is_some() => RUNNING,
                None if job.is_live() => WAITING,
                _ => CANCELLED,
            }] += 1;
        }
        Some(cell)
    };
    Some(Grid {
        tasks_per_cell,
        cells: (0..count).step_by(tasks_per_cell).filter_map(cell).collect(),
    })
}
