//! Reads batches of files through open descriptors.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::backend::{Backend, Choice, ChoiceReport, choose, default_probes};
use super::error::{FileError, ReadFailure};
use super::uring::{BATCH_FILES, BUFFER_BYTES, Ring};

/// Maximum number of registered files. At 16 per task this suffices for 4,000 tasks.
pub const MAX_FILES: usize = 1 << 16;
/// A reader keeps at most one in this many of the process's file descriptors open.
const KEPT_SHARE: usize = 4;

/// Identifies a registered file. The ID becomes invalid when the file is closed or deleted, and is
/// never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileId {
    index: u32,
    generation: u32,
}

struct Slot {
    generation: u32,
    open: Option<Open>,
}

struct Open {
    /// The open file. Absent if descriptors are scarce; then each read opens the file again.
    file: Option<File>,
    path: PathBuf,
    /// Only the beginning of the file is needed, so a full buffer is no error.
    prefix: bool,
}

/// Reads batches of small files repeatedly.
pub struct Reader {
    slots: Vec<Slot>,
    free: Vec<u32>,
    kept: usize,
    max_kept: usize,
    ring: Option<Ring>,
    report: ChoiceReport,
    buffer: Vec<u8>,
    fds: Vec<RawFd>,
    answers: Vec<i32>,
}

impl Reader {
    /// Creates a reader. With `Choice::Auto` it measures on `probes`, or on files that every Linux
    /// has if there are none.
    pub fn new(choice: Choice, probes: &[PathBuf]) -> Reader {
        let defaults;
        let probes = if probes.is_empty() {
            defaults = default_probes();
            &defaults
        } else {
            probes
        };
        let (report, ring) = choose(choice, probes);
        Reader {
            slots: Vec::new(),
            free: Vec::new(),
            kept: 0,
            max_kept: headroom_server::descriptors::bound() / KEPT_SHARE,
            ring,
            report,
            buffer: vec![0; BATCH_FILES * BUFFER_BYTES],
            fds: Vec::with_capacity(BATCH_FILES),
            answers: vec![0; BATCH_FILES],
        }
    }

    /// The backend in use, and the reason.
    pub fn choice_report(&self) -> &ChoiceReport {
        &self.report
    }

    /// Registers a file, and keeps it open if there are enough descriptors.
    pub fn open(&mut self, path: &Path) -> Result<FileId, FileError> {
        self.register(path, false)
    }

    /// Like [`Self::open`], but reads only the first [`BUFFER_BYTES`] of a larger file.
    pub fn open_prefix(&mut self, path: &Path) -> Result<FileId, FileError> {
        self.register(path, true)
    }

    fn register(&mut self, path: &Path, prefix: bool) -> Result<FileId, FileError> {
        if self.slots.len() - self.free.len() >= MAX_FILES {
            return Err(FileError::TooMany { path: path.to_owned(), bound: MAX_FILES });
        }
        let file =
            File::open(path).map_err(|source| FileError::Open { path: path.to_owned(), source })?;
        let file = (self.kept < self.max_kept).then_some(file);
        self.kept += usize::from(file.is_some());
        let open = Some(Open { file, path: path.to_owned(), prefix });
        let index = match self.free.pop() {
            Some(index) => {
                self.slots[index as usize].open = open;
                index
            }
            None => {
                self.slots.push(Slot { generation: 0, open });
                (self.slots.len() - 1) as u32
            }
        };
        Ok(FileId { index, generation: self.slots[index as usize].generation })
    }

    /// Closes a file. Does nothing if the ID is invalid.
    pub fn close(&mut self, id: FileId) {
        if let Some(slot) = self.slots.get_mut(id.index as usize)
            && slot.generation == id.generation
            && let Some(open) = slot.open.take()
        {
            self.kept -= usize::from(open.file.is_some());
            // The generation could wrap only after 2^32 files in the same slot.
            slot.generation = slot.generation.wrapping_add(1);
            self.free.push(id.index);
        }
    }

