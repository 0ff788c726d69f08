//! The file from which the next allocator on this machine restores a queue. Each line is one change, as JSON.

use headroom_jobs::calls::{Change, Queue};
use std::{
    fs::{self, DirBuilder, File},
    io::{self, BufRead as _, BufReader, BufWriter, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};
use tracing::warn;

/// It is written anew when it has this much, and twice the queue's size.
const MIN_REWRITTEN_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// `None`: it has not been written since it was read.
    file: Option<File>,
    bytes: usize,
    is_deleted: bool,
}

/// A new cluster uses the same numbers again.
pub(super) fn path(dir: &Path, number: u64, submitted_ms: u64) -> PathBuf {
    dir.join(format!("{number}-{submitted_ms}.jsonl"))
}

/// All files, with the numbers of their jobs.
pub(super) fn list(dir: &Path) -> Vec<(u64, PathBuf)> {
    let numbered = |entry: fs::DirEntry| {
        let number = entry.file_name().to_str()?.split_once('-')?.0.parse().ok()?;
        Some((number, entry.path()))
    };
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(numbered).collect()
}

/// A crash may have cut the last line off.
fn read(path: &Path) -> io::Result<Vec<Change>> {
    let mut changes = Vec::new();
    for line in BufReader::new(File::open(path)?).split(b'\n') {
        let Ok(change) = serde_json::from_slice(&line?) else { break };
        changes.push(change);
    }
    Ok(changes)
}

fn append(file: &File, changes: impl Iterator<Item = Change>) -> io::Result<usize> {
    let mut writer = BufWriter::new(file);
    let mut bytes = 0;
    for change in changes {
        let line = serde_json::to_string(&change)? + "\n";
        writer.write_all(line.as_bytes())?;
        bytes += line.len();
    }
    writer.flush().map(|()| bytes)
}

impl Journal {
    pub(super) fn open(path: PathBuf) -> (Self, Queue) {
        let queue = match read(&path) {
            Ok(changes) => Queue::restore(changes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Queue::default(),
            Err(error) => {
                let path = path.display();
                warn!("cannot read {path}, so its executor has to submit its calls again: {error}");
                Queue::default()
            }
        };
        (Self { path, file: None, bytes: 0, is_deleted: false }, queue)
    }

    /// Takes the queue's changes. New calls are durable afterwards.
    pub(super) fn write(&mut self, queue: &mut Queue) {
        let changes = std::mem::take(&mut queue.changes);
        if changes.is_empty() || self.is_deleted {
            return;
        }
        let has_calls = changes.iter().any(|change| matches!(change, Change::Submit(_)));
        let written = match &self.file {
            Some(file) if self.bytes < MIN_REWRITTEN_BYTES.max(2 * queue.bytes()) => {
                append(file, changes.into_iter()).and_then(|bytes| {
                    self.bytes += bytes;
                    if has_calls { file.sync_data() } else { Ok(()) }
                })
            }
            _ => self.rewrite(queue),
        };
        if let Err(error) = written {
            warn!("cannot write {}, so a restart loses its calls: {error}", self.path.display());
            self.delete();
        }
    }

    fn rewrite(&mut self, queue: &Queue) -> io::Result<()> {
        let dir = self.path.parent().unwrap_or(&self.path);
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let next = self.path.with_extension("new");
        let file = File::create(&next)?;
        self.bytes = append(&file, queue.snapshot())?;
        file.sync_data()?;
        fs::rename(next, &self.path)?;
        self.file = Some(file);
        File::open(dir)?.sync_all()
    }

    pub(super) fn delete(&mut self) {
        self.is_deleted = true;
        self.file = None;
        for path in [self.path.with_extension("new"), self.path.clone()] {
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_jobs::calls::Call;

    #[test]
    fn it_stays_small_and_survives_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = path(dir.path(), 1, 2);
        let (mut journal, mut queue) = Journal::open(path.clone());
        for id in 1..=40 {
            queue.submit(vec![Call { id, data: "x".repeat(500_000), ..Call::default() }], 1 << 30);
            queue.release(id - 1);
            journal.write(&mut queue);
        }
        assert!(fs::metadata(&path).unwrap().len() < 10 << 20);
        journal.file.unwrap().write_all(b"{\"release\":4").unwrap();
        let (_, restored) = Journal::open(path);
        assert!(restored.snapshot().eq(queue.snapshot()));
    }
}
