//! Where a container's files are, below the agent's state directory: sandboxes where Mesos' agents
//! have them, and what the agent itself keeps below `meta`.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use headroom_linux::safe_path;
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

use super::ContainerSpec;

/// The name in `runs` that leads to the newest one.
pub const LATEST: &str = "latest";
/// The mode of directories that only the agent looks into.
pub(crate) const PRIVATE: u32 = 0o700;
/// The containers that are set aside at most.
const MAX_QUARANTINED: usize = 100;

/// The agent's state directory.
#[derive(Clone, Debug)]
pub struct Layout {
    state: PathBuf,
}

impl Layout {
    /// The layout below `state`.
    pub fn new(state: impl Into<PathBuf>) -> Layout {
        Layout { state: state.into() }
    }

    /// The layout that the directory of a container's documents is part of.
    pub fn of_container(dir: &Path) -> Option<Layout> {
        let layout = Layout::new(dir.ancestors().nth(3)?);
        (dir.parent()? == layout.containers()).then_some(layout)
    }

    /// The state directory.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// `<state>/meta`: what the agent keeps for itself, readable by it only.
    pub fn meta(&self) -> PathBuf {
        self.state.join("meta")
    }

    /// `<state>/meta/containers`: the documents of each container.
    pub fn containers(&self) -> PathBuf {
        self.meta().join("containers")
    }

    /// `<state>/meta/containers/<id>`.
    pub fn container(&self, id: &str) -> PathBuf {
        self.containers().join(id)
    }

    /// `<state>/meta/removed`: directories that a thread deletes. They move here in one step, so that a
    /// crash never leaves half of one.
    pub fn removed(&self) -> PathBuf {
        self.meta().join("removed")
    }

    /// Moves the directory of a container's documents there; returns its new place.
    pub(crate) fn remove(&self, container: &Path) -> io::Result<PathBuf> {
        move_into(container, &self.removed())
    }

    /// `<state>/meta/quarantine`: containers whose documents could not be read, for a person to look at.
    pub fn quarantine(&self) -> PathBuf {
        self.meta().join("quarantine")
    }

    /// Moves the directory of a container's documents there; returns its new place. The oldest of
    /// [`MAX_QUARANTINED`] is deleted for it.
    pub(crate) fn set_aside(&self, container: &Path) -> io::Result<PathBuf> {
        let moved = move_into(container, &self.quarantine())?;
        let entries = fs::read_dir(self.quarantine())?.flatten();
        let changed = |entry: &fs::DirEntry| entry.metadata().and_then(|data| data.modified()).ok();
        let mut aside: Vec<_> = entries.map(|entry| (changed(&entry), entry.path())).collect();
        if aside.len() > MAX_QUARANTINED {
            aside.sort();
            self.remove(&aside[0].1)?;
        }
        Ok(moved)
    }

    /// `<state>/cache`: copies of what tasks fetched, one directory a user.
    pub fn cache(&self) -> PathBuf {
        self.state.join("cache")
    }

    /// `<state>/slaves`: all sandboxes.
    pub fn slaves(&self) -> PathBuf {
        self.state.join("slaves")
    }

    /// `<state>/slaves/<agent>/frameworks/<framework>/executors/<executor>/runs`. A task without an
    /// executor counts as its own executor, as in Mesos.
    pub fn runs(&self, agent: &str, framework: &str, executor: &str) -> PathBuf {
        let executors = self.slaves().join(agent).join("frameworks").join(framework);
        executors.join("executors").join(executor).join("runs")
    }

    /// `<runs>/<container>`: the task's working directory; of one in another container
    /// `<runs>/<other>/containers/<container>`.
    pub fn sandbox(&self, spec: &ContainerSpec) -> PathBuf {
        match spec.outer() {
            Some(outer) => self.inner_sandbox(spec, outer),
            None => self.runs(&spec.agent, &spec.framework, &spec.task).join(&spec.id),
        }
    }

    /// The newest sandbox that an executor had here, or a task of a group of that id, under whichever id
    /// the agent had then.
    pub fn newest_sandbox(&self, framework: &str, executor: &str) -> Option<PathBuf> {
        let plain = |name: &str| !name.is_empty() && !name.contains('/') && !name.starts_with("..");
        if !plain(framework) || !plain(executor) {
            return None;
        }
        self.newest_run(framework, executor).or_else(|| self.newest_inner(framework, executor))
    }

    /// Opens a sandbox, for paths in it. A task may have put links in the way to an inner one: none
    /// leads out of the sandboxes.
    pub fn open_sandbox(&self, sandbox: &Path) -> Result<OwnedFd, Errno> {
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        let slaves = self.slaves();
        let way = sandbox.strip_prefix(&slaves).map_err(|_| Errno::ENOENT)?;
        match safe_path::open(open(&slaves, flags, Mode::empty())?, way, flags) {
            // Before Linux 5.6. The way to other sandboxes is the agent's own.
            Err(Errno::ENOSYS) if sandbox.parent().is_some_and(|above| above.ends_with("runs")) => {
                open(sandbox, flags | OFlag::O_NOFOLLOW, Mode::empty())
            }
            opened => opened,
        }
    }

    fn newest_run(&self, framework: &str, executor: &str) -> Option<PathBuf> {
        let newest = |agent: fs::DirEntry| {
            let runs = self.runs(&agent.file_name().to_string_lossy(), framework, executor);
            // By its own name, which is its container's.
            let sandbox = runs.join(fs::read_link(runs.join(LATEST)).ok()?);
            let changed = fs::metadata(&sandbox).and_then(|data| data.modified()).ok()?;
            Some((changed, sandbox))
        };
        let found = fs::read_dir(self.slaves()).ok()?.flatten().filter_map(newest);
        found
            .max_by_key(|(changed, _): &(SystemTime, PathBuf)| *changed)
            .map(|(_, sandbox)| sandbox)
    }
}

fn move_into(dir: &Path, parent: &Path) -> io::Result<PathBuf> {
    let place = parent.join(dir.file_name().unwrap_or_default());
    let rename = || fs::rename(dir, &place);
    rename().or_else(|_| fs::create_dir_all(parent).and_then(|()| rename()))?;
    Ok(place)
}
