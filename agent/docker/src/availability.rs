//! Whether the node can run Docker containers. The agent reports that as an attribute, by which frameworks
//! find such nodes.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;

use super::gc::{absence, check, silence};

/// The attribute of nodes with Docker.
pub const ATTRIBUTE: &str = "docker";
/// Pause between two looks for another start of Docker. Only then a look connects: systemd would start a Docker that
/// somebody has stopped.
const PAUSE: Duration = Duration::from_secs(10);
/// Why containers cannot run now; `None`: they can. It follows Docker until somebody has installed or repaired it.
pub async fn watch(socket: PathBuf, has_slices: bool) -> watch::Receiver<Option<String>> {
    let first = absence(&socket, has_slices).await.map(|error| error.to_string());
    let (sender, receiver) = watch::channel(first.clone());
    if let Some(reason) = first {
        info!("tasks in Docker containers will be refused: {reason}");
        tokio::spawn(follow(socket, has_slices, sender));
    }
    receiver
}

async fn follow(socket: PathBuf, has_slices: bool, sender: watch::Sender<Option<String>>) {
    let (mut known, mut is_starting) = (None, false);
    while !sender.is_closed() && sender.borrow().is_some() {
        sleep(PAUSE).await;
        let start = latest_start(&socket);
        if !(is_new(start, known) || (is_starting && start == known)) {
            continue;
        }
        known = start;
        let answer = check(&socket, has_slices).await;
        is_starting = answer.is_none();
        let error = answer.map_or_else(|| Some(silence(&socket)), Result::err);
        let reason = error.map(|error| error.to_string());
        // Each change makes the agent register again.
        sender.send_if_modified(|old| std::mem::replace(old, reason.clone()) != reason);
    }
}

/// A file's number and its last change.
type Version = (u64, Option<SystemTime>);

/// Docker's socket, which can be systemd's and stay, and the file with its pid, which it writes at each start.
type Start = (Version, Option<Version>);

/// A pid that has gone is no start: to connect would undo somebody's `systemctl stop docker`.
fn is_new(start: Option<Start>, known: Option<Start>) -> bool {
    match (start, known) {
        (Some((socket, pid)), Some((old_socket, old_pid))) => {
            socket != old_socket || (pid.is_some() && pid != old_pid)
        }
        (start, _) => start.is_some(),
    }
}

/// `None`: there is no socket.
fn latest_start(socket: &Path) -> Option<Start> {
    let version = |path: &Path| {
        let found = fs::metadata(path).ok()?;
        Some((found.ino(), found.modified().ok()))
    };
    Some((version(socket)?, version(&socket.with_extension("pid"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_starts_again_behind_the_same_socket() {
        let dir = tempfile::tempdir().expect("a directory");
        let socket = dir.path().join("docker.sock");
        assert_eq!(latest_start(&socket), None);
        fs::write(&socket, "").expect("a file in its place");
        let first = latest_start(&socket);
        assert!(is_new(first, None) && !is_new(latest_start(&socket), first));
        let pid = dir.path().join("docker.pid");
        fs::write(&pid, "7").expect("a pid");
        let second = latest_start(&socket);
        assert!(is_new(second, first));
        fs::remove_file(pid).expect("it was stopped");
        assert!(!is_new(latest_start(&socket), second));
    }
}
