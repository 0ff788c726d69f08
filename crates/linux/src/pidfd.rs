//! Processes that cannot be mistaken for later ones of the same pid.

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};

/// `PIDFD_GET_INFO` of linux/pidfd.h, for the 64 bytes of the structure's first version.
const GET_INFO: libc::Ioctl = 0xC040_FF0B_u32 as libc::Ioctl;
/// `PIDFD_INFO_EXIT`: asks how the process ended (Linux 6.15).
const INFO_EXIT: u64 = 1 << 3;

/// `struct pidfd_info`.
#[repr(C)]
#[derive(Default)]
struct Info {
    mask: u64,
    cgroup_id: u64,
    ids: [u32; 11],
    exit_code: i32,
}

/// Opens the process `pid`.
pub fn open(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: pidfd_open takes a pid and flags by value and does not access memory.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel just gave us this descriptor; nobody else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

/// Whether the kernel has descriptors of processes, without which no task can be supervised.
pub fn are_there() -> bool {
    open(std::process::id() as i32).is_ok_and(|own| signal(own, 0).is_ok())
}

/// Sends `signal`.
pub fn signal(pidfd: impl AsFd, signal: i32) -> io::Result<()> {
    let no_info = std::ptr::null::<libc::siginfo_t>();
    let fd = pidfd.as_fd().as_raw_fd();
    // SAFETY: the descriptor is open for the call, and a null siginfo asks for the default one.
    let done = unsafe { libc::syscall(libc::SYS_pidfd_send_signal, fd, signal, no_info, 0) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Frees the memory of a killed process on the caller's CPU time (Linux 5.15). Does nothing for one that
/// was not killed.
pub fn release_memory(pidfd: impl AsFd) -> io::Result<()> {
    let fd = pidfd.as_fd().as_raw_fd();
    // SAFETY: process_mrelease takes a descriptor and flags by value and accesses none of our memory.
    let done = unsafe { libc::syscall(libc::SYS_process_mrelease, fd, 0) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// The wait status of a process that has ended and that its parent has waited for. `None`: it has
/// not, or the kernel is older than 6.15.
pub fn wait_status(pidfd: impl AsFd) -> Option<i32> {
    let mut info = Info { mask: INFO_EXIT, ..Info::default() };
    // SAFETY: the kernel writes no more than the size in the request's number, which is that of
    // `info`.
    let done = unsafe { libc::ioctl(pidfd.as_fd().as_raw_fd(), GET_INFO, &raw mut info) };
    (done == 0 && info.mask & INFO_EXIT != 0).then_some(info.exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn the_structure_is_the_kernel_s() {
        assert_eq!(size_of::<Info>(), 64);
    }

    #[test]
    fn the_wait_status_is_there_after_the_parent_has_it() {
        let mut child = Command::new("/bin/sh").args(["-c", "exit 7"]).spawn().expect("a shell");
        let pidfd = open(child.id() as i32).expect("a pidfd");
        assert_eq!(child.wait().expect("its end").code(), Some(7));
        let found = wait_status(&pidfd);
        assert!(found.is_none_or(|status| status == 7 << 8), "{found:?}");
        assert!(signal(&pidfd, libc::SIGKILL).is_err());
    }
}
