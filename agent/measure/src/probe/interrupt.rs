//! Ends the time slices of lent threads that displaced guaranteed ones.
//!
//! The scheduler sometimes gives a thread of the idle class a turn before others, and checks only at
//! the next tick whether to end it: 4 ms at 250 Hz. Any thread that wakes up on that CPU makes it
//! check at once. So the agent has one thread on each CPU. The kernel program wakes it when a lent
//! thread displaces a guaranteed one, and it goes back to sleep.

use std::{
    io,
    os::fd::{AsRawFd as _, BorrowedFd},
    thread,
};

use aya::{
    Ebpf,
    maps::{MapData, PerfEventArray, perf::PerfBufferError, perf::PerfEventArrayBuffer},
};
use nix::{
    sched::{CpuSet, sched_setaffinity},
    unistd::Pid,
};

use super::{
    error::LoadError,
    listener::{Listener, Stop},
    object,
};

const MAP: &str = "DISPLACED";
const STACK_BYTES: usize = 64 << 10;

/// The threads of all CPUs. Dropping this ends them.
pub(crate) struct Interrupters(Stop);

impl Interrupters {
    /// Starts a thread on each CPU that is online.
    pub(crate) fn start(ebpf: &mut Ebpf, cpus: usize) -> Result<Self, LoadError> {
        let mut buffers: PerfEventArray<MapData> = object::take_map(ebpf, MAP)?;
        // Dropped on an error, which ends the threads.
        let all = Self(Stop::new()?);
        for cpu in 0..cpus {
            let buffer = match buffers.open(cpu as u32, Some(1)) {
                Err(PerfBufferError::OpenError { io_error }) if is_offline(&io_error) => continue,
                opened => opened.map_err(io::Error::other)?,
            };
            let (listener, thread) = (all.0.listener(), thread::Builder::new());
            let thread = thread.name(format!("interrupt-{cpu}")).stack_size(STACK_BYTES);
            thread.spawn(move || match stay_on(cpu) {
                Ok(()) => interrupt(&listener, buffer),
                Err(e) => tracing::warn!("lent threads on CPU {cpu} are not interrupted: {e}"),
            })?;
        }
        Ok(all)
    }

    /// How often a thread woke up.
    #[cfg(test)]
    pub(crate) fn interrupts(&self) -> u64 {
        self.0.handled()
    }
}

/// Runs until it is stopped. To wake up is all that the thread is for.
fn interrupt(listener: &Listener, mut buffer: PerfEventArrayBuffer<MapData>) {
    // An ordinary thread will do, too: it also comes before the idle class.
    let _ = come_first();
    // SAFETY: the buffer stays open.
    while listener.wait(unsafe { BorrowedFd::borrow_raw(buffer.as_raw_fd()) }) {
        buffer.for_each(|_| ());
        listener.count();
    }
}

/// Binds this thread to a CPU.
pub(crate) fn stay_on(cpu: usize) -> io::Result<()> {
    let mut only = CpuSet::new();
    only.set(cpu)?;
    Ok(sched_setaffinity(Pid::from_raw(0), &only)?)
}

/// Puts this thread before all ordinary ones.
pub(crate) fn come_first() -> Result<(), LoadError> {
    let lowest = libc::sched_param { sched_priority: 1 };
    // SAFETY: the parameter outlives the call.
    match unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &raw const lowest) } {
        0 => Ok(()),
        _ => Err(LoadError::NoPriority(io::Error::last_os_error())),
    }
}

fn is_offline(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENODEV)
}
