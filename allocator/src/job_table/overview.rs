//! What the web UI shows of a job besides its record, at a size that does not grow with its tasks.

use super::{JobTable, entry::Entry};
use crate::jobs::{
    array::{self, Array},
    task_updates,
};
use headroom_allocator_core::{ids::TaskHandle, machine::State};
use headroom_proto::v1::{JobTask, JobTaskEnd};
use serde::Serialize;

/// In a larger array, a cell stands for several tasks.
const MAX_CELLS: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Overview {
    pub(crate) is_failing: bool,
    pub(crate) grid: Option<Grid>,
    /// The description of each task that is in no array, and its launch.
    pub(crate) tasks: Vec<(JobTask, Option<TaskHandle>)>,
    /// Why the last change was undone.
    pub(crate) undone: String,
}

#[derive(Debug, Serialize)]
pub(crate) struct Grid {
    tasks_per_cell: usize,
    /// The first and last index, and how many tasks wait, run, have succeeded, have failed and were cancelled.
    cells: Vec<[u32; 7]>,
}

const WAITING: usize = 2;
const RUNNING: usize = 3;
const CANCELLED: usize = 6;

fn grid(state: &State, entry: &Entry, array: &Array) -> Grid {
    let (count, tasks_per_cell) = (array.count(), array.count().div_ceil(MAX_CELLS).max(1));
    let cell = |first: usize| {
        let end = count.min(first + tasks_per_cell);
        let mut cell = [array.index(first), array.index(end - 1), 0, 0, 0, 0, 0];
        for position in first..end {
            cell[match array.end(position) {
                JobTaskEnd::Succeeded => 4,
                JobTaskEnd::Failed => 5,
                JobTaskEnd::Unspecified if entry.holds_name() => WAITING,
                JobTaskEnd::Unspecified | JobTaskEnd::Stopped => CANCELLED,
            }] += 1;
        }
        cell
    };
    let mut cells: Vec<_> = (0..count).step_by(tasks_per_cell).map(cell).collect();
    let running = entry.active.keys().filter_map(|handle| {
        let name = || Some(&*state.tasks.by_handle.get(handle)?.name);
        array.position(entry.batch_tasks.get(handle).map(String::as_str).or_else(name)?)
    });
    for position in running.filter(|position| array.end(*position) == JobTaskEnd::Unspecified) {
        let cell = &mut cells[position / tasks_per_cell];
        if let Some(waiting) = cell[WAITING].checked_sub(1) {
            (cell[WAITING], cell[RUNNING]) = (waiting, cell[RUNNING] + 1);
        }
    }
    Grid { tasks_per_cell, cells }
}

impl JobTable {
    pub(crate) fn overview(&self, state: &State, number: u64, now_ms: u64) -> Overview {
        let Some(entry) = self.jobs.get(&number) else { return Overview::default() };
        let job = entry.job().unwrap_or_default();
        let grid = array::sole(&job).and_then(Array::of).map(|array| grid(state, entry, &array));
        let with_launch = |one: JobTask| {
            let launch = entry.launch_of(state, task_updates::name(&one));
            (one, launch)
        };
        let single = job.tasks.into_iter().filter(|one| one.first_index.is_none());
        Overview {
            is_failing: entry.is_failing(state, now_ms),
            grid,
            tasks: single.map(with_launch).collect(),
            undone: job.undone,
        }
    }
}
