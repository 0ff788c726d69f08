//! The files of ended tasks: one a day, named after it.

use super::TaskArchive;
use std::{
    collections::VecDeque,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, BufRead as _, BufReader, BufWriter, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const FOLDER: &str = "ended";
/// Older files are removed.
const MAX_DAYS: usize = 30;
/// Maximum size of a day's file: about 700,000 ends.
const MAX_DAY_BYTES: u64 = 256 << 20;
const DAY_MS: u64 = 86_400_000;

/// The file of a day: `2026-12-21.jsonl`.
fn name(time: SystemTime) -> String {
    let time = humantime::format_rfc3339_seconds(time);
    format!("{}.jsonl", time.to_string().get(..10).unwrap_or_default())
}

/// All files, the oldest first.
fn all(state_dir: &Path) -> Vec<PathBuf> {
    let found = fs::read_dir(state_dir.join(FOLDER)).into_iter().flatten().flatten();
    let mut files: Vec<_> = found.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|end| end == "jsonl"));
    files.sort();
    files
}

/// Files that may have ends since then, the newest first.
pub(super) fn since(state_dir: &Path, unix_ms: u64) -> Vec<PathBuf> {
    // An agent's clock may be behind.
    let since = UNIX_EPOCH + Duration::from_millis(unix_ms.saturating_sub(DAY_MS));
    let first = name(since.min(SystemTime::now()));
    let mut files = all(state_dir);
    files.retain(|path| path.file_name().is_some_and(|name| *name >= *first));
    files.reverse();
    files
}

/// The last `most` ends of a file that are wanted. Who writes may be in the middle of a line.
pub(super) fn read(
    path: &Path,
    most: usize,
    mut is_wanted: impl FnMut(&TaskArchive) -> bool,
) -> VecDeque<TaskArchive> {
    let mut found = VecDeque::new();
    let Ok(file) = File::open(path) else { return found };
    for line in BufReader::new(file).split(b'\n').map_while(Result::ok) {
        if let Ok(past) = serde_json::from_slice(&line)
            && is_wanted(&past)
        {
            found.push_back(past);
            if found.len() > most {
                found.pop_front();
            }
        }
    }
    found
}

/// Appends to the file of the day.
pub(super) struct Files {
    state_dir: PathBuf,
    name: String,
    file: BufWriter<File>,
    bytes: u64,
}

impl Files {
    pub(super) fn open(state_dir: &Path) -> io::Result<Self> {
        let folder = state_dir.join(FOLDER);
        match DirBuilder::new().mode(0o700).create(&folder) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let (state_dir, name) = (state_dir.to_owned(), name(SystemTime::now()));
        let mut file =
            OpenOptions::new().append(true).create(true).mode(0o600).open(folder.join(&name))?;
        let bytes = file.metadata()?.len();
        if bytes > 0 {
            // The last allocator may have died in the middle of a line.
            file.write_all(b"\n")?;
        }
        let files = all(&state_dir);
        let old = files.len().saturating_sub(MAX_DAYS);
        files[..old].iter().for_each(|path| _ = fs::remove_file(path));
        Ok(Self { state_dir, name, file: BufWriter::new(file), bytes })
    }

    pub(super) fn add(&mut self, past: &TaskArchive) -> io::Result<()> {
        if self.name != name(SystemTime::now()) {
            self.flush()?;
            *self = Self::open(&self.state_dir)?;
        }
        if self.bytes >= MAX_DAY_BYTES {
            return Err(io::Error::other("too many tasks have finished today"));
        }
        let mut line = serde_json::to_vec(past)?;
        line.push(b'\n');
        self.bytes += line.len() as u64;
        self.file.write_all(&line)
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
