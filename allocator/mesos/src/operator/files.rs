//! The master's files in Mesos' API: only its log, if it is written to a file.

use headroom_proto::mesos::files::MAX_READ_BYTES;
use headroom_server::file::read_at;
use std::{
    collections::BTreeMap,
    fs::{File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use thiserror::Error;
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;

/// Virtual path of the log.
const LOG: &str = "/master/log";
/// Size of the chunks of a download. At most two are in memory.
const PIECE_BYTES: u64 = 64 << 10;

/// Why a file is not available.
#[derive(Debug, Error)]
pub(super) enum FileError {
    /// There is no such path.
    #[error("the only file is {LOG}, which exists if the log is written to a file (log.file)")]
    NotFound,
    /// The path leads to a device or a pipe.
    #[error("'{0}' is not a regular file.")]
    NoFile(PathBuf),
    /// The file could not be opened or read.
    #[error("Failed to open file at '{path}': {source}.")]
    Unreadable { path: PathBuf, source: io::Error },
}

/// The files that clients can read.
#[derive(Clone, Debug)]
pub(super) struct Files {
    log: Option<PathBuf>,
}

/// An open file, with its size at the time of opening.
#[derive(Debug)]
pub(super) struct Opened {
    file: Arc<File>,
    pub(super) size: u64,
}

impl Files {
    pub(super) const fn of(log: Option<PathBuf>) -> Self {
        Self { log }
    }

    /// The virtual paths of all files, with their real paths.
    pub(super) fn attached(&self) -> BTreeMap<&'static str, String> {
        self.log.iter().map(|path| (LOG, path.display().to_string())).collect()
    }

    /// The real path of a file. Like Mesos, this knows only the files themselves and no
    /// directories.
    pub(super) fn find(&self, name: &str) -> Result<&Path, FileError> {
        let log = self.log.as_deref().filter(|_| name.trim_end_matches('/') == LOG);
        log.ok_or(FileError::NotFound)
    }

    pub(super) async fn open(&self, name: &str) -> Result<Opened, FileError> {
        let path = self.find(name)?.to_owned();
        let opened = {
            let path = path.clone();
            spawn_blocking(move || {
                // Non-blocking, because opening a pipe would wait for its other end.
                let mut options = OpenOptions::new();
                let file = options.read(true).custom_flags(nix::libc::O_NONBLOCK).open(path)?;
                file.metadata().map(|found| (file, found))
            })
        };
        match opened.await.unwrap_or_else(|_| Err(stopping())) {
            Ok((file, found)) if found.is_file() => {
                Ok(Opened { file: Arc::new(file), size: found.len() })
            }
            Ok(_) => Err(FileError::NoFile(path)),
            Err(source) => Err(FileError::Unreadable { path, source }),
        }
    }

    /// The size of the file, and its content from `offset` on.
    pub(super) async fn read(
        &self,
        name: &str,
        offset: u64,
        length: Option<u64>,
    ) -> Result<(u64, Vec<u8>), FileError> {
        let opened = self.open(name).await?;
        let rest = opened.size.saturating_sub(offset);
        let length = length.unwrap_or(rest).min(rest).min(MAX_READ_BYTES);
        let data = opened.read(offset, length).await;
        match data {
            Ok(data) => Ok((opened.size, data)),
            Err(source) => Err(FileError::Unreadable { path: self.find(name)?.to_owned(), source }),
        }
    }
}

impl Opened {
    async fn read(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let file = Arc::clone(&self.file);
        let read = spawn_blocking(move || read_at(&file, offset, length));
        read.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Reads the file in chunks, as fast as the client receives them. No thread waits meanwhile.
    pub(super) fn pieces(self) -> ReceiverStream<io::Result<Vec<u8>>> {
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut at = 0;
            while at < self.size {
                let length = PIECE_BYTES.min(self.size - at);
                let piece = match self.read(at, length).await {
                    // The file was truncated, so the announced length cannot be reached.
                    Ok(piece) if piece.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
                    piece => piece,
                };
                let read = piece.as_ref().map_or(self.size, |piece| piece.len() as u64);
                at = at.saturating_add(read);
                if sender.send(piece).await.is_err() {
                    return;
                }
            }
        });
        ReceiverStream::new(receiver)
    }
}

fn stopping() -> io::Error {
    io::Error::other("the allocator is stopping")
}
