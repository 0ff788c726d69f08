//! Keeps a test away from the machine's network, and from the Docker and the Headroom that run there.
//! Each function affects the calling thread, and all that it starts later.

use std::{cell::Cell, net::UdpSocket, os::fd::AsRawFd as _, path::Path};

use nix::{
    errno::Errno,
    libc,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

/// The test runner sets this variable for a process that has its own network.
pub const OWN_NETWORK: &str = "HEADROOM_TEST_OWN_NETWORK";
/// Daemons use these without being told to. dockerd, for one, takes a containerd that it finds.
const HIDDEN: [&str; 6] = [
    "/etc/docker",
    "/etc/headroom",
    "/run/containerd",
    "/run/docker",
    "/run/docker.sock",
    "/var/lib/headroom",
];
const NONE: Option<&str> = None;

thread_local!(static HAS_LEFT: Cell<bool> = const { Cell::new(false) });

/// Enters a network that has only a loopback device.
pub fn own_network() {
    unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace");
    HAS_LEFT.set(true);
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    // SAFETY: zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name[..2].copy_from_slice(&b"lo".map(|byte| byte as libc::c_char));
    request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
    // SAFETY: this request reads one `ifreq`.
    let result =
        unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request) };
    Errno::result(result).expect("a loopback device");
}

/// The same for a test that a plain `cargo test` has started in the machine's network. Further calls do nothing.
pub fn leave_host_network() {
    if std::env::var_os(OWN_NETWORK).is_none() && !HAS_LEFT.get() {
        own_network();
    }
}

/// Enters a mount namespace in which the machine's own Docker and Headroom are hidden.
pub fn own_mounts() {
    unshare(CloneFlags::CLONE_NEWNS).expect("a mount namespace");
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).expect("private mounts");
    for path in HIDDEN.map(Path::new) {
        if path.is_dir() {
            mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))
                .expect("a tmpfs");
        } else if path.exists() {
            bind(Path::new("/dev/null"), path);
        }
    }
}

/// Makes sysfs show this thread's network, not that of whoever mounted it. The thread must have its own mounts.
pub fn show_own_interfaces() {
    // The last bind mount covers this one.
    let sysfs = Path::new("/sys/class/net");
    mount(Some("sysfs"), sysfs, Some("sysfs"), MsFlags::empty(), NONE).expect("sysfs");
    for dir in ["devices/virtual/net", "class/net"] {
        bind(&sysfs.join(dir), &Path::new("/sys").join(dir));
    }
}

fn bind(from: &Path, to: &Path) {
    mount(Some(from), to, NONE, MsFlags::MS_BIND, NONE).expect("a bind mount");
}
