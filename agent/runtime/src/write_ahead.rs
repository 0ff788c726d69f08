//! Makes the documents of many containers durable with one write to the disk.
//!
//! A launch and an end each wait for the disk. Syncing a new file and its directory takes several writes, which
//! no other task shares. So a document is appended to a log, and only the log is synced. A thread later syncs the
//! documents that still exist, and empties the log. Two logs take turns, so that nobody waits for that thread.
//!
//! | what fails | what the next agent does |
//! |---|---|
//! | the agent's process | syncs the documents: the kernel still has them |
//! | the power, before the log is synced | ignores a torn line: nothing was started or reported |
//! | the power, later | writes the documents again from the log; ends acknowledged since the last sync may be reported again |
//! | a write to the log | nothing: the logs were emptied, and the document itself was synced instead |
//! | syncing a document | finds it in the logs: both are kept until a new copy of each document is durable |
//! | writing a document again after a power cut | the agent does not start, and the logs stay for the next one |

mod redo;

use crate::containers::{Layout, state_files::SPEC_FILE};
use headroom_agent_state::checkpoint::{CheckpointError, state_file};
use headroom_linux::{boot::boot_id, mutex::lock};
use redo::{Entry, Method, settle};
use serde::Serialize;
use std::{
    fs::{File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};
use tracing::warn;

const LOGS: [&str; 2] = ["write-ahead.0", "write-ahead.1"];
/// A log is emptied after this pause, so that the documents of a burst of short tasks are never synced.
const QUIET: Duration = Duration::from_secs(2);
/// Without a pause, it is emptied after this time.
const MAX_TURN: Duration = Duration::from_secs(30);
/// Longer documents are synced by themselves.
const MAX_LOGGED_BYTES: usize = 64 << 10;
/// The death of a process can't tear a write within one page.
const PAGE_BYTES: usize = 4_096;

/// The log that grows now.
#[derive(Debug, Default)]
struct Log {
    /// Its place in [`LOGS`].
    turn: usize,
    /// The number of the newest entry.
    count: u64,
    /// A document could not be synced, so the logs were not emptied.
    is_kept: bool,
}

/// Saves documents of containers durably.
#[derive(Clone, Debug)]
pub struct WriteAhead {
    layout: Layout,
    /// Whoever saves holds it until the documents are written too.
    log: Arc<Mutex<Log>>,
    wake: SyncSender<()>,
}

impl WriteAhead {
    /// Starts with empty logs, and with the thread that empties them.
    pub(crate) fn start(layout: &Layout) -> io::Result<Self> {
        let kept = replay_logs(layout).map_err(io::Error::other)?;
        let meta = layout.meta();
        let mut options = OpenOptions::new();
        options.append(true).create(true).mode(state_file::MODE);
        let made = LOGS.iter().try_for_each(|name| options.open(meta.join(name)).map(drop));
        if let Err(error) = made.and_then(|()| state_file::sync(&meta)) {
            warn!("cannot create the logs in {}, so launches are slower: {error}", meta.display());
        }
        let (wake, calls) = sync_channel(1);
        let ahead = Self { layout: layout.clone(), log: Arc::new(kept.into()), wake };
        let (layout, log) = (layout.clone(), Arc::clone(&ahead.log));
        let thread = thread::Builder::new().name("headroom-sync".into());
        thread.spawn(move || take_turns(&layout, &log, &calls)).map(|_| ahead)
    }

    /// As [`headroom_agent_state::checkpoint::save`] for each path and value, with one wait for the disk.
    pub fn save_all<T: Serialize>(
        &self,
        documents: &[(PathBuf, T)],
    ) -> Vec<Result<(), CheckpointError>> {
        let jsons: Vec<_> = documents.iter().map(|(at, of)| state_file::readable(at, of)).collect();
        let paths = || documents.iter().map(|(path, _)| path);
        let is_short = |json: &[u8]| json.len() <= MAX_LOGGED_BYTES;
        let short = paths().zip(&jsons).filter_map(|(path, json)| {
            Some((&**path, Some(json.as_deref().ok().filter(|json| is_short(json))?)))
        });
        let mut log = lock(&self.log);
        let is_logged = !documents.is_empty()
            && self.append(&mut log, short).and_then(|log| log.sync_data()).is_ok();
        let write = |(path, json): (&PathBuf, Result<Vec<u8>, _>)| match json? {
            json if !is_logged || !is_short(&json) => {
                // A replay would put an earlier version from the logs in its place.
                if path.exists() {
                    log.empty_both(&self.layout);
                }
                state_file::save_bytes(path, &json)
            }
            // A starting supervisor may be reading its specification.
            json if !path.ends_with(SPEC_FILE)
                && state_file::write_over(path, &json, 0..=PAGE_BYTES) =>
            {
                Ok(())
            }
            json => state_file::save_bytes_volatile(path, &json),
        };
        paths().zip(jsons).map(write).collect()
    }

    /// Keeps a container from coming back out of the log. Does not wait for the disk.
    pub fn forget(&self, id: &str) {
        let dir = self.layout.container(id);
        let _ = self.append(&mut lock(&self.log), [(&*dir, None)].into_iter());
    }

    fn append<'a>(
        &self,
        log: &mut Log,
        documents: impl Iterator<Item = (&'a Path, Option<&'a [u8]>)>,
    ) -> io::Result<File> {
        let (mut lines, containers) = (Vec::new(), self.layout.containers());
        for (path, json) in documents {
            log.count += 1;
            let path = path.strip_prefix(&containers).map_err(io::Error::other)?.to_owned();
            let text = json.map(|json| String::from_utf8_lossy(json).into_owned());
            // In front, because the line before may be cut.
            lines.push(b'\n');
            let entry = Entry { boot_id: boot_id()?, number: log.count, path, text };
            serde_json::to_writer(&mut lines, &entry)?;
        }
        let _ = self.wake.try_send(());
        let mut file =
            File::options().append(true).open(self.layout.meta().join(LOGS[log.turn]))?;
        file.write_all(&lines).map(|()| file)
    }
}

