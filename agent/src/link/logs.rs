//! Reads tasks' output and other files in their sandboxes, also of ended tasks and after a restart.
//!
//! Offsets in an output count from the first byte that the task wrote. A reader that asks for what rotation has
//! dropped goes on at the oldest byte that is left.

use crate::{
    link::exec_session,
    signal::{SignalError, signal_main},
};
use headroom_agent_runtime::{
    containers::{
        Layout,
        batch::{container_of, shares_container},
        output_files::STREAMS,
        state_files::EXIT_FILE,
    },
    outputs::{Cuts, TimeReader, numbered},
};
use headroom_linux::safe_path;
use headroom_proto::v1 as wire;
use headroom_server::timestamps::stamp;
use headroom_types::names::name_error;
use nix::{
    dir::Dir,
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat},
    sys::stat::{Mode, SFlag, fstat, fstatat},
};
use prost::Message as _;
use std::{
    fs::File,
    io,
    os::{
        fd::OwnedFd,
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};
use thiserror::Error;

/// The longest piece that one answer carries.
pub const MAX_CHUNK_BYTES: u32 = 256 * 1_024;
const MAX_LISTED_FILES: usize = 1_000;
/// The store gets so much of the end of each output.
const TAIL_BYTES: u64 = 64 << 10;
/// A report gets no further tails above this size.
const MAX_REPORT_BYTES: usize = 1 << 20;
/// Later output has the time of the last one of so many marks.
const MAX_TAIL_MARKS: usize = 16_384;
/// How often a read is repeated when the files are being rotated, and the pause between.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(1);
/// Opens nothing yet: the task may have put a device there.
const FIND: OFlag = OFlag::O_PATH.union(OFlag::O_CLOEXEC);

#[derive(Debug, Error)]
enum LogError {
    #[error("the task's user has no file {0:?} in the sandbox; name it relative to the sandbox")]
    NoSuchFile(String),
    #[error(
        "no task {task:?} of framework {framework} has run here, or its sandbox was deleted since"
    )]
    NoSuchTask { framework: String, task: String },
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Signal(#[from] SignalError),
}

/// Answers a request; the answer carries what went wrong.
#[must_use]
pub fn read(layout: &Layout, request: &wire::ReadFile) -> wire::FileChunk {
    let answer = wire::FileChunk {
        request_id: request.request_id,
        next_offset: request.offset,
        container_id: request.container_id.clone(),
        ..Default::default()
    };
    if request.signal != 0 {
        let error = signal(layout, request).err().map(|error| error.to_string());
        return wire::FileChunk { error: error.unwrap_or_default(), ..answer };
    }
    if request.list {
        return match list(layout, request) {
            Ok((entries, ended)) => wire::FileChunk { entries, ended, ..answer },
            Err(error) => wire::FileChunk { error: error.to_string(), ..answer },
        };
    }
    match chunk(layout, request) {
        Ok(chunk) => wire::FileChunk {
            request_id: answer.request_id,
            container_id: answer.container_id,
            ..chunk
        },
        Err(error) => wire::FileChunk { error: error.to_string(), ..answer },
    }
}

