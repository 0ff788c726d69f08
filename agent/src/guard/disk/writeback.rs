//! Writes the files of lent tasks back to the disk, in small pieces and at a given rate. The kernel's
//! throttle would release the requests of 100 ms at once.

use super::dirty_files::{changed_files, open_files};
use crate::cgroup::Group;
use headroom_agent_core::guard::disk::Rate;
use std::{
    fs::File,
    ops::ControlFlow,
    os::fd::AsRawFd,
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};
use tracing::warn;

/// An owner's request waits behind at most one piece.
const PIECE_BYTES: u64 = 1 << 20;
/// A piece that took less time had no dirty pages.
const CLEAN_PIECE: Duration = Duration::from_micros(25);
/// Of a larger file only the end is examined, where writers append.
const MAX_FILE_BYTES: u64 = 64 << 30;
/// By default the kernel writes older pages back itself (`vm.dirty_expire_centisecs`).
const MAX_DIRTY_AGE: Duration = Duration::from_secs(35);

/// At most one pass runs at a time, on a thread of its own.
#[derive(Default)]
pub(super) struct Writeback {
    pass: Option<JoinHandle<()>>,
    /// `None` stops the pass.
    rate: Arc<Mutex<Option<Rate>>>,
}

impl Writeback {
    pub(super) fn set_rate(&self, rate: Option<Rate>) {
        *self.rate.lock().unwrap_or_else(PoisonError::into_inner) = rate;
    }

    /// Starts a pass over the files of these tasks, unless one runs.
    pub(super) fn start(&mut self, tasks: Vec<Group>) {
        if tasks.is_empty() || self.pass.as_ref().is_some_and(|pass| !pass.is_finished()) {
            return;
        }
        let rate = Arc::clone(&self.rate);
        let thread = thread::Builder::new().name("headroom-flush".into());
        let pass = thread.spawn(move || {
            let _ = write_back(&tasks, &rate);
        });
        self.pass = pass.inspect_err(|error| warn!("cannot write dirty pages back: {error}")).ok();
    }
}

fn write_back(tasks: &[Group], rate: &Mutex<Option<Rate>>) -> ControlFlow<()> {
    let mut write = |file: &File, size: u64| write_file(file, size, rate);
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(MAX_DIRTY_AGE);
    for task in tasks {
        open_files(task, &mut write)?;
        // On cgroup v2 the throttle holds the writeback of closed files.
        if !task.inherits_io_limits() {
            changed_files(task, since.as_secs().cast_signed(), &mut write)?;
        }
    }
    ControlFlow::Continue(())
}

fn write_file(file: &File, size: u64, rate: &Mutex<Option<Rate>>) -> ControlFlow<()> {
    let first = size.saturating_sub(MAX_FILE_BYTES) / PIECE_BYTES * PIECE_BYTES;
    for offset in (first..size).step_by(PIECE_BYTES as usize) {
        let Some(rate) = *rate.lock().unwrap_or_else(PoisonError::into_inner) else {
            return ControlFlow::Break(());
        };
        let began = Instant::now();
        if !write_piece(file, offset) {
            break;
        }
        if began.elapsed() >= CLEAN_PIECE {
            let piece = Rate { bytes_per_s: PIECE_BYTES.min(size - offset) as f64, iops: 1.0 };
            let period = Duration::from_secs_f64(piece.share_of(rate));
            thread::sleep(period.saturating_sub(began.elapsed()));
        }
    }
    ControlFlow::Continue(())
}

fn write_piece(file: &File, offset: u64) -> bool {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let (offset, length) = (offset.cast_signed(), PIECE_BYTES.cast_signed());
    // SAFETY: the call takes no pointers.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) == 0 }
}