    /// Number of registered files.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Whether no file is registered.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads all files and passes the content of each to `run_session`, in order. Does not allocate
    /// unless something fails.
    pub fn read(
        &mut self,
        ids: &[FileId],
        mut run_session: impl FnMut(FileId, Result<&[u8], ReadFailure>),
    ) {
        for chunk in ids.chunks(BATCH_FILES) {
            self.fill(chunk);
            for (position, id) in chunk.iter().enumerate() {
                let outcome = self.outcome(*id, position);
                let gone = matches!(outcome, Err(ReadFailure::Gone));
                run_session(*id, outcome);
                if gone {
                    self.close(*id);
                }
            }
        }
    }

    /// Reads one chunk into the buffer. `answers` receives lengths or negative error numbers.
    fn fill(&mut self, chunk: &[FileId]) {
        self.fds.clear();
        for id in chunk {
            // Files without a descriptor get -1 here. They are opened and read below.
            let file = open_slot(&self.slots, *id).and_then(|open| open.file.as_ref());
            self.fds.push(file.map_or(-1, File::as_raw_fd));
        }
        let mut are_read = false;
        if let Some(ring) = &mut self.ring {
            match ring.read(&self.fds, &mut self.buffer, BUFFER_BYTES, &mut self.answers) {
                Ok(()) => are_read = true,
                Err(e) => self.stop_using_ring(&e),
            }
        }
        for (position, id) in chunk.iter().enumerate() {
            if are_read && self.fds[position] >= 0 {
                continue;
            }
            let part = &mut self.buffer[position * BUFFER_BYTES..(position + 1) * BUFFER_BYTES];
            self.answers[position] = match open_slot(&self.slots, *id) {
                None => -libc::EBADF,
                Some(open) => match open.read(part) {
                    Ok(length) => length as i32,
                    Err(e) => -e.raw_os_error().unwrap_or(libc::EIO),
                },
            };
        }
    }

    /// After one failure the ring is not used again. pread always works.
    fn stop_using_ring(&mut self, error: &io::Error) {
        self.ring = None;
        self.report.backend = Backend::Pread;
        self.report.reason = format!("io_uring failed while in use: {error}");
    }

    fn outcome(&self, id: FileId, position: usize) -> Result<&[u8], ReadFailure> {
        let Some(open) = open_slot(&self.slots, id) else { return Err(ReadFailure::Gone) };
        let answer = self.answers[position];
        match -answer {
            // A file of a deleted cgroup returns ENODEV, a /proc/PID file ESRCH.
            libc::ENODEV | libc::ENOENT | libc::ESRCH => Err(ReadFailure::Gone),
            errno if errno > 0 => Err(ReadFailure::Io {
                path: open.path.clone(),
                source: io::Error::from_raw_os_error(errno),
            }),
            _ => {
                let length = (answer as usize).min(BUFFER_BYTES);
                if length == BUFFER_BYTES && !open.prefix {
                    return Err(ReadFailure::TooBig {
                        path: open.path.clone(),
                        bound: BUFFER_BYTES,
                    });
                }
                let start = position * BUFFER_BYTES;
                Ok(&self.buffer[start..start + length])
            }
        }
    }
}

impl Open {
    fn read(&self, part: &mut [u8]) -> io::Result<usize> {
        match &self.file {
            Some(file) => read_whole(file, part),
            None => read_whole(&File::open(&self.path)?, part),
        }
    }
}

fn open_slot(slots: &[Slot], id: FileId) -> Option<&Open> {
    slots.get(id.index as usize).filter(|slot| slot.generation == id.generation)?.open.as_ref()
}