/// The answer without the IDs of its request.
fn chunk(layout: &Layout, request: &wire::ReadFile) -> Result<wire::FileChunk, LogError> {
    let stream = request.file.as_str();
    let (sandbox, id) = find(layout, request)?;
    // Asked before the files are read: nothing is written after the end of the task.
    let ended = has_ended(layout, &id);
    let max_bytes = request.max_bytes.clamp(1, MAX_CHUNK_BYTES) as usize;
    if !STREAMS.contains(&stream) {
        let data = part_of_file(layout, &sandbox, request, max_bytes)?;
        return Ok(wire::FileChunk {
            next_offset: request.offset + data.len() as u64,
            ended: ended && data.is_empty(),
            data,
            ..Default::default()
        });
    }
    for _ in 0..ATTEMPTS {
        let cuts = Cuts::load(layout, &id);
        let files = open_all(layout, &sandbox, &id, stream)
            .map_err(|source| LogError::Read { path: sandbox.join(stream), source })?;
        if !cuts.is_rotating
            && cuts == Cuts::load(layout, &id)
            && let Some((start, data)) = piece(&files, cuts.of(stream), request.offset, max_bytes)
        {
            let all_sent = ended && data.is_empty();
            let end = cuts.of(stream) + files.first().map_or(0, |(_, length)| *length);
            let unwritten_bytes = cuts
                .lost
                .get(stream)
                .copied()
                .unwrap_or_else(|| layout.unwritten_bytes(&id, stream));
            let chunk = wire::FileChunk {
                skipped_bytes: start - request.offset,
                unwritten_bytes,
                ended: all_sent,
                ..Default::default()
            };
            if !request.timestamps || data.is_empty() {
                // So readers that only compare offsets notice a gap too.
                let gap_bytes = if all_sent && start <= end { unwritten_bytes } else { 0 };
                let next_offset = start + data.len() as u64 + gap_bytes;
                return Ok(wire::FileChunk { next_offset, data, ..chunk });
            }
            let before = piece(&files, cuts.of(stream), start.saturating_sub(1), 1);
            let begins_line = before.is_none_or(|(at, byte)| at == start || byte == b"\n");
            let times = TimeReader::open(layout, &id, stream);
            let (text, used) =
                stamp(|offset| times.find(offset), (start, &data), begins_line, max_bytes);
            return Ok(wire::FileChunk { next_offset: start + used as u64, data: text, ..chunk });
        }
        sleep(PAUSE);
    }
    // The task writes faster than it can be read: the next request may be luckier.
    Ok(wire::FileChunk { next_offset: request.offset, ..Default::default() })
}

/// The ends of the outputs of the first tasks, as many as fit into a report.
pub(super) fn tails(layout: &Layout, uploads: &[wire::Upload]) -> wire::UploadReport {
    let (mut answers, mut bytes) = (Vec::new(), 0);
    for upload in uploads {
        let tails = |(sandbox, id): (PathBuf, String)| {
            STREAMS.iter().map(|stream| tail(layout, &sandbox, &id, stream)).collect()
        };
        let tails: Option<io::Result<Vec<_>>> = sandbox_of(layout, upload).map(tails);
        let mut answer = wire::UploadAnswer::default();
        match tails.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into())) {
            Ok(tails) => answer.tails = tails.into_iter().flatten().collect(),
            Err(error) => {
                answer.problem = error.to_string();
                answer.is_temporary = error.kind() != io::ErrorKind::NotFound;
            }
        }
        bytes += answer.encoded_len();
        answers.push(answer);
        if bytes > MAX_REPORT_BYTES {
            break;
        }
    }
    wire::UploadReport { answers }
}

/// Most outputs of short tasks are empty, and this takes far fewer system calls than opening them safely.
fn is_surely_empty(layout: &Layout, sandbox: &Path, id: &str, stream: &str) -> bool {
    let length = |path: PathBuf| path.symlink_metadata().map(|it| it.len()).map_err(|it| it.kind());
    let absent = Err(io::ErrorKind::NotFound);
    length(layout.output(id, stream, 0)) == absent
        && match length(sandbox.join(stream)) {
            Ok(0) => length(sandbox.join(numbered(stream, 1))) == absent,
            newest => newest == absent,
        }
}

/// `None`: the task has written nothing there.
fn tail(
    layout: &Layout,
    sandbox: &Path,
    id: &str,
    stream: &str,
) -> io::Result<Option<wire::OutputTail>> {
    let empty = wire::OutputTail {
        container_id: id.to_owned(),
        stream: stream.to_owned(),
        unwritten_bytes: layout.unwritten_bytes(id, stream),
        ..Default::default()
    };
    let files = if is_surely_empty(layout, sandbox, id, stream) {
        Vec::new()
    } else {
        open_all(layout, sandbox, id, stream)?
    };
    if files.iter().all(|(_, length)| *length == 0) {
        return Ok((empty.unwritten_bytes > 0).then_some(empty));
    }
    let cut = Cuts::load(layout, id).of(stream);
    let end = cut + files[0].1;
    let (offset, data) =
        piece(&files, cut, end.saturating_sub(TAIL_BYTES), end.min(TAIL_BYTES) as usize)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
    let reader = TimeReader::open(layout, id, stream);
    let mark = |at| (at, reader.find(at));
    let marks = std::iter::successors(Some(mark(offset)), |(_, (_, until))| {
        (*until < end).then(|| mark(*until))
    });
    let times =
        marks.take(MAX_TAIL_MARKS).filter_map(|(at, (unix_ms, _))| Some((at, unix_ms?))).collect();
    Ok(Some(wire::OutputTail { offset, data, times, ..empty }))
}

