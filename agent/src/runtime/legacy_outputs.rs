//! Keeps the outputs of tasks short that have run since release 0.1.0.
//!
//! Their supervisors let them write to the files directly, and left the rotation to the agent. The older part of a
//! long file is copied to `stdout.1` and cut off its front (fallocate(2), FALLOC_FL_COLLAPSE_RANGE) while
//! the task goes on writing at its end. Where the file system can't do that, the file is copied and emptied: what the
//! task writes between the two is lost.

use crate::{
    runtime::{
        containers::{Layout, SupervisorSpec},
        outputs::{Cuts, Rotation, STREAMS},
        supervisor::SPEC_FILE,
    },
    state::checkpoint,
};
use nix::{
    errno::Errno,
    fcntl::{AtFlags, FallocateFlags, OFlag, fallocate, open, openat, renameat},
    sys::{
        stat::{FileStat, Mode, SFlag, fstat, fstatat},
        statvfs::fstatvfs,
    },
    unistd::{Gid, Uid, UnlinkatFlags, fchown, unlinkat},
};
use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::sleep;
use tracing::{info, warn};

const PAUSE: Duration = Duration::from_secs(2);
/// As the output itself.
const MODE: Mode = Mode::from_bits_truncate(0o644);

/// The tasks whose outputs nobody else rotates.
#[derive(Debug)]
pub struct LegacyOutputs {
    layout: Layout,
    rotation: Rotation,
    /// Ids of containers, and their sandboxes.
    tasks: Vec<(String, PathBuf)>,
}

impl LegacyOutputs {
    /// Finds the tasks. No later one joins them.
    #[must_use]
    pub fn find(layout: Layout, rotation: Rotation) -> Self {
        let entries = fs::read_dir(layout.containers()).into_iter().flatten().flatten();
        let tasks = entries.filter_map(|entry| {
            let launch: SupervisorSpec = checkpoint::load(&entry.path().join(SPEC_FILE)).ok()??;
            // Later supervisors got the bounds with the launch.
            let is_former = launch.rotation == Rotation::default() && !launch.spec.is_outer();
            let sandbox = is_former.then(|| fs::canonicalize(launch.sandbox).ok())??;
            Some((launch.spec.id, sandbox))
        });
        let tasks = if rotation.bytes > 0 { tasks.collect() } else { Vec::new() };
        Self { layout, rotation, tasks }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Rotates until all these tasks have ended.
    pub async fn run(mut self) {
        info!("rotates the outputs of {} tasks of an earlier release", self.tasks.len());
        while !self.tasks.is_empty() {
            for (id, sandbox) in &self.tasks {
                if let Err(error) = self.shorten(id, sandbox) {
                    warn!(container = id, "cannot rotate its output: {error}");
                }
            }
            self.tasks.retain(|(id, _)| self.layout.container(id).exists());
            sleep(PAUSE).await;
        }
    }

    /// Rotates both outputs of a task, if they are too long.
    ///
    /// # Errors
    /// The sandbox refuses. What the task has put in the place of an output is left alone.
    pub fn shorten(&self, id: &str, sandbox: &Path) -> io::Result<()> {
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let dir = match open(sandbox, flags, Mode::empty()) {
            Err(Errno::ENOENT) => return Ok(()),
            opened => opened?,
        };
        let dir = Sandbox { owner: fstat(&dir)?, dir };
        for stream in STREAMS {
            if dir.length(stream) > self.rotation.bytes
                && let Some(file) = dir.own_file(stream)?
            {
                self.save_cut(id, stream, 0, true)?;
                let moved = dir.rotate(stream, file, self.rotation.files);
                self.save_cut(id, stream, *moved.as_ref().unwrap_or(&0), false)?;
                moved?;
            }
        }
        Ok(())
    }

    /// Readers wait while `is_rotating`, and find the rest by the offset after that.
    fn save_cut(&self, id: &str, stream: &str, moved: u64, is_rotating: bool) -> io::Result<()> {
        let path = self.layout.cuts(id);
        fs::create_dir_all(path.parent().unwrap_or(self.layout.state()))?;
        let mut cuts = Cuts { is_rotating, ..Cuts::load(&self.layout, id) };
        *cuts.of_mut(stream) += moved;
        checkpoint::save(&path, &cuts).map_err(io::Error::other)
    }
}

/// A sandbox, held open: the task can put anything into it meanwhile, but not move it.
struct Sandbox {
    dir: OwnedFd,
    owner: FileStat,
}

impl Sandbox {
    fn length(&self, stream: &str) -> u64 {
        let found = fstatat(&self.dir, stream, AtFlags::AT_SYMLINK_NOFOLLOW);
        found.map_or(0, |found| found.st_size.unsigned_abs())
    }

