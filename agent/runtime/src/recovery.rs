//! Finds the containers of an earlier agent: running, ended, lost, or cut short in their launch.

use crate::{
    containers::{
        ContainerSpec, Layout, SupervisorSpec,
        state_files::{EXIT_FILE, SPEC_FILE, SUPERVISOR_FILE},
    },
    descriptors,
    supervisor::{Identity, SupervisorHandle},
};
use headroom_agent_core::exit::Exit;
use headroom_agent_state::checkpoint::{CheckpointError, load_or_set_aside};
use headroom_linux::boot::boot_id;
use std::{
    fs, io,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

/// A supervisor that the earlier agent has just started writes its record in this time. The scan waits no
/// longer for all records together.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);
const RECORD_PAUSE: Duration = Duration::from_millis(5);

/// The state of a container that an earlier agent left.
#[derive(Debug)]
pub enum Condition {
    /// The supervisor lives.
    Running(SupervisorHandle),
    /// It ended, and its supervisor wrote down how.
    Exited(Box<Exit>),
    /// It runs no process itself, so it has no supervisor.
    Outer,
    /// The supervisor is gone and left no exit status; processes may still run in its cgroup.
    Lost(String),
}

impl Condition {
    /// The supervisor, if it lives.
    #[must_use]
    pub fn supervisor(self) -> Option<SupervisorHandle> {
        match self {
            Self::Running(supervisor) => Some(supervisor),
            Self::Exited(_) | Self::Outer | Self::Lost(_) => None,
        }
    }
}

/// A container of an earlier agent.
#[derive(Debug)]
pub struct Recovered {
    /// The directory of its documents.
    pub dir: PathBuf,
    /// What it runs.
    pub spec: ContainerSpec,
    /// Whether it runs.
    pub condition: Condition,
}

/// A launch that the end of an earlier agent cut short before anything ran. Its documents are removed;
/// its cgroup and its sandbox may be there.
#[derive(Debug)]
pub struct CutShort {
    /// The container's id.
    pub id: String,
    /// Absent where the launch did not get as far as to write it.
    pub spec: Option<ContainerSpec>,
}

/// A document, or a container's whole directory, that could not be read and was moved away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    /// The container's id.
    pub id: String,
    /// The document, which now has `.bad` behind its name, or the directory in its new place.
    pub path: PathBuf,
    /// Why it could not be read.
    pub reason: String,
}

/// Everything found.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Containers whose description can be read.
    pub containers: Vec<Recovered>,
    /// Launches that left nothing running.
    pub cut_short: Vec<CutShort>,
    /// Unreadable documents, and containers without a readable description: those must end.
    pub quarantined: Vec<Quarantined>,
}

/// Scans the containers' documents below `state`. No single container can stop the scan.
///
/// # Errors
/// The directory that holds them all can't be listed.
pub fn recover(state: &Path) -> Result<Recovery, CheckpointError> {
    let layout = Layout::new(state);
    let root = layout.containers();
    let (mut recovery, until) = (Recovery::default(), Instant::now() + RECORD_TIMEOUT);
    let entries = match fs::read_dir(&root) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(recovery),
        Err(e) => return Err(CheckpointError::io(&root, "list", e)),
    };
    for entry in entries {
        let dir = entry.map_err(|e| CheckpointError::io(&root, "list", e))?.path();
        if dir.is_dir() {
            // Without descriptors each document would look damaged, and its task would be ended.
            descriptors::free_for_launch()
                .map_err(|reason| CheckpointError::io(&dir, "read", io::Error::other(reason)))?;
            recovery.scan(&layout, &dir, until);
        }
    }
    recovery.containers.sort_by(|a, b| a.dir.cmp(&b.dir));
    Ok(recovery)
}

impl Recovery {
    fn scan(&mut self, layout: &Layout, dir: &Path, until: Instant) {
        let launch = match load_or_set_aside::<SupervisorSpec>(&dir.join(SPEC_FILE)) {
            Ok(Some(launch)) => launch,
            Ok(None) => return self.remove(layout, dir, None, until),
            Err(reason) => return self.quarantine(layout, dir, &reason),
        };
        match self.condition(dir, &launch, until) {
            Some(condition) => {
                self.containers.push(Recovered {
                    dir: dir.to_owned(),
                    spec: launch.spec,
                    condition,
                });
            }
            None => self.remove(layout, dir, Some(launch), until),
        }
    }

    /// `None`: nothing of the container ever ran. A supervisor writes its record before it starts
    /// anything; a record may also be missing because the node crashed, which the boot's id shows.
    fn condition(
        &mut self,
        dir: &Path,
        launch: &SupervisorSpec,
        until: Instant,
    ) -> Option<Condition> {
        if launch.spec.is_outer() {
            return Some(Condition::Outer);
        }
        if let Some(exited) = self.exit(dir) {
            return Some(exited);
        }
        let record = dir.join(SUPERVISOR_FILE);
        let is_of_this_boot = boot_id().is_ok_and(|boot| boot == launch.boot_id);
        while is_of_this_boot && !record.exists() && Instant::now() < until {
            sleep(RECORD_PAUSE);
        }
        let gone = match load_or_set_aside::<Identity>(&record) {
            Ok(None) if is_of_this_boot => return None,
            Ok(None) => "the node restarted while it was launched".to_owned(),
            Ok(Some(_)) => match SupervisorHandle::open(dir) {
                Ok(handle) => return Some(Condition::Running(handle)),
                Err(error) => error.to_string(),
            },
            Err(reason) => {
                self.note(dir, &record, &reason);
                format!("its supervisor is unknown: {reason}")
            }
        };
        // It may have ended in the meantime.
        Some(self.exit(dir).unwrap_or(Condition::Lost(gone)))
    }

    fn exit(&mut self, dir: &Path) -> Option<Condition> {
        let path = dir.join(EXIT_FILE);
        match load_or_set_aside::<Exit>(&path) {
            Ok(exit) => exit.map(Box::new).map(Condition::Exited),
            Err(reason) => {
                self.note(dir, &path, &reason);
                None
            }
        }
    }

    /// Removes the documents of a launch that was cut short, in one step. A supervisor that the earlier
    /// agent has just started can't write its record any more, and so starts nothing.
    fn remove(
        &mut self,
        layout: &Layout,
        dir: &Path,
        launch: Option<SupervisorSpec>,
        until: Instant,
    ) {
        let id = id_of(dir);
        let removed = match layout.remove(dir) {
            Ok(removed) => removed,
            Err(error) => {
                let why = format!("its launch was cut short, and it stays: {error}");
                return self.note(dir, dir, &why);
            }
        };
        // It was faster: the launch succeeded.
        if removed.join(SUPERVISOR_FILE).exists() && fs::rename(&removed, dir).is_ok() {
            return self.scan(layout, dir, until);
        }
        self.cut_short.push(CutShort { id, spec: launch.map(|launch| launch.spec) });
    }

    fn quarantine(&mut self, layout: &Layout, dir: &Path, reason: &str) {
        match layout.set_aside(dir) {
            Ok(place) => self.note(dir, &place, reason),
            Err(stays) => self.note(dir, dir, &format!("{reason}; it stays there: {stays}")),
        }
    }

    fn note(&mut self, dir: &Path, path: &Path, reason: &str) {
        let (path, reason) = (path.to_owned(), reason.to_owned());
        self.quarantined.push(Quarantined { id: id_of(dir), path, reason });
    }
}

fn id_of(dir: &Path) -> String {
    dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