/// As [`find`].
pub(crate) fn sandbox_of(layout: &Layout, upload: &wire::Upload) -> Option<(PathBuf, String)> {
    let wire::Upload { framework_id, task_id, container_id, .. } = upload.clone();
    find(layout, &wire::ReadFile { framework_id, task_id, container_id, ..Default::default() }).ok()
}

/// The sandbox of the requested container, or else the task's newest, and its container's id.
fn find(layout: &Layout, request: &wire::ReadFile) -> Result<(PathBuf, String), LogError> {
    let sandbox = layout.newest_sandbox(&request.framework_id, &request.task_id);
    let sandbox = sandbox.and_then(|newest| sandbox_beside(newest, &request.container_id));
    let sandbox = sandbox.ok_or_else(|| LogError::NoSuchTask {
        framework: request.framework_id.clone(),
        task: request.task_id.clone(),
    })?;
    let id = sandbox.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok((sandbox, id))
}

/// The sandbox of another start of the same task. The neighbours of a task in a group are other tasks.
fn sandbox_beside(newest: PathBuf, container: &str) -> Option<PathBuf> {
    if container.is_empty() || newest.file_name().is_some_and(|name| name == container) {
        return Some(newest);
    }
    let runs = newest.parent().filter(|runs| runs.ends_with("runs"))?;
    Some(runs.join(container)).filter(|it| name_error(container).is_none() && it.is_dir())
}

/// Sends a signal to the task's main process.
fn signal(layout: &Layout, request: &wire::ReadFile) -> Result<(), LogError> {
    let (_, id) = find(layout, request)?;
    let dir = layout.container(container_of(&id));
    let running = exec_session::running(&dir, &request.framework_id, &request.task_id);
    if running.is_none() && shares_container(&id) {
        // Its container runs another task by now.
        let (framework, task) = (request.framework_id.clone(), request.task_id.clone());
        return Err(LogError::NoSuchTask { framework, task });
    }
    let docker = running.and_then(|launch| launch.docker);
    Ok(signal_main(&dir, &id, docker.as_ref(), request.signal)?)
}

/// A part of a file that is no output.
fn part_of_file(
    layout: &Layout,
    sandbox: &Path,
    request: &wire::ReadFile,
    max_bytes: usize,
) -> Result<Vec<u8>, LogError> {
    let name = &request.file;
    let read = |source| LogError::Read { path: sandbox.join(name), source };
    let dir = layout.open_sandbox(sandbox).map_err(|errno| read(errno.into()))?;
    let found = own_file(&dir, safe_path::open(&dir, Path::new(name), FIND)).map_err(read)?;
    let (file, _) = found.ok_or_else(|| LogError::NoSuchFile(name.clone()))?;
    let mut data = vec![0; max_bytes];
    let length = file.read_at(&mut data, request.offset).map_err(read)?;
    data.truncate(length);
    Ok(data)
}