/// A single pread suffices, because kernfs and /proc produce a counter file completely at offset 0.
fn read_whole(file: &File, part: &mut [u8]) -> io::Result<usize> {
    loop {
        match file.read_at(part, 0) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn contents(reader: &mut Reader, ids: &[FileId]) -> Vec<Result<Vec<u8>, String>> {
        let mut all = Vec::new();
        reader.read(ids, |_, read| {
            all.push(read.map(<[u8]>::to_vec).map_err(|e| e.to_string()));
        });
        all
    }

    #[test]
    fn both_backends_return_the_same_content_in_order() {
        let dir = tempfile::tempdir().expect("temp dir");
        let paths: Vec<PathBuf> =
            (0..BATCH_FILES * 2 + 5).map(|n| dir.path().join(n.to_string())).collect();
        for (n, path) in paths.iter().enumerate() {
            fs::write(path, format!("file {n}\n").repeat(n % 7)).expect("fixture");
        }
        let mut all = Vec::new();
        for choice in [Choice::Pread, Choice::Uring] {
            let mut reader = Reader::new(choice, &[]);
            println!("{}", reader.choice_report());
            let ids: Vec<FileId> =
                paths.iter().map(|path| reader.open(path).expect("open")).collect();
            let read = contents(&mut reader, &ids);
            assert_eq!(read, contents(&mut reader, &ids), "the second round differs");
            all.push(read);
        }
        assert_eq!(all[0], all[1]);
        assert_eq!(all[0][BATCH_FILES + 1], Ok(b"file 65\nfile 65\n".to_vec()));
    }

    #[test]
    fn a_large_file_is_an_error_unless_opened_as_a_prefix() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("big");
        fs::write(&path, vec![b'x'; BUFFER_BYTES]).expect("fixture");
        for choice in [Choice::Pread, Choice::Uring] {
            let mut reader = Reader::new(choice, &[]);
            let ids = [reader.open(&path).expect("open"), reader.open_prefix(&path).expect("open")];
            let read = contents(&mut reader, &ids);
            assert!(read[0].as_ref().is_err_and(|e| e.contains("/big is larger")), "{:?}", read[0]);
            assert_eq!(read[1].as_ref().map(Vec::len), Ok(BUFFER_BYTES));
        }
    }

    #[test]
    fn without_spare_descriptors_files_are_opened_for_each_read() {
        let dir = tempfile::tempdir().expect("temp dir");
        let paths: Vec<PathBuf> = (0..5).map(|n| dir.path().join(n.to_string())).collect();
        for choice in [Choice::Pread, Choice::Uring] {
            let mut reader = Reader { max_kept: 2, ..Reader::new(choice, &[]) };
            paths.iter().for_each(|path| fs::write(path, "1").expect("fixture"));
            let ids: Vec<FileId> =
                paths.iter().map(|path| reader.open(path).expect("open")).collect();
            assert_eq!((reader.kept, reader.len()), (2, 5));
            assert_eq!(contents(&mut reader, &ids), vec![Ok(b"1".to_vec()); 5]);
            fs::remove_file(&paths[4]).expect("removed");
            assert_eq!(contents(&mut reader, &ids)[4], Err("the cgroup was deleted".into()));
            reader.close(ids[0]);
            assert_eq!((reader.kept, reader.len()), (1, 3));
        }
    }

    #[test]
    fn ids_are_not_reused() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("a");
        fs::write(&path, "1").expect("fixture");
        let mut reader = Reader::new(Choice::Pread, &[]);
        let first = reader.open(&path).expect("open");
        reader.close(first);
        reader.close(first);
        let second = reader.open(&path).expect("open");
        assert_ne!(first, second);
        let read = contents(&mut reader, &[first, second]);
        assert_eq!(read, [Err("the cgroup was deleted".into()), Ok(b"1".to_vec())]);
        assert_eq!(reader.len(), 1);
    }

    #[test]
    fn a_reader_works_on_another_thread() {
        let mut reader = Reader::new(Choice::Uring, &[]);
        let path = PathBuf::from("/proc/self/comm");
        let id = reader.open(&path).expect("open");
        let read = std::thread::spawn(move || contents(&mut reader, &[id])).join().expect("join");
        assert!(read[0].as_ref().is_ok_and(|text| !text.is_empty()), "{:?}", read[0]);
    }

    #[test]
    fn auto_reports_its_measurements() {
        let reader = Reader::new(Choice::Auto, &[]);
        let report = reader.choice_report();
        println!("{report}");
        assert!(!report.reason.is_empty());
        if report.backend == Backend::Uring {
            assert!(report.uring_batch_ns < report.pread_batch_ns);
        }
        let reader = Reader::new(Choice::Auto, &[PathBuf::from("/no/such/file")]);
        assert_eq!(reader.choice_report().backend, Backend::Pread);
    }
}