fn take_turns(layout: &Layout, log: &Mutex<Log>, calls: &Receiver<()>) {
    while calls.recv().is_ok() {
        let begun = Instant::now();
        while begun.elapsed() < MAX_TURN && calls.recv_timeout(QUIET).is_ok() {}
        let (full, is_kept) = {
            let mut log = lock(log);
            log.turn = 1 - log.turn;
            (1 - log.turn, log.is_kept)
        };
        if is_kept || settle(layout, &LOGS[full..=full], Method::Sync).is_err() {
            let mut log = lock(log);
            log.is_kept = true;
            log.empty_both(layout);
        }
    }
}

/// Puts right what a power cut did to the documents in the logs. Must come before anything reads them.
///
/// # Errors
/// A document of an earlier boot cannot be written. The logs stay.
pub fn replay(layout: &Layout) -> Result<(), CheckpointError> {
    replay_logs(layout).map(drop)
}

fn replay_logs(layout: &Layout) -> Result<Log, CheckpointError> {
    let Err(failure) = settle(layout, &LOGS, Method::Sync) else { return Ok(Log::default()) };
    if failure.has_earlier_boot {
        return Err(CheckpointError::Unreplayed(Box::new(failure.error)));
    }
    // The kernel still has the documents, so the agent can go on.
    let mut log = Log { turn: 0, count: failure.newest_number, is_kept: true };
    log.empty_both(layout);
    Ok(log)
}

impl Log {
    /// Empties both logs or neither: an entry that stayed alone would undo later ones.
    fn empty_both(&mut self, layout: &Layout) {
        let method = if self.is_kept { Method::Rewrite } else { Method::Sync };
        let settled = settle(layout, &LOGS, method);
        if let Err(failure) = &settled {
            warn!("{}; the write-ahead log is kept, and this is tried again", failure.error);
        }
        self.is_kept = settled.is_err();
    }
}

#[cfg(test)]
mod tests;
