//! Test loads with known behaviour, each in its own cgroup. Only benchmarks and tests use them.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use nix::{
    fcntl::OFlag,
    sched::{CpuSet, sched_setaffinity},
    sys::{
        signal::{Signal, kill},
        wait::waitpid,
    },
    unistd::{ForkResult, Pid, fork, pipe, pipe2},
};

/// Number of attempts to remove a cgroup with dying processes, and the pause between them.
const REMOVE_TRIES: u32 = 100;
const REMOVE_PAUSE: Duration = Duration::from_millis(10);
/// A child checks so many inherited descriptors. The tests together have far fewer.
const MAX_DESCRIPTORS: i32 = 4_096;

/// A cgroup. Dropping it removes the directory.
pub(crate) struct Cgroup {
    pub(super) path: PathBuf,
}

impl Cgroup {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        fs::create_dir(path).map_err(|error| {
            io::Error::new(error.kind(), format!("cgroup {}: {error}", path.display()))
        })?;
        Ok(Self { path: path.to_path_buf() })
    }

    /// The file for adding processes.
    fn procs_file(&self) -> io::Result<File> {
        OpenOptions::new().write(true).open(self.path.join("cgroup.procs"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for _ in 0..REMOVE_TRIES {
            match fs::remove_dir(&self.path) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => sleep(REMOVE_PAUSE),
                _ => return,
            }
        }
    }
}

/// A child process. Dropping it kills the process.
pub(crate) struct Process {
    pub(super) pid: Pid,
    /// Whether the process has been waited for.
    pub(super) ended: bool,
}

impl Process {
    /// Starts a process that enters the cgroups, pins itself to `cpu` if given, and runs `body`.
    ///
    /// # Safety
    /// `body` runs in a forked child of a process that may have other threads, so it may only make
    /// system calls.
    pub(crate) unsafe fn start(
        cgroups: &[&Cgroup],
        cpu: Option<usize>,
        body: impl FnOnce(),
    ) -> io::Result<Self> {
        // SAFETY: as the caller guarantees.
        unsafe { Self::start_with_sockets(cgroups, cpu, &[], body) }
    }

    /// As [`Self::start`], for a body that uses these sockets of the parent.
    ///
    /// # Safety
    /// As for [`Self::start`].
    pub(crate) unsafe fn start_with_sockets(
        cgroups: &[&Cgroup],
        cpu: Option<usize>,
        sockets: &[RawFd],
        body: impl FnOnce(),
    ) -> io::Result<Self> {
        let procs_files =
            cgroups.iter().map(|c| c.procs_file()).collect::<io::Result<Vec<File>>>()?;
        let mut set = CpuSet::new();
        if let Some(cpu) = cpu {
            set.set(cpu)?;
        }
        let (ready_out, ready_in) = pipe2(OFlag::O_CLOEXEC)?;
        // SAFETY: the child only makes system calls, as the caller guarantees.
        match unsafe { fork()? } {
            ForkResult::Parent { child } => {
                let process = Self { pid: child, ended: false };
                drop(ready_in);
                let refused =
                    || io::Error::other("the process cannot enter its cgroups or its CPU");
                read_byte(&ready_out).then_some(process).ok_or_else(refused)
            }
            ForkResult::Child => {
                // Kills the child if the parent dies.
                // SAFETY: prctl has no preconditions here.
                unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
                close_sockets_and_links(sockets);
                let entered = procs_files.iter().all(|file| write_byte(file, b'0'));
                let pinned = cpu.is_none() || sched_setaffinity(Pid::from_raw(0), &set).is_ok();
                if entered && pinned && write_byte(&ready_in, 1) {
                    body();
                }
                // SAFETY: exits without running the parent's exit handlers.
                unsafe { libc::_exit(1) }
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        // The child has not been waited for, so its PID cannot have been reused.
        let _ = kill(self.pid, Signal::SIGKILL);
        let _ = waitpid(self.pid, None);
    }
}

/// Two processes on one CPU that pass a byte back and forth. Each round causes two context
/// switches.
pub(crate) fn ping_pong(cgroups: &[&Cgroup], cpu: usize) -> io::Result<[Process; 2]> {
    let (ping_out, ping_in) = pipe()?;
    let (pong_out, pong_in) = pipe()?;
    // SAFETY: the bodies only read and write.
    unsafe {
        let first = Process::start(cgroups, Some(cpu), || {
            while write_byte(&ping_in, 1) && read_byte(&pong_out) {}
        })?;
        let second = Process::start(cgroups, Some(cpu), || {
            while read_byte(&ping_out) && write_byte(&pong_in, 1) {}
        })?;
        Ok([first, second])
    }
}

/// A load never calls `exec`, so it would keep other tests' ports taken and their eBPF programs attached. Links of
/// those are anonymous inodes, which have no file type.
fn close_sockets_and_links(except: &[RawFd]) {
    for descriptor in (libc::STDERR_FILENO + 1..MAX_DESCRIPTORS).filter(|it| !except.contains(it)) {
        // SAFETY: only system calls, with a buffer on the stack. The child drops no owner of these descriptors.
        unsafe {
            let mut stat: libc::stat = std::mem::zeroed();
            let is_open = libc::fstat(descriptor, &raw mut stat) == 0;
            if is_open && matches!(stat.st_mode & libc::S_IFMT, 0 | libc::S_IFSOCK) {
                libc::close(descriptor);
            }
        }
    }
}

fn write_byte(file: &impl AsRawFd, byte: u8) -> bool {
    // SAFETY: writes one byte from the stack, in a single system call.
    unsafe { libc::write(file.as_raw_fd(), (&raw const byte).cast(), 1) == 1 }
}

fn read_byte(file: &OwnedFd) -> bool {
    let mut byte = 0u8;
    // SAFETY: reads one byte to the stack, in a single system call.
    unsafe { libc::read(file.as_raw_fd(), (&raw mut byte).cast(), 1) == 1 }
}
