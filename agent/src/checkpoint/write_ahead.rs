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
//! | a write to the log | nothing: the document itself was synced instead |

use super::{CheckpointError, document};
use crate::{
    containers::Layout,
    supervisor::{SPEC_FILE, boot_id},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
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

/// One line of a log.
#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    boot_id: String,
    /// Of two entries for one document, the higher one counts.
    number: u64,
    /// Below [`Layout::containers`].
    path: PathBuf,
    /// `None`: the path is a container that was forgotten.
    text: Option<String>,
}

/// The log that grows now.
#[derive(Debug, Default)]
struct Log {
    /// Its place in [`LOGS`].
    turn: usize,
    /// Entries in both logs since the agent's start.
    count: u64,
}

/// Saves documents of containers durably.
#[derive(Clone, Debug)]
pub(crate) struct WriteAhead {
    layout: Layout,
    /// Whoever saves holds it until the documents are written too.
    log: Arc<Mutex<Log>>,
    wake: SyncSender<()>,
}

impl WriteAhead {
    /// Starts with empty logs, and with the thread that empties them.
    pub(crate) fn start(layout: &Layout) -> io::Result<Self> {
        replay(layout);
        let meta = layout.meta();
        let mut options = OpenOptions::new();
        options.append(true).create(true).mode(document::MODE);
        let made = LOGS.iter().try_for_each(|name| options.open(meta.join(name)).map(drop));
        if let Err(fault) = made.and_then(|()| document::sync(&meta)) {
            warn!("cannot make the logs in {}, so launches are slower: {fault}", meta.display());
        }
        let (wake, calls) = sync_channel(1);
        let ahead = Self { layout: layout.clone(), log: Arc::default(), wake };
        let (layout, log) = (layout.clone(), Arc::clone(&ahead.log));
        let thread = thread::Builder::new().name("headroom-sync".into());
        thread.spawn(move || take_turns(&layout, &log, &calls)).map(|_| ahead)
    }

    /// As [`super::save`] for each path and value, with one wait for the disk.
    pub(crate) fn save_all<T: Serialize>(
        &self,
        documents: &[(PathBuf, T)],
    ) -> Vec<Result<(), CheckpointError>> {
        let jsons: Vec<_> = documents.iter().map(|(at, of)| document::readable(at, of)).collect();
        let paths = || documents.iter().map(|(path, _)| path);
        let is_short = |json: &[u8]| json.len() <= MAX_LOGGED_BYTES;
        let short = paths().zip(&jsons).filter_map(|(path, json)| {
            Some((&**path, Some(json.as_deref().ok().filter(|json| is_short(json))?)))
        });
        let mut log = lock(&self.log);
        let is_logged = !documents.is_empty()
            && self.append(&mut log, short).and_then(|log| log.sync_data()).is_ok();
        let write = |(path, json): (&PathBuf, Result<Vec<u8>, _>)| match json? {
            json if !is_logged || !is_short(&json) => document::save_bytes(path, &json),
            json if document::write_over(path, &json, 0..=PAGE_BYTES) => Ok(()),
            json => document::save_bytes_volatile(path, &json),
        };
        paths().zip(jsons).map(write).collect()
    }

    /// Keeps a container from coming back out of the log. Does not wait for the disk.
    pub(crate) fn forget(&self, id: &str) {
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

fn lock(log: &Mutex<Log>) -> MutexGuard<'_, Log> {
    log.lock().unwrap_or_else(PoisonError::into_inner)
}

fn take_turns(layout: &Layout, log: &Mutex<Log>, calls: &Receiver<()>) {
    while calls.recv().is_ok() {
        let begun = Instant::now();
        while begun.elapsed() < MAX_TURN && calls.recv_timeout(QUIET).is_ok() {}
        let full = lock(log).turn;
        lock(log).turn = 1 - full;
        settle(layout, &LOGS[full..=full]);
    }
}

/// Puts right what a power cut did to the documents in the logs. Must come before anything reads them.
pub fn replay(layout: &Layout) {
    settle(layout, &LOGS);
}

/// Makes the documents in `logs` durable by themselves, and empties the logs.
fn settle(layout: &Layout, logs: &[&str]) {
    let (containers, logs) = (layout.containers(), logs.iter().map(|it| layout.meta().join(it)));
    let texts = logs.filter_map(|log| fs::read(&log).ok().map(|text| (log, text)));
    let texts: Vec<_> = texts.filter(|(_, text)| !text.is_empty()).collect();
    let lines = texts.iter().flat_map(|(_, text)| text.split(|byte| *byte == b'\n'));
    let mut entries: Vec<Entry> = lines.filter_map(|it| serde_json::from_slice(it).ok()).collect();
    entries.sort_by_key(|entry| entry.number);
    let mut newest = BTreeMap::<_, BTreeMap<_, _>>::new();
    for entry in &entries {
        let of_container = newest.entry(entry.path.iter().next()).or_default();
        of_container.retain(|_, _| entry.text.is_some());
        of_container.insert(&entry.path, entry);
    }
    // In this order a container's specification, which makes its directory, precedes its updates.
    for entry in newest.values().flat_map(BTreeMap::values) {
        let path = containers.join(&entry.path);
        if let Err(fault) = entry.settle(&path)
            && fault.kind() != io::ErrorKind::NotFound
        {
            warn!("cannot make {} durable: {fault}", path.display());
        }
    }
    for (log, _) in texts {
        let emptied = document::sync(&containers).and_then(|()| File::create(&log)?.sync_all());
        emptied.unwrap_or_else(|fault| warn!("cannot empty {}: {fault}", log.display()));
    }
}

impl Entry {
    fn settle(&self, path: &Path) -> io::Result<()> {
        let dir = path.parent().unwrap_or(path);
        match (&self.text, boot_id()? == self.boot_id) {
            (None, true) => Ok(()),
            (Some(_), true) => document::sync(path).and_then(|()| document::sync(dir)),
            (None, false) => fs::remove_dir_all(path),
            // Its container is gone.
            (Some(_), false) if !path.ends_with(SPEC_FILE) && !dir.exists() => Ok(()),
            (Some(text), false) => {
                DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
                document::save_bytes(path, text.as_bytes()).map_err(io::Error::other)
            }
        }
    }
}

#[cfg(test)]
mod tests;