/// What [`part_of_file`] would read in a directory, and whether that is all.
fn list(
    layout: &Layout,
    request: &wire::ReadFile,
) -> Result<(Vec<wire::FileEntry>, bool), LogError> {
    let (path, name) = (find(layout, request)?.0, &request.file);
    let read = |errno: Errno| LogError::Read { path: path.join(name), source: errno.into() };
    let sandbox = layout.open_sandbox(&path).map_err(read)?;
    let found =
        safe_path::open(&sandbox, &Path::new(".").join(name), FIND | OFlag::O_DIRECTORY).ok();
    let found = found.filter(|it| fstat(it).is_ok_and(|it| safe_path::is_shown(&sandbox, &it)));
    let found = found.ok_or_else(|| LogError::NoSuchFile(name.clone()))?;
    let mut dir = safe_path::read(&found).and_then(Dir::from_fd).map_err(read)?;
    let mut all = dir.iter().map_while(Result::ok);
    let entries = all.by_ref().take(MAX_LISTED_FILES).filter_map(|entry| {
        let name = entry.file_name().to_str().ok().filter(|name| ![".", ".."].contains(name))?;
        let stat = fstatat(&found, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
        let kind = SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT;
        let (is_directory, size_bytes) = (kind == SFlag::S_IFDIR, stat.st_size.unsigned_abs());
        ((is_directory || kind == SFlag::S_IFREG) && safe_path::is_shown(&sandbox, &stat))
            .then(|| wire::FileEntry { name: name.to_owned(), is_directory, size_bytes })
    });
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok((entries, all.next().is_none()))
}

fn has_ended(layout: &Layout, id: &str) -> bool {
    let container = layout.container(container_of(id));
    !container.exists() || container.join(EXIT_FILE).exists()
}

/// All files of an output with their lengths, the newest first. The copy in the sandbox counts only
/// where the agent has no file of its own.
fn open_all(
    layout: &Layout,
    sandbox: &Path,
    id: &str,
    stream: &str,
) -> io::Result<Vec<(File, u64)>> {
    let own = open_series(|at| match File::open(layout.output(id, stream, at)) {
        Ok(file) => file.metadata().map(|data| Some((file, data.len()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    })?;
    if !own.is_empty() {
        return Ok(own);
    }
    let dir = layout.open_sandbox(sandbox)?;
    let files = open_series(|at| open_plain(&dir, &numbered(stream, at)))?;
    // A batch may have made this directory its next task's sandbox meanwhile.
    let is_same = fstat(&dir)?.st_ino == std::fs::symlink_metadata(sandbox)?.ino();
    Ok(if is_same { files } else { Vec::new() })
}

fn open_series(
    open: impl Fn(usize) -> io::Result<Option<(File, u64)>>,
) -> io::Result<Vec<(File, u64)>> {
    let mut files = Vec::new();
    while let Some(file) = open(files.len())? {
        files.push(file);
    }
    Ok(files)
}

/// Opens an output. The task may have put a link in its place, which is not followed.
fn open_plain(dir: &OwnedFd, name: &str) -> io::Result<Option<(File, u64)>> {
    own_file(dir, openat(dir, name, FIND | OFlag::O_NOFOLLOW, Mode::empty()))
}

/// A file with its length, unless it is another user's secret or no plain one.
fn own_file(dir: &OwnedFd, opened: Result<OwnedFd, Errno>) -> io::Result<Option<(File, u64)>> {
    let file = match opened {
        Err(Errno::ENOENT | Errno::ELOOP | Errno::ENXIO | Errno::EXDEV) => return Ok(None),
        opened => opened?,
    };
    let found = fstat(&file)?;
    let is_file = SFlag::from_bits_truncate(found.st_mode) & SFlag::S_IFMT == SFlag::S_IFREG;
    if !(is_file && safe_path::is_shown(dir, &found)) {
        return Ok(None);
    }
    Ok(Some((safe_path::read(&file)?.into(), found.st_size.unsigned_abs())))
}

/// What the files hold from `offset` on: a piece that is shorter than `max_bytes` reaches the end. `cut`: where the
/// newest file begins. `None`: the oldest file was dropped meanwhile.
fn piece(files: &[(File, u64)], cut: u64, offset: u64, max_bytes: usize) -> Option<(u64, Vec<u8>)> {
    let older: u64 = files.iter().skip(1).map(|(_, length)| length).sum();
    let mut begin = cut.saturating_sub(older);
    let start = offset.max(begin);
    let mut data = vec![0; max_bytes];
    let mut filled = 0;
    for (at, (file, length)) in files.iter().enumerate().rev() {
        let end = begin + length;
        loop {
            let position = start + filled as u64;
            // The newest file may have grown since.
            if filled == max_bytes || (at > 0 && position >= end) {
                break;
            }
            match file.read_at(&mut data[filled..], position.saturating_sub(begin)).ok()? {
                0 if at > 0 => return None,
                0 => break,
                read => filled += read,
            }
        }
        begin = end;
    }
    data.truncate(filled);
    Some((start, data))
}
