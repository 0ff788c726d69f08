//! Unix sockets: those whose path may be too long for a socket address, and messages that carry a descriptor.

use nix::{
    cmsg_space,
    sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg},
};
use std::os::fd::{AsFd, FromRawFd as _, OwnedFd};
use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::{
            fs::{OpenOptionsExt as _, PermissionsExt as _},
            net::UnixStream,
        },
    },
    path::Path,
};
use tokio::net::UnixListener;

/// Calls `act` with a short path to `name` in `dir`.
pub fn with_short_path<T>(
    dir: &Path,
    name: &str,
    act: impl FnOnce(&str) -> io::Result<T>,
) -> io::Result<T> {
    let dir = File::options().read(true).custom_flags(libc::O_PATH).open(dir)?;
    act(&format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()))
}

/// Replaces the socket that an earlier process has left.
pub fn listen(dir: &Path, name: &str, mode: u32) -> io::Result<UnixListener> {
    with_short_path(dir, name, |path| {
        let _ = fs::remove_file(path);
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(mode)).map(|()| listener)
    })
}

/// `None`: nobody listens there.
pub fn connect(dir: &Path, name: &str) -> io::Result<Option<UnixStream>> {
    use io::ErrorKind::{ConnectionRefused, NotFound};
    match with_short_path(dir, name, |path| UnixStream::connect(path)) {
        Err(error) if matches!(error.kind(), NotFound | ConnectionRefused) => Ok(None),
        connected => connected.map(Some),
    }
}

/// Sends one message with a copy of a descriptor.
pub fn send_with_descriptor(
    socket: impl AsFd,
    data: &[u8],
    descriptor: impl AsFd,
) -> nix::Result<usize> {
    let descriptors = [descriptor.as_fd().as_raw_fd()];
    let rights = [ControlMessage::ScmRights(&descriptors)];
    let socket = socket.as_fd().as_raw_fd();
    sendmsg::<()>(socket, &[io::IoSlice::new(data)], &rights, MsgFlags::MSG_NOSIGNAL, None)
}

/// Returns the length of the message, and the descriptor that came with it.
pub fn receive_with_descriptor(
    socket: impl AsFd,
    data: &mut [u8],
) -> nix::Result<(usize, Option<OwnedFd>)> {
    let mut space = cmsg_space!(i32);
    let mut parts = [io::IoSliceMut::new(data)];
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let received = recvmsg::<()>(socket.as_fd().as_raw_fd(), &mut parts, Some(&mut space), flags)?;
    let mut descriptor = None;
    for message in received.cmsgs()? {
        if let ControlMessageOwned::ScmRights(descriptors) = message {
            // SAFETY: the kernel has just created these descriptors for this process.
            let owned = descriptors.iter().map(|fd| unsafe { OwnedFd::from_raw_fd(*fd) });
            descriptor = owned.collect::<Vec<_>>().pop();
        }
    }
    Ok((received.bytes, descriptor))
}

/// The kernel's number for the network namespace of this process (Linux 5.14).
pub fn network_namespace_cookie() -> io::Result<u64> {
    const SO_NETNS_COOKIE: libc::c_int = 71;
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    let mut cookie = 0_u64;
    let mut length = size_of_val(&cookie) as libc::socklen_t;
    let value = (&raw mut cookie).cast();
    // SAFETY: the kernel writes at most `length` bytes.
    let got = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            SO_NETNS_COOKIE,
            value,
            &raw mut length,
        )
    };
    nix::errno::Errno::result(got)?;
    Ok(cookie)
}