    /// An output that is a plain file of the sandbox's owner. It has no other name, which could be another user's.
    fn own_file(&self, stream: &str) -> io::Result<Option<File>> {
        let flags = OFlag::O_RDWR | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
        let opened = match openat(&self.dir, stream, flags, Mode::empty()) {
            Err(Errno::ENOENT | Errno::ELOOP | Errno::ENXIO) => return Ok(None),
            opened => opened?,
        };
        let found = fstat(&opened)?;
        let is_file = SFlag::from_bits_truncate(found.st_mode) & SFlag::S_IFMT == SFlag::S_IFREG;
        let is_own = found.st_uid == self.owner.st_uid && found.st_nlink == 1;
        Ok((is_file && is_own).then(|| opened.into()))
    }

    /// Moves all but the end of a file to the next older one. Returns the number of bytes.
    fn rotate(&self, stream: &str, mut file: File, files: u32) -> io::Result<u64> {
        let length = file.metadata()?.len();
        let block = fstatvfs(&file)?.block_size().max(1);
        // The kernel cuts whole blocks, and never all of them.
        let front = (length.saturating_sub(1) / block) * block;
        let mut older = self.next_file(stream, files)?;
        let mut copied = match &mut older {
            Some(older) => io::copy(&mut file.by_ref().take(front), older)?,
            None => front,
        };
        let whole = i64::try_from(front).unwrap_or(0);
        let cut = FallocateFlags::FALLOC_FL_COLLAPSE_RANGE;
        if whole == 0 || fallocate(&file, cut, 0, whole).is_err() {
            file.seek(SeekFrom::Start(copied))?;
            copied += match &mut older {
                Some(older) => io::copy(&mut file, older)?,
                None => file.metadata()?.len().saturating_sub(copied),
            };
            file.set_len(0)?;
        }
        Ok(copied)
    }

    /// Opens a new `stdout.1`, after the older files were renamed. `None`: no older output is kept.
    fn next_file(&self, stream: &str, files: u32) -> io::Result<Option<File>> {
        let name = |at: u32| format!("{stream}.{at}");
        let Some(last) = files.checked_sub(1).filter(|last| *last > 0) else { return Ok(None) };
        for at in (1..last).rev() {
            tolerate_missing(renameat(&self.dir, &*name(at), &self.dir, &*name(at + 1)))?;
        }
        tolerate_missing(unlinkat(&self.dir, &*name(1), UnlinkatFlags::NoRemoveDir))?;
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let made = openat(&self.dir, &*name(1), flags, MODE)?;
        if Uid::effective().is_root() {
            let (uid, gid) = (Uid::from_raw(self.owner.st_uid), Gid::from_raw(self.owner.st_gid));
            fchown(&made, Some(uid), Some(gid))?;
        }
        Ok(Some(made.into()))
    }
}

fn tolerate_missing(done: Result<(), Errno>) -> io::Result<()> {
    match done {
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::logs;
    use headroom_proto::v1::ReadFile;
    use std::{io::Write as _, os::unix::fs::symlink};

    /// After the upgrade nobody rotated it: the disk filled up.
    #[test]
    fn an_output_stays_short_while_its_task_writes() {
        let state = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(state.path());
        let runs = layout.runs("A1", "F1", "t1");
        let sandbox = runs.join("c1");
        fs::create_dir_all(&sandbox).expect("a sandbox");
        symlink("c1", runs.join("latest")).expect("a link");
        let rotation = Rotation { bytes: 50_000, files: 3 };
        let outputs = LegacyOutputs { layout: layout.clone(), rotation, tasks: Vec::new() };
        let mut task = File::options()
            .append(true)
            .create(true)
            .open(sandbox.join("stdout"))
            .expect("an output");
        for digit in ["1", "2", "3", "4"] {
            task.write_all(digit.repeat(60_000).as_bytes()).expect("written");
            outputs.shorten("c1", &sandbox).expect("shortened");
            assert!(fs::metadata(sandbox.join("stdout")).expect("there").len() <= rotation.bytes);
        }
        assert!(sandbox.join("stdout.2").exists() && !sandbox.join("stdout.3").exists());
        // Readers count from the first byte of all.
        let request = ReadFile {
            framework_id: "F1".into(),
            task_id: "t1".into(),
            file: "stdout".into(),
            offset: 239_990,
            max_bytes: 100,
            ..ReadFile::default()
        };
        assert_eq!(logs::read(&layout, &request).data, b"4444444444");
        // A link in its place is not followed.
        let others = state.path().join("others");
        fs::write(&others, vec![b'x'; 100_000]).expect("a file");
        symlink(&others, sandbox.join("stderr")).expect("a link");
        outputs.shorten("c1", &sandbox).expect("left alone");
        assert_eq!(fs::metadata(&others).expect("there").len(), 100_000);
    }
}
