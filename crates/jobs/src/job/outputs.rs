//! The outputs that a job has declared, as each of its tasks has them.

use super::Job;
use crate::rows;

/// One output of one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputPath {
    pub path: String,
    /// Empty: it has no wildcards.
    pub glob: String,
}

impl Job {
    /// `position` is `None` if the job has no specification.
    pub(crate) fn output_path(&self, position: Option<usize>, output: &str) -> OutputPath {
        let columns = &self.spec.columns;
        let row = position.and_then(|position| self.rows.get(position)).map_or("", |row| row);
        OutputPath {
            path: rows::fill(output, columns, row),
            glob: if rows::is_glob(output) {
                rows::glob(output, columns, row)
            } else {
                String::new()
            },
        }
    }

    pub(crate) fn requires_output(&self, output: &str) -> bool {
        !self.summary().optional_outputs.iter().any(|optional| optional == output)
    }

    /// Those without which the task has not succeeded.
    pub fn required_outputs(&self, position: usize) -> impl Iterator<Item = OutputPath> {
        let required = self.summary().outputs.iter().filter(|output| self.requires_output(output));
        required.map(move |output| self.output_path(Some(position), output))
    }
}
