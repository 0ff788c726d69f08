//! The node's cache of jobs' input files. Only the agent's user can read it: tasks get copies.
//!
//! A supervisor asks the agent for a missing file, because the allocator does not trust it more than its task. If
//! the agent exits meanwhile, the supervisor asks the next one.

pub(crate) mod checksum;

use crate::{
    runtime::{
        containers::{Layout, SupervisorSpec},
        supervisor::SPEC_FILE,
    },
    sandbox::fetcher::Uri,
    state::checkpoint,
    sys::unix_socket::with_short_path,
};
use headroom_agent_core::{
    disk_space::Space,
    failure::{FailureCause, StartFailure},
};
use headroom_server::store::{self as files, ObjectId, StoredObject};
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

pub(crate) const RETRY: Duration = Duration::from_millis(200);
/// How long a supervisor waits for an agent.
const AGENT_TIMEOUT: Duration = Duration::from_secs(900);
/// Begins the request for the image of the container whose ID follows.
pub(crate) const IMAGE_OF: &str = "image-of:";
/// Begins the answer if the file is there; a notice may follow. Any other answer is a [`StartFailure`].
pub(crate) const DONE: &str = "done";
/// A file that was used so recently stays, also above the cache's size: the next task of its job is likely to come.
const IN_USE_FOR: Duration = Duration::from_secs(600);
const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

impl Layout {
    /// `<state>/meta/inputs`.
    pub(crate) fn inputs(&self) -> PathBuf {
        self.meta().join("inputs")
    }

    /// `<state>/meta/spare`: unpacked input files that wait for their next task.
    pub(crate) fn spare_inputs(&self) -> PathBuf {
        self.meta().join("spare")
    }
}

/// The cached file of an `input:` URI.
pub(crate) fn open(layout: &Layout, uri: &Uri) -> Option<File> {
    File::open(ObjectId::of_uri(&uri.value)?.ok()?.path_in(&layout.inputs())).ok()
}

/// Whether a task can take the cached file of an `input:` URI without asking the agent. This counts as a use of it.
pub(crate) fn is_ready(layout: &Layout, uri: &Uri) -> bool {
    let Some(Ok(id)) = ObjectId::of_uri(&uri.value) else { return false };
    checksum::touch(layout, &id);
    checksum::is_recently_verified(layout, &id, SystemTime::now())
}

/// Binds or connects the agent's socket.
pub(crate) fn with_socket<T>(
    layout: &Layout,
    act: impl FnOnce(&str) -> io::Result<T>,
) -> io::Result<T> {
    with_short_path(&layout.meta(), "inputs.sock", act)
}

/// Has the agent download or verify the file of an `input:` URI.
pub(crate) fn request(layout: &Layout, uri: &Uri) -> Result<(), StartFailure> {
    ask_agent(layout, &uri.value).map(drop).map_err(|StartFailure { cause, message }| {
        StartFailure { cause, message: format!("cannot fetch {uri}: {message}") }
    })
}

/// Returns the notice in the agent's answer.
pub(crate) fn ask_agent(layout: &Layout, request: &str) -> Result<String, StartFailure> {
    let ask = || {
        let (mut agent, mut answer) =
            (with_socket(layout, |path| UnixStream::connect(path))?, String::new());
        writeln!(agent, "{request}")?;
        agent.read_to_string(&mut answer).map(|_| answer)
    };
    let mut first_failure = None;
    while first_failure.is_none_or(|since: Instant| since.elapsed() < AGENT_TIMEOUT) {
        match ask().unwrap_or_default().as_str() {
            done if done.starts_with(DONE) => return Ok(done[DONE.len()..].to_owned()),
            "" => _ = first_failure.get_or_insert_with(Instant::now),
            error => return Err(StartFailure::decode(error)),
        }
        sleep(RETRY);
    }
    let message = "the node's agent does not answer".to_owned();
    Err(StartFailure { cause: Some(FailureCause::InputUnavailable), message })
}

/// Removes files that are old, or too much for a cache of `max_bytes`.
pub(crate) fn trim(layout: &Layout, max_bytes: u64) {
    let dir = layout.inputs();
    let mut cached = files::scan(&dir);
    for file in &mut cached {
        file.used = checksum::last_use(layout, &file.id).map_or(file.used, |it| it.max(file.used));
    }
    cached.sort_by_key(|file| file.used);
    for file in expired(&cached, max_bytes, SystemTime::now()) {
        let _ = fs::remove_file(file.id.path_in(&dir));
    }
    checksum::remove_orphans(layout);
}

/// Removes files that no container names, the oldest first, until `shortfall` is made up for. Returns what that has freed.
pub(crate) fn free(layout: &Layout, shortfall: Space) -> Space {
    let mut cached = files::scan(&layout.inputs());
    if cached.is_empty() {
        return Space::default();
    }
    let containers = fs::read_dir(layout.containers()).into_iter().flatten().flatten();
    let specs = containers.filter_map(|dir| {
        checkpoint::load::<SupervisorSpec>(&dir.path().join(SPEC_FILE)).ok().flatten()
    });
    let uris = specs.flat_map(|launch| launch.spec.uris);
    let in_use: Vec<_> = uris.filter_map(|uri| ObjectId::of_uri(&uri.value)?.ok()).collect();
    cached.retain(|file| !in_use.contains(&file.id));
    cached.sort_by_key(|file| file.used);
    let mut freed = Space::default();
    for file in cached {
        if shortfall.minus(freed) != Space::default()
            && fs::remove_file(file.id.path_in(&layout.inputs())).is_ok()
        {
            freed = freed.plus(Space { bytes: file.bytes, inodes: 1 });
        }
    }
    checksum::remove_orphans(layout);
    freed
}

/// `files`: the least recently used first.
fn expired(files: &[StoredObject], max_bytes: u64, now: SystemTime) -> &[StoredObject] {
    let mut total: u64 = files.iter().map(|file| file.bytes).sum();
    let expired = files.iter().take_while(|file| {
        let kept_for = if total > max_bytes { IN_USE_FOR } else { KEPT_FOR };
        total -= file.bytes;
        file.used + kept_for < now
    });
    &files[..expired.count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_keeps_what_fits_and_what_is_in_use() {
        let now = SystemTime::UNIX_EPOCH + KEPT_FOR * 3;
        let files = [KEPT_FOR * 2, IN_USE_FOR * 3, IN_USE_FOR * 2, Duration::ZERO].map(|age| {
            let id = ObjectId::new("ann", &format!("{:064x}", age.as_secs())).unwrap();
            StoredObject { id, bytes: 10, used: now - age }
        });
        assert_eq!([40, 20, 0].map(|bytes| expired(&files, bytes, now).len()), [1, 2, 3]);
    }
}
