//! An output, as the supervisor writes it: to a file that only the agent can reach, and to a copy in
//! the sandbox, where people and Mesos' tools look for it.
//!
//! The task owns its sandbox. It may remove the copy, or have a file of its own by that name. Then the
//! supervisor leaves the sandbox alone, and readers get the other file. If the copy is whole when the
//! task ends, it is all that stays.
//!
//! Among a user's files, `*` would match the copy. So a task with inputs or results gets it only when it has exited,
//! and none if it would then be a part of a result.

use super::{
    Cuts, Pace,
    series::{Access, Series},
    times::TimeWriter,
};
use crate::containers::{Layout, SupervisorSpec, batch::shares_container, output_files::Rotation};
use headroom_agent_state::checkpoint;
use headroom_linux::{log_line, priority::in_idle_io_class};
use headroom_server::clock::unix_ms;
use nix::{
    fcntl::{OFlag, open},
    sys::stat::Mode,
    unistd::{Gid, Uid},
};
use std::{
    fs,
    io::{self, Write},
    mem,
    os::fd::OwnedFd,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

/// Everyone who can enter the sandbox can read the copy.
const SHOWN: Mode = Mode::from_bits_truncate(0o644);
const KEPT: Mode = Mode::from_bits_truncate(0o600);
/// So much of an output waits in memory while the disk is full. What follows it is lost.
const MAX_BACKLOG_BYTES: usize = 1 << 20;
const DIR: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// Both outputs of a task.
#[derive(Clone, Debug)]
pub struct Outputs {
    pub stdout: Output,
    pub stderr: Output,
}

impl Outputs {
    /// Creates the output files before the task runs. The task's user owns the copies.
    pub(crate) fn create(
        container: &Path,
        launch: &SupervisorSpec,
        owner: Option<(Uid, Gid)>,
    ) -> io::Result<Outputs> {
        // The directories above a sandbox belong to the agent, so no task can replace the sandbox
        // itself.
        let open_dir = |dir: &Path| open(dir, DIR, Mode::empty()).map(Arc::new);
        let sandbox = open_dir(&launch.sandbox)?;
        let place = Layout::of_container(container).map(|layout| (layout, launch.spec.id.clone()));
        let own_dir = place.as_ref().map(|(layout, _)| open_dir(&layout.outputs()));
        let own_dir = own_dir.transpose().unwrap_or_else(|error| {
            log_line!("the output is only kept in the sandbox: {error}");
            None
        });
        let files = |name: &'static str| {
            let id = place.as_ref().map(|(_, id)| id.as_str()).unwrap_or_default();
            let mut kept_later = own_dir.clone().map(|dir| (dir, kept_name(id, name)));
            // Most tasks of a batch leave an output empty, and a file costs as much as their start.
            let wants_copy = !launch.spec.has_users_files();
            let kept =
                kept_later.take_if(|_| !shares_container(id) || !wants_copy).and_then(create_kept);
            let access = Access { owner, mode: SHOWN };
            let copy = (wants_copy || kept.is_none())
                .then(|| Series::create(Arc::clone(&sandbox), name.to_owned(), access));
            let shown = match copy.transpose() {
                Ok(shown) => shown,
                // A volume of the task has this name.
                Err(error) if kept.is_some() && error.kind() == io::ErrorKind::AlreadyExists => {
                    None
                }
                Err(error) => return Err(error),
            };
            let is_shown_later = !wants_copy && !launch.spec.has_result_around(name);
            let shown_later = is_shown_later.then(|| (Arc::clone(&sandbox), access));
            let (rotation, place) = (launch.rotation, place.clone());
            let (pace, times, length, cut, lost) = Default::default();
            Ok(Files {
                name,
                rotation,
                place,
                kept,
                kept_later,
                shown,
                shown_later,
                pace,
                times,
                length,
                cut,
                lost,
                backlog: Vec::new(),
                is_cut_saved: true,
            })
        };
        let output = |name| files(name).map(|files| Output(Arc::new(Mutex::new(files))));
        Ok(Outputs { stdout: output("stdout")?, stderr: output("stderr")? })
    }

    /// Paces both outputs, and writes them back in the idle I/O class.
    pub(crate) fn set_pace(&self, pace: &Pace) {
        for output in [&self.stdout, &self.stderr] {
            output.files().pace = Some(pace.clone());
        }
    }
}

