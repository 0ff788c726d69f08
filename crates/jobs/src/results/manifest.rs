//! The results of a job's successful tasks. This is the only place that decides whether they are complete.

use super::{OutputResult, ResultState, Results, TaskResult};
use crate::stored::Archive;
use std::fmt;

#[derive(Debug)]
pub struct Manifest<'a> {
    /// One for each task.
    pub results: Vec<&'a TaskResult>,
    /// The number of successful tasks of whose results no record is left.
    pub forgotten: usize,
}

#[derive(Debug)]
pub enum Readiness<'a> {
    /// The store has all that the tasks have written.
    Complete,
    /// It may still get what it lacks.
    Pending(Gap<'a>),
    /// Only a retry can make them complete.
    Incomplete(Gap<'a>),
}

/// An example of what the store lacks.
#[derive(Clone, Copy, Debug)]
pub enum Gap<'a> {
    Output(&'a TaskResult, &'a OutputResult),
    /// Its node could not pack everything, such as the target of a link.
    Partial(&'a TaskResult),
    Forgotten {
        tasks: usize,
    },
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Output(result, output) => to.write_str(&result.describe(output)),
            Self::Partial(result) => write!(to, "{}: {}", result.task_id, result.warning),
            Self::Forgotten { tasks } => {
                write!(to, "the results of {tasks} tasks have expired or were deleted")
            }
        }
    }
}

impl Results {
    /// As it was while the job had this sequence, and `succeeded` of its tasks had succeeded.
    pub(crate) fn manifest(&self, sequence: u64, succeeded: usize) -> Manifest<'_> {
        let counts = |result: &&TaskResult| {
            result.is_success()
                && result.sequence <= sequence
                && result.replaced_in.is_none_or(|replaced_in| replaced_in > sequence)
        };
        let of_task = |numbers: &Vec<usize>| {
            numbers.iter().rev().filter_map(|number| self.get(*number)).find(counts)
        };
        let results: Vec<_> = self.by_task.values().filter_map(of_task).collect();
        Manifest { forgotten: succeeded.saturating_sub(results.len()), results }
    }
}

impl<'a> Manifest<'a> {
    pub fn outputs(&self) -> impl Iterator<Item = (&'a TaskResult, &'a OutputResult)> {
        self.results.iter().flat_map(|&result| result.outputs.iter().map(move |it| (result, it)))
    }

    #[must_use]
    pub fn readiness(&self) -> Readiness<'a> {
        if self.forgotten > 0 {
            return Readiness::Incomplete(Gap::Forgotten { tasks: self.forgotten });
        }
        let mut pending = None;
        for (result, output) in self.outputs() {
            let gap = Gap::Output(result, output);
            match output.state() {
                ResultState::Stored | ResultState::Absent => {}
                // An upload that has failed explains more than one that waits behind it.
                ResultState::Due if !result.problem.is_empty() => pending = Some(gap),
                ResultState::Due => pending = pending.or(Some(gap)),
                ResultState::Lost if output.archive().is_some_and(|it| !it.is_lost()) => {
                    pending = Some(gap);
                }
                _ => return Readiness::Incomplete(gap),
            }
        }
        pending.map_or(Readiness::Complete, Readiness::Pending)
    }

    /// Each archive, with the directory in which `job fetch` would unpack it.
    pub fn files(&self, job_name: &str) -> impl Iterator<Item = (String, &'a Archive)> {
        self.outputs().filter_map(move |(result, output)| {
            let id = result.task_id.as_str();
            let index = id.strip_prefix(job_name).and_then(|rest| rest.strip_prefix('-'));
            let directory = if id == job_name {
                id.to_owned()
            } else {
                format!("{job_name}/{}", index.unwrap_or(id))
            };
            Some((directory, output.archive()?))
        })
    }
}
