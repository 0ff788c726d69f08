//! Fetches the files for a command's URIs into the sandbox before the command runs, and pulls images (`image`).
//!
//! A fetch happens in a child process of the container's supervisor, in the task's cgroup and with the
//! task's user. So that user's permissions apply, the task pays for the resources and owns the
//! files, and the fetch ends with the task. The code blocks and uses no async runtime, because
//! supervisors fork it.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod archive;
mod budget;
mod cache;
pub mod cache_entry;
mod cleanup;
mod download;
mod error;
pub mod image;
mod proxies;
pub mod safe_create;
pub mod thinned;
mod uri;

pub use cache::{make_room, user_dir};
pub use cleanup::{remove_copies, remove_links};
pub use error::FetchError;
pub use proxies::Proxies;
pub use uri::Uri;

use archive::Unpacking;
use budget::Budget;
use cache::Cache;
use download::Client;
use headroom_agent_core::disk_space::MIN_FREE_BYTES;
use headroom_server::store::check_space;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, Permissions},
    io::{self, Seek as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// Maximum number of URIs per command.
pub const MAX_URIS: usize = 128;
const EXECUTABLE: u32 = 0o755;
/// No task gets files with special bits.
const PERMISSIONS: u32 = 0o777;

/// The operator's settings for fetching.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    /// The user's cache directory. Absent if there is no cache.
    pub cache: Option<PathBuf>,
    /// Maximum size of the cache.
    pub cache_bytes: u64,
    /// Maximum size of all files that a task fetches, including the contents of archives.
    pub task_bytes: u64,
    /// Time without data after which a download fails.
    pub stall_ms: u64,
    /// The node's proxies.
    #[serde(default)]
    pub proxies: Proxies,
    /// The origin of a mirror of Docker Hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_mirror: Option<String>,
    /// The operator's floor of free space, if it is not the default.
    #[serde(default)]
    pub floor_bytes: Option<u64>,
    /// The entries of the sandbox that an earlier task has handed on. They are left out.
    #[serde(skip)]
    pub present: BTreeSet<String>,
}

impl Default for Fetch {
    fn default() -> Self {
        // As in Mesos: 2 GB of cache, and a minute without data.
        let (cache, proxies, floor_bytes, present) = Default::default();
        Self {
            cache,
            cache_bytes: 2 << 30,
            task_bytes: 16 << 30,
            stall_ms: 60_000,
            proxies,
            registry_mirror: None,
            floor_bytes,
            present,
        }
    }
}

impl Fetch {
    fn stall(&self) -> Duration {
        Duration::from_millis(self.stall_ms.max(1))
    }
}

/// Fetches `uris` into `sandbox`, one after the other. Calls `told` with a line for each. `inputs`: the open files
/// of `input:` URIs, by their position.
///
/// # Errors
/// The error names the URI and a solution.
pub fn run(
    fetch: &Fetch,
    uris: &[Uri],
    mut inputs: BTreeMap<usize, File>,
    sandbox: &Path,
    mut told: impl FnMut(&str),
) -> Result<(), FetchError> {
    let client = Client::new(fetch.stall(), fetch.proxies.clone());
    let mut budget = Budget::new(fetch.task_bytes);
    for (at, uri) in uris.iter().enumerate() {
        let name = uri.file_name()?;
        let place = uri.place(sandbox)?;
        let create = || create(uri, sandbox, &place).map_err(|error| uri.write(&place, error));
        let kind = uri.archive_kind(&name);
        if kind.is_none() && archive::is_in(&fetch.present, Path::new(&name)) {
            continue;
        }
        let cached = match fetch.cache.as_ref().filter(|_| uri.cache && uri.is_remote()) {
            Some(dir) => {
                let cache = Cache { dir, bytes: fetch.cache_bytes, stall: fetch.stall() };
                Some(cache.get(&client, uri, budget.clone())?)
            }
            None => inputs.remove(&at).map(|file| (PathBuf::from(&name), file)),
        };
        if let Some((_, kept)) = &cached {
            let bytes = kept.metadata().map_or(0, |found| found.len());
            check_space(sandbox, bytes, MIN_FREE_BYTES)
                .map_err(|error| uri.write(sandbox, error))?;
        }
        let packed = match cached {
            // An archive is unpacked directly from the cache.
            Some((_, kept)) if kind.is_some() => kept,
            Some((path, kept)) => {
                let file = create()?;
                uri.copy(&path, &kept, &place, &file, &mut budget)?;
                if let Some(time_ns) = cleanup::time_of_copy_ns(uri) {
                    let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(time_ns);
                    file.set_modified(time).map_err(|error| uri.write(&place, error))?;
                }
                file
            }
            None => {
                let mut file = create()?;
                client.fetch(uri, &place, &file, &mut budget)?;
                file.rewind().map_err(|error| uri.read(&place, error))?;
                file
            }
        };
        if let Some(kind) = kind {
            Unpacking { uri, sandbox, present: &fetch.present }.unpack(
                kind,
                packed,
                &name,
                &mut budget,
            )?;
            if uri.quiet {
                // The user has sent a folder, and knows of no archive.
                let _ = std::fs::remove_file(&place);
            } else {
                told(&format!("unpacked {uri} into {}", sandbox.display()));
            }
        } else if !uri.quiet {
            told(&format!("fetched {uri} to {}", place.display()));
        }
    }
    Ok(())
}

/// Makes the file, with its permissions before anything is in it.
fn create(uri: &Uri, sandbox: &Path, place: &Path) -> io::Result<File> {
    let file = safe_create::create(sandbox, place)?;
    if let Some(mode) = uri.mode.or(uri.executable.then_some(EXECUTABLE)) {
        file.set_permissions(Permissions::from_mode(mode & PERMISSIONS))?;
    }
    Ok(file)
}
