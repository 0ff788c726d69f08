//! Keeps a task's checkpoint directory on its node until the store has it.
//!
//! A marker file with the directory's name is written before the task starts. Afterwards it is only renamed or removed,
//! which works on a full disk. If the agent dies before it removes one, the directory stays as long as a result.

use super::{ContainerSpec, Layout};
use headroom_linux::removal::remove_tree;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

impl ContainerSpec {
    pub fn checkpoint_directory(&self) -> Option<&str> {
        self.job.as_ref().map(|job| job.checkpoint_directory.as_str()).filter(|it| !it.is_empty())
    }

    /// What the store gets of its sandbox.
    pub fn saved_paths(&self) -> Vec<PathBuf> {
        let results = self.results().iter().map(String::as_str);
        results.chain(self.checkpoint_directory()).map(PathBuf::from).collect()
    }
}

impl Layout {
    /// The marker has the second name if the task was preempted for disk space.
    fn checkpoint_markers(&self, id: &str) -> [PathBuf; 2] {
        ["checkpoint", "evicted"].map(|ending| self.outputs().join(format!("{id}.{ending}")))
    }

    pub(super) fn declare_checkpoint(&self, spec: &ContainerSpec) -> io::Result<()> {
        let Some(directory) = spec.checkpoint_directory() else { return Ok(()) };
        let [marker, _] = self.checkpoint_markers(&spec.id);
        fs::write(marker, directory)
    }

    /// The directory. If a power cut has damaged the marker, that is the whole sandbox.
    pub fn unsaved_checkpoint(&self, id: &str) -> Option<PathBuf> {
        self.checkpoint_markers(id).iter().find_map(|marker| match fs::read_to_string(marker) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read.unwrap_or_default().trim_matches('\0').into()),
        })
    }

    /// Has [`Self::release_checkpoint`] empty the sandbox at once.
    pub fn mark_evicted(&self, id: &str) {
        let [marker, evicted] = self.checkpoint_markers(id);
        let _ = fs::rename(marker, evicted);
    }

    /// Lets the directory count as scratch files.
    pub fn forget_checkpoint(&self, id: &str) {
        for marker in self.checkpoint_markers(id) {
            let _ = fs::remove_file(marker);
        }
    }

    /// After the last upload of an exited task. A directory that the store has refused stays, unless the node's owner
    /// needs its space.
    pub fn release_checkpoint(&self, sandbox: &Path, id: &str, is_stored: bool) -> io::Result<()> {
        let [_, evicted] = self.checkpoint_markers(id);
        if fs::remove_file(evicted).is_ok() {
            // The checkpoint has the results too, but `job fetch` takes partial ones from the node.
            let results = self.kept_paths(id).filter(|_| is_stored).unwrap_or_default();
            self.mark_stored(id, results.len());
            return self.remove_scratch(sandbox, &results, remove_tree);
        }
        if is_stored {
            self.forget_checkpoint(id);
        }
        Ok(())
    }
}