fn create_kept((dir, name): (Arc<OwnedFd>, String)) -> Option<Series> {
    let created = Series::create(dir, name, Access { owner: None, mode: KEPT });
    created.inspect_err(|error| log_line!("an output is only kept in the sandbox: {error}")).ok()
}

/// The name of an output's file in the agent's own directory.
pub(super) fn kept_name(id: &str, stream: &str) -> String {
    format!("{id}.{stream}")
}

/// An output. Writes are appended.
#[derive(Clone, Debug)]
pub struct Output(Arc<Mutex<Files>>);

impl Output {
    /// Nothing more will be written. This must come before the task's end is recorded, from which on
    /// readers expect no more.
    pub(crate) fn finish(&self) {
        self.files().finish();
    }

    /// Readers may come from now on, and must not take a file of the task for its output.
    pub(crate) fn keep(&self) {
        self.files().keep();
    }

    /// The writer should take no more from the task until then.
    pub fn paused_until(&self) -> Option<Instant> {
        self.files().pace.as_ref()?.paused_until()
    }

    /// Tries again to write what a full disk has refused. Returns whether nothing waits any more.
    pub(crate) fn write_backlog(&self) -> bool {
        self.files().write_backlog().is_ok()
    }

    // The files are usable even after a panic.
    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for &Output {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.files().append(data).map(|()| data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct Files {
    name: &'static str,
    rotation: Rotation,
    /// The place of the container's `Cuts`, if it has one.
    place: Option<(Layout, String)>,
    /// Out of the task's reach; none if it could not be made.
    kept: Option<Series>,
    /// Directory and name of that file, until it is needed.
    kept_later: Option<(Arc<OwnedFd>, String)>,
    /// The copy in the sandbox, until the task changes it.
    shown: Option<Series>,
    /// The sandbox, if it gets the files at the end.
    shown_later: Option<(Arc<OwnedFd>, Access)>,
    /// Of a task that started on lent resources.
    pace: Option<Pace>,
    times: TimeWriter,
    /// Number of bytes in the newest file.
    length: u64,
    /// Number of bytes written before the newest file.
    cut: u64,
    /// Number of bytes that could not be written.
    lost: u64,
    /// What waits for space on the disk.
    backlog: Vec<u8>,
    /// Whether the container's `Cuts` has `cut`.
    is_cut_saved: bool,
}

impl Files {
    /// Fails if a part of `data` is lost.
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        let mut rest = data;
        let Err(error) = self.write_backlog().and_then(|()| self.write_all(&mut rest)) else {
            return Ok(());
        };
        let (waiting, lost) = rest.split_at(rest.len().min(MAX_BACKLOG_BYTES - self.backlog.len()));
        self.backlog.extend_from_slice(waiting);
        if lost.is_empty() {
            return Ok(());
        }
        self.record_loss(lost.len());
        Err(error)
    }

    fn write_backlog(&mut self) -> io::Result<()> {
        if !self.is_cut_saved {
            self.save(false)?;
            self.is_cut_saved = true;
        }
        let mut backlog = mem::take(&mut self.backlog);
        let mut rest = backlog.as_slice();
        let written = self.write_all(&mut rest);
        let written_bytes = backlog.len() - rest.len();
        if written.is_err() {
            backlog.drain(..written_bytes);
            self.backlog = backlog;
        }
        written
    }

    /// Leaves in `data` what it has not written.
    fn write_all(&mut self, data: &mut &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            match self.write(data) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => *data = &data[written..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn record_loss(&mut self, bytes: usize) {
        self.lost += bytes as u64;
        if self.lost > 0
            && let Some((layout, id)) = &self.place
            && let Err(error) = layout.set_unwritten_bytes(id, self.name, self.lost)
        {
            log_line!("cannot record that output was lost: {error}");
        }
    }

    fn keep(&mut self) {
        if let Some(place) = self.kept_later.take() {
            self.kept = create_kept(place);
        }
    }

    /// Writes as much as fits into the newest file.
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.keep();
        let bound = self.rotation.bytes;
        if self.kept.is_some() && self.shown.as_ref().is_some_and(|shown| !shown.is_untouched()) {
            self.shown = None;
        }
        if bound > 0 && self.length >= bound {
            self.rotate()?;
        }
        if let Some((layout, id)) = &self.place {
            self.times.mark(
                || layout.output_times(id, self.name),
                self.cut + self.length,
                unix_ms(),
            );
        }
        let room = if bound > 0 { bound - self.length } else { u64::MAX };
        let part = &data[..usize::try_from(room).unwrap_or(usize::MAX).min(data.len())];
        let written = match (&mut self.kept, &mut self.shown) {
            (Some(kept), shown) => {
                let written = kept.write(part)?;
                // A copy with a gap would be a lie.
                let copied = shown.as_mut().map(|shown| shown.write(&part[..written]));
                if copied.is_some_and(|copied| copied.ok() != Some(written)) {
                    self.shown = None;
                }
                written
            }
            (None, Some(shown)) => shown.write(part)?,
            (None, None) => return Err(io::ErrorKind::NotFound.into()),
        };
        self.length += written as u64;
        if self.pace.as_mut().is_some_and(|pace| pace.count(written)) {
            // The kernel would write it in one burst, and not in the idle class.
            in_idle_io_class(|| {
                self.kept.iter().chain(&self.shown).for_each(Series::start_writeback)
            });
        }
        Ok(written)
    }

    /// Starts new files, unless readers cannot be told of that.
    fn rotate(&mut self) -> io::Result<()> {
        self.save(true)?;
        let most = self.rotation.files.max(1) as usize;
        self.kept.iter_mut().chain(&mut self.shown).for_each(|series| series.rotate(most));
        self.cut += mem::take(&mut self.length);
        let saved = self.save(false);
        self.is_cut_saved = saved.is_ok();
        saved
    }

    /// Leaves one of the two.
    fn finish(&mut self) {
        let _ = self.write_backlog();
        let unwritten = mem::take(&mut self.backlog);
        self.record_loss(unwritten.len());
        let is_copied = self.shown.take().is_some_and(|shown| shown.is_whole());
        self.kept_later.take_if(|_| is_copied);
        self.keep();
        let Some(kept) = self.kept.take() else { return };
        let link =
            |(sandbox, access): (Arc<OwnedFd>, _)| kept.link(&sandbox, self.name, access).is_ok();
        if !is_copied && !self.shown_later.take().is_some_and(link) {
            return;
        }
        if self.cut == 0 {
            kept.remove();
        } else if self.save(true).is_ok() {
            kept.remove();
            if let Err(error) = self.save(false) {
                log_line!("readers will miss output: {error}");
            }
        }
    }

    fn save(&self, is_rotating: bool) -> io::Result<()> {
        let Some((layout, id)) = &self.place else { return Ok(()) };
        let path = layout.cuts(id);
        let before = Cuts::load(layout, id);
        let mut cuts = Cuts { is_rotating, changes: before.changes + 1, ..before };
        *cuts.of_mut(self.name) = self.cut;
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        checkpoint::save_volatile(&path, &cuts).map_err(io::Error::other)
    }
}

/// Of a container whose runtime ends without [`Output::finish`].
impl Drop for Files {
    fn drop(&mut self) {
        if self.kept.is_some() {
            self.finish();
        }
    }
}
