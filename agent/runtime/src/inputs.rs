//! The node's cache of jobs' input files. Only the agent's user can read it: tasks get copies.
//!
//! A supervisor asks the agent for a missing file, because the allocator does not trust it more than its task. If
//! the agent exits meanwhile, the supervisor asks the next one.

pub mod checksum;

use crate::containers::{Layout, SupervisorSpec, state_files::SPEC_FILE};
use headroom_agent_core::{
    disk_space::Space,
    failure::{FailureCause, StartFailure},
};
use headroom_agent_fetcher::Uri;
use headroom_agent_state::checkpoint;
use headroom_linux::unix_socket::with_short_path;
use headroom_server::store::{self as files, ObjectId, StoredObject};
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

pub const RETRY: Duration = Duration::from_millis(200);
/// How long a supervisor waits for an agent.
const AGENT_TIMEOUT: Duration = Duration::from_secs(900);
/// Begins the request for the image of the container whose ID follows. After a space, JSON may name another one.
pub const IMAGE_OF: &str = "image-of:";
/// Begins the answer if the file is there; a notice may follow. Any other answer is a [`StartFailure`].
pub const DONE: &str = "done";
/// A file that was used so recently stays, also above the cache's size: the next task of its job is likely to come.
const IN_USE_FOR: Duration = Duration::from_secs(600);
const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

impl Layout {
    /// `<state>/meta/inputs`.
    pub fn inputs(&self) -> PathBuf {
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
pub fn with_socket<T>(layout: &Layout, act: impl FnOnce(&str) -> io::Result<T>) -> io::Result<T> {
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

/// The cached files, the least recently used first.
fn list(layout: &Layout) -> Vec<StoredObject> {
    let mut cached = files::scan(&layout.inputs());
    for file in &mut cached {
        file.used = checksum::last_use(layout, &file.id).map_or(file.used, |it| it.max(file.used));
    }
    cached.sort_by_key(|file| file.used);
    cached
}

/// Removes files that are old, or too much for a cache of `max_bytes`.
pub(crate) fn trim(layout: &Layout, max_bytes: u64) {
    for file in expired(&list(layout), max_bytes, SystemTime::now()) {
        let _ = fs::remove_file(file.id.path_in(&layout.inputs()));
    }
    checksum::remove_orphans(layout);
}

/// Removes files that no container names, the oldest first, until `shortfall` is made up for. Returns what that has freed.
pub fn free(layout: &Layout, shortfall: Space) -> Space {
    let mut cached = list(layout);
    if cached.is_empty() {
        return Space::default();
    }
    let Some(in_use) = named_by_containers(layout) else { return Space::default() };
    cached.retain(|file| !in_use.contains(&file.id));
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

/// `None`: a specification cannot be read, so its container may need any file.
fn named_by_containers(layout: &Layout) -> Option<Vec<ObjectId>> {
    let mut named = Vec::new();
    for dir in fs::read_dir(layout.containers()).ok()? {
        let launch = checkpoint::load::<SupervisorSpec>(&dir.ok()?.path().join(SPEC_FILE)).ok()?;
        let uris = launch.into_iter().flat_map(|launch| launch.spec.uris);
        named.extend(uris.filter_map(|uri| ObjectId::of_uri(&uri.value)?.ok()));
    }
    Some(named)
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
    fn space_is_freed_by_last_use_and_only_while_all_containers_are_known() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        fs::create_dir_all(layout.container("c1")).unwrap();
        fs::create_dir_all(layout.inputs()).unwrap();
        let [used, idle] = [2, 1].map(|hours| {
            let id = ObjectId::new("ann", &format!("{hours:064x}")).unwrap();
            let path = id.path_in(&layout.inputs());
            let written = SystemTime::now() - Duration::from_hours(hours);
            File::create(&path).unwrap().set_modified(written).unwrap();
            (id, path)
        });
        checksum::create(&layout, &used.0, SystemTime::now());
        let spec = layout.container("c1").join(SPEC_FILE);
        let one_file = Space { bytes: 0, inodes: 1 };

        fs::write(&spec, "{").unwrap();
        assert_eq!(free(&layout, one_file), Space::default());
        fs::remove_file(spec).unwrap();
        assert_eq!(free(&layout, one_file), one_file);
        assert_eq!([used.1.exists(), idle.1.exists()], [true, false]);
    }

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
