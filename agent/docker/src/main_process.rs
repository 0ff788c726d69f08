//! A container's first process, as the kernel knows it. Its end is the container's, and it takes signals without Docker.

use std::fs;
use std::future::pending;
use std::os::fd::OwnedFd;
use std::str::FromStr as _;

use headroom_linux::{file::watch_readable, pidfd};
use nix::sys::signal::Signal;
use tokio::io::unix::AsyncFd;

/// What a shell adds to a signal's number, and Docker too.
const SIGNALLED: i32 = 128;

/// The first process of a container that has started.
pub(super) struct MainProcess {
    pub(super) pid: i32,
    pidfd: AsyncFd<OwnedFd>,
    /// Asks it to end, as its image has it.
    stop_signal: i32,
}

impl MainProcess {
    /// `None`: it has ended already.
    pub(super) fn open(pid: i32, stop_signal: Option<&str>) -> Option<MainProcess> {
        let pidfd = pidfd::open(pid).ok()?;
        let pidfd = watch_readable(pidfd).ok()?;
        let stop_signal = stop_signal.and_then(number).unwrap_or(libc::SIGTERM);
        Some(MainProcess { pid, pidfd, stop_signal })
    }

    /// Returns when it has ended.
    pub(super) async fn ended(&self) {
        if self.pidfd.readable().await.is_err() {
            pending().await
        }
    }

    /// Asks it to end, as `docker stop` does. Without a grace period it is killed.
    pub(super) fn stop(&self, is_in_grace: bool) {
        let signal = if is_in_grace { self.stop_signal } else { libc::SIGKILL };
        // One that has ended cannot be asked, and need not.
        let _ = pidfd::signal(self.pidfd.get_ref(), signal);
    }

    /// The exit code in Docker's form, from the kernel. `None` before Linux 6.15.
    pub(super) fn exit_code(&self) -> Option<i32> {
        pidfd::wait_status(self.pidfd.get_ref()).map(exit_code)
    }
}

/// Whether a process ends or has ended: it gives up its memory, and with it its command line, before its
/// group and all that ends with it (do_exit in kernel/exit.c), and stays to be waited for.
pub(super) fn is_ending(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).map_or(true, |line| line.is_empty())
}

fn exit_code(status: i32) -> i32 {
    match status & 0x7f {
        0 => (status >> 8) & 0xff,
        signal => SIGNALLED + signal,
    }
}

/// `SIGQUIT`, `quit`, `3` or `SIGRTMIN+3`, as images have them.
fn number(name: &str) -> Option<i32> {
    let name = name.to_ascii_uppercase();
    let bare = name.strip_prefix("SIG").unwrap_or(&name);
    if let Some(above) = bare.strip_prefix("RTMIN") {
        let above =
            if above.is_empty() { 0 } else { above.strip_prefix('+')?.parse::<i32>().ok()? };
        return Some(libc::SIGRTMIN() + above);
    }
    let named = || Signal::from_str(&format!("SIG{bare}")).ok().map(|signal| signal as i32);
    bare.parse().ok().filter(|number| *number > 0).or_else(named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_and_signals_have_docker_s_numbers() {
        assert_eq!((exit_code(7 << 8), exit_code(9), exit_code(0x80 | 11)), (7, 137, 139));
        for (name, signal) in
            [("SIGQUIT", 3), ("sigquit", 3), ("QUIT", 3), ("3", 3), ("SIGRTMIN+3", 37)]
        {
            assert_eq!(number(name), Some(signal), "{name}");
        }
        assert_eq!((number("SIGNONE"), number("0")), (None, None));
    }
}
