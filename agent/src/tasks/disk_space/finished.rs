//! Deletes the scratch files of finished lent tasks as soon as the disk nears its floor. What this list misses, as
//! after a restart of the agent, is left to the periodic collection (`agent/runtime/sandboxes`).

use headroom_agent_core::disk_space::{Space, cleanup_level};
use headroom_agent_runtime::{
    containers::{Layout, free_and_floor, needs_cleanup},
    inputs,
};
use headroom_linux::removal::remove_tree;
use std::{
    collections::VecDeque,
    io::ErrorKind,
    path::PathBuf,
    time::{Duration, Instant},
};
use tracing::warn;

const MAX_SANDBOXES: usize = 10_000;
/// The same thread has to watch the running tasks.
const MAX_TIME: Duration = Duration::from_millis(500);

/// Sandboxes, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Finished(VecDeque<PathBuf>);

impl Finished {
    pub(super) fn add(&mut self, sandboxes: Vec<PathBuf>) {
        self.0.extend(sandboxes);
        self.0.drain(..self.0.len().saturating_sub(MAX_SANDBOXES));
    }

    /// Keeps their output, results and unsaved checkpoints. Returns whether more may have to go.
    pub(super) fn clean_up(&mut self, layout: &Layout, floor_bytes: Option<u64>) -> bool {
        let started = Instant::now();
        let has_sandboxes = !self.0.is_empty();
        while needs_cleanup(layout.state(), floor_bytes)
            && let Some(sandbox) = self.0.pop_front()
        {
            let kept =
                layout.kept_paths(&sandbox.file_name().unwrap_or_default().to_string_lossy());
            if let Err(error) =
                layout.remove_scratch(&sandbox, &kept.unwrap_or_default(), remove_tree)
                && error.kind() != ErrorKind::NotFound
            {
                warn!("cannot empty {}: {error}", sandbox.display());
            }
            if started.elapsed() > MAX_TIME {
                return true;
            }
        }
        // Each attempt of a job with checkpoints leaves another input file.
        if has_sandboxes && let Some((free, floor)) = free_and_floor(layout.state(), floor_bytes) {
            let shortfall = cleanup_level(floor).minus(free);
            if shortfall != Space::default() {
                inputs::free(layout, shortfall);
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_sandboxes_leave_a_full_list() {
        let mut finished = Finished::default();
        finished.add((0..=MAX_SANDBOXES).map(|number| number.to_string().into()).collect());
        assert_eq!((finished.0.len(), &finished.0[0]), (MAX_SANDBOXES, &PathBuf::from("1")));
    }
}
