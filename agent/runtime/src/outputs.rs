//! The standard output and standard error of tasks, rotated as they grow.
//!
//! The supervisor writes them (`output`), and the agent reads them (`logs`). Offsets count from the
//! first byte that the task has written. `Cuts` contains the offset of the newest file.

mod output;
mod pace;
mod series;
mod times;

pub use output::{Output, Outputs};
pub(crate) use pace::{Pace, share_with_children};
pub use series::numbered;
pub use times::TimeReader;

use crate::containers::{Layout, output_files::STREAMS};
use headroom_agent_state::checkpoint;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fs, io, path::PathBuf};

/// The offsets of a container's newest files, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cuts {
    pub stdout: u64,
    pub stderr: u64,
    /// The files are being renamed, so readers must try again.
    #[serde(default)]
    pub is_rotating: bool,
    /// Grows with each change, so that readers notice one.
    #[serde(default)]
    pub changes: u64,
    /// Where supervisors up to 0.13 have stored [`Layout::unwritten_bytes`], by the output's name.
    #[serde(default)]
    pub lost: BTreeMap<String, u64>,
}

impl Cuts {
    /// Loads the offsets of a container. An unreadable file counts as zeros.
    #[must_use]
    pub fn load(layout: &Layout, id: &str) -> Self {
        checkpoint::load(&layout.cuts(id)).ok().flatten().unwrap_or_default()
    }

    #[must_use]
    pub fn of(&self, stream: &str) -> u64 {
        if stream == "stderr" { self.stderr } else { self.stdout }
    }

    pub(crate) fn of_mut(&mut self, stream: &str) -> &mut u64 {
        if stream == "stderr" { &mut self.stderr } else { &mut self.stdout }
    }
}

impl Layout {
    /// `<state>/meta/cuts/<container>.json`, which exists from the first rotation until the sandbox
    /// is removed.
    #[must_use]
    pub fn cuts(&self, id: &str) -> PathBuf {
        self.meta().join("cuts").join(format!("{id}.json"))
    }

    /// `<state>/meta/outputs`: the outputs of tasks that run, or have changed the copies in their
    /// sandboxes.
    #[must_use]
    pub fn outputs(&self) -> PathBuf {
        self.meta().join("outputs")
    }

    /// A file of an output there; `at`: as in [`numbered`].
    pub fn output(&self, id: &str, stream: &str, at: usize) -> PathBuf {
        self.outputs().join(numbered(&output::kept_name(id, stream), at))
    }

    /// A file without data, so that a full disk takes it. Its length is the number of bytes.
    fn unwritten_marker(&self, id: &str, stream: &str) -> PathBuf {
        self.outputs().join(format!("{id}.{stream}.unwritten"))
    }

    /// How much of an output the disk has refused.
    pub fn unwritten_bytes(&self, id: &str, stream: &str) -> u64 {
        fs::metadata(self.unwritten_marker(id, stream)).map_or(0, |marker| marker.len())
    }

    fn set_unwritten_bytes(&self, id: &str, stream: &str, bytes: u64) -> io::Result<()> {
        let path = self.unwritten_marker(id, stream);
        fs::File::options().append(true).create(true).open(path)?.set_len(bytes)
    }

    /// Lists the results in a container's sandbox.
    pub(crate) fn result_list(&self, id: &str) -> PathBuf {
        self.outputs().join(format!("{id}.results"))
    }

    /// That list has this name once the store has all results of a lent task.
    pub(crate) fn stored_result_list(&self, id: &str) -> PathBuf {
        self.outputs().join(format!("{id}.stored"))
    }

    /// Removes what is kept of a container's outputs outside of its sandbox.
    pub(crate) fn remove_outputs(&self, id: &str) {
        for stream in STREAMS {
            let mut files = (0..).map(|at| self.output(id, stream, at));
            while files.next().is_some_and(|file| fs::remove_file(file).is_ok()) {}
            self.output_times(id, stream).into_iter().for_each(|file| _ = fs::remove_file(file));
            let _ = fs::remove_file(self.unwritten_marker(id, stream));
        }
        let _ = fs::remove_file(self.cuts(id));
        let _ = fs::remove_file(self.result_list(id));
        let _ = fs::remove_file(self.stored_result_list(id));
        self.forget_checkpoint(id);
    }
}
