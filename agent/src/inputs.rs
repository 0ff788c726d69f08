//! The node's cache of jobs' input files. Supervisors download them from the allocator, so a download outlives the
//! agent. Only the agent's user can read the cache: tasks get copies.

use crate::{containers::Layout, fetcher::Uri, link::keep_alive, membership, stranger};
use headroom_daemon::inputs::{self as files, InputError, InputId, STALL_TIMEOUT, StoredInput};
use headroom_discovery::{Allocators, root_cause};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};
use tokio::time::sleep;
use tonic::{Code, Status};

const RETRY: Duration = Duration::from_millis(500);
/// A file that was used so recently stays, also above the cache's size: the next task of its job is likely to come.
const IN_USE_FOR: Duration = Duration::from_secs(600);
const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

impl Layout {
    /// `<state>/meta/inputs`.
    pub(crate) fn inputs(&self) -> PathBuf {
        self.meta().join("inputs")
    }
}

/// The cached file of an `input:` URI.
pub(crate) fn open(layout: &Layout, uri: &Uri) -> Option<File> {
    files::touch(&layout.inputs(), &InputId::of_uri(&uri.value)?.ok()?).ok()
}

/// Downloads the input files that the cache lacks. `given`: the allocators of the agent's settings. The error is a
/// sentence for the task's owner.
pub(crate) fn download(layout: &Layout, given: Option<&str>, uris: &[Uri]) -> Result<(), String> {
    let given = given.map(str::parse::<Allocators>).transpose()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let allocators = membership::allocators(&layout.meta(), given.as_ref());
    let (allocators, dir) = (allocators.map_err(|error| error.to_string())?, layout.inputs());
    for uri in uris {
        let Some(id) = InputId::of_uri(&uri.value) else { continue };
        let downloaded = id.and_then(|id| {
            let _lock = lock(&dir, &id)?;
            if id.path_in(&dir).exists() {
                return Ok(());
            }
            runtime.block_on(download_with_retries(&allocators, &id, &dir))
        });
        downloaded.map_err(|error| format!("cannot fetch {uri}: {error}"))?;
    }
    Ok(())
}

/// Waits for another task that downloads the file.
fn lock(dir: &Path, id: &InputId) -> Result<File, InputError> {
    files::create_dir(dir)?;
    let path = id.path_in(dir).with_extension("lock");
    let locked = File::create(&path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|source| InputError::Write { path, source })
}

/// Outlasts a restart or failover of the allocator.
async fn download_with_retries(
    allocators: &Allocators,
    id: &InputId,
    dir: &Path,
) -> Result<(), InputError> {
    let unavailable = |problem: String| Box::new(Status::unavailable(problem));
    let mut first_failure = None;
    loop {
        let attempt = async {
            let channel = allocators.connect(keep_alive).await;
            let channel = channel.map_err(|error| unavailable(root_cause(&error)))?;
            stranger::check(allocators, true).await.map_err(|it| unavailable(it.to_string()))?;
            files::download(channel, id, dir).await
        };
        match attempt.await {
            Err(InputError::Call(status))
                if status.code() != Code::NotFound
                    && first_failure.get_or_insert_with(Instant::now).elapsed() < STALL_TIMEOUT =>
            {
                sleep(RETRY).await;
            }
            result => return result,
        }
    }
}

/// Removes files that are old, or too much for a cache of `max_bytes`.
pub(crate) fn trim(layout: &Layout, max_bytes: u64) {
    let dir = layout.inputs();
    for file in expired(&files::scan(&dir), max_bytes, SystemTime::now()) {
        let _ = fs::remove_file(file.id.path_in(&dir));
    }
}

/// `files`: the least recently used first.
fn expired(files: &[StoredInput], max_bytes: u64, now: SystemTime) -> &[StoredInput] {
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
            let id = InputId::new("ann", &format!("{:064x}", age.as_secs())).unwrap();
            StoredInput { id, bytes: 10, used: now - age }
        });
        assert_eq!([40, 20, 0].map(|bytes| expired(&files, bytes, now).len()), [1, 2, 3]);
    }
}
