//! Writes the end of a container (`exit.json`), and reads the request to kill it (`kill.json`).

use std::fs;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use headroom_agent_core::exit::Exit;
use headroom_agent_state::checkpoint;
use headroom_linux::log_line;
use serde::{Deserialize, Serialize};

use crate::containers::state_files::{EXIT_FILE, KILL_FILE, KILL_REASON_FILE};
use headroom_agent_core::status_update::Kill;

/// Pause between attempts to write the exit to a full disk.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

/// Has the place of [`EXIT_FILE`] on the disk while the container runs.
const PLACEHOLDER_FILE: &str = "exit.placeholder";
/// Few exits are longer.
const PLACEHOLDER_BYTES: usize = 8 << 10;

/// Keeps room for the exit: if the container's own files fill the disk, they can only be removed after
/// its end is known.
pub fn keep_room(dir: &Path) -> io::Result<()> {
    fs::write(dir.join(PLACEHOLDER_FILE), [b' '; PLACEHOLDER_BYTES])
}

/// Writes the file into the room that was kept, or else waits for space. The agent makes the end durable
/// before it reports it.
pub fn write_exit(dir: &Path, exit: &Exit) -> Result<(), String> {
    let (path, room) = (dir.join(EXIT_FILE), dir.join(PLACEHOLDER_FILE));
    if checkpoint::overwrite(&room, exit, PLACEHOLDER_BYTES) && fs::rename(room, &path).is_ok() {
        return Ok(());
    }
    while let Err(error) = checkpoint::save_volatile(&path, exit) {
        if !dir.is_dir() {
            // The agent has removed the container, so no one needs its exit.
            return Err(format!("the exit {exit:?} could not be written: {error}"));
        }
        sleep(WRITE_PAUSE);
    }
    Ok(())
}

/// The contents of `kill.json`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillRequest {
    /// Time between SIGTERM and SIGKILL. If absent, the specification's grace period applies.
    pub grace_ms: Option<u64>,
}

/// The grace period in `kill.json`, or that of the specification.
pub fn requested_grace(dir: &Path, spec_grace_ms: u64) -> Duration {
    let request = match checkpoint::load::<KillRequest>(&dir.join(KILL_FILE)) {
        Ok(request) => request,
        Err(e) => {
            log_line!("{e}; using the grace period of the specification");
            None
        }
    };
    let grace_ms = request.and_then(|request| request.grace_ms);
    Duration::from_millis(grace_ms.unwrap_or(spec_grace_ms))
}

pub fn store_kill(dir: &Path, kill: &Kill) {
    // After a power cut the task no longer runs. The kill itself must not wait for the disk.
    if let Err(error) = checkpoint::save_volatile(&dir.join(KILL_REASON_FILE), kill) {
        tracing::warn!("cannot store the reason for killing a task: {error}");
    }
}
