//! Lets a process of a task run a command in another image. The task's supervisor starts it, because the task may not
//! mount anything.
//!
//! The caller sends its three standard streams, a length and a [`Request`], and then a byte for each signal. The
//! supervisor answers with one [`Reply`].

use headroom_proto::v1::ImageMount;
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        resource::{Resource, getrlimit},
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
        socket::{ControlMessage, MsgFlags, getsockopt, sendmsg, sockopt::PeerCredentials},
        stat::{Mode, umask},
    },
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fs::File,
    io::{self, IoSlice, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _},
        unix::{fs::OpenOptionsExt as _, net::UnixStream, process::ExitStatusExt as _},
    },
    path::{Path, PathBuf},
    process::ExitStatus,
};
use thiserror::Error;

/// The path of the supervisor's socket, if `TaskInfo.starts_containers` is set.
pub const SOCKET_VARIABLE: &str = "HEADROOM_CONTAINER_SOCKET";
pub const MAX_REQUEST_BYTES: u32 = 8 << 20;
pub const MAX_MOUNTS: usize = 64;
/// The process gets the caller's soft limits of these.
pub const LIMITS: [Resource; 6] = [
    Resource::RLIMIT_AS,
    Resource::RLIMIT_CPU,
    Resource::RLIMIT_FSIZE,
    Resource::RLIMIT_MEMLOCK,
    Resource::RLIMIT_NOFILE,
    Resource::RLIMIT_STACK,
];
const FORWARDED: [Signal; 9] = [
    Signal::SIGALRM,
    Signal::SIGCONT,
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGURG,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    /// An image of a registry. Empty: the task's own.
    pub reference: String,
    /// As in `SandboxImage`, like the next two.
    pub login: String,
    #[serde(serialize_with = "write_mounts", deserialize_with = "read_mounts")]
    pub mounts: Vec<ImageMount>,
    pub default_variables: BTreeSet<String>,
    /// `None`: the image's, or `default_dir` if that is the root.
    pub working_dir: Option<String>,
    pub default_dir: Option<String>,
    pub uses_entrypoint: bool,
    pub argv: Vec<String>,
    pub environment: BTreeMap<String, String>,
    /// [`pin`] sets this.
    pub only_pins: bool,
    /// [`run`] sets these two.
    pub umask: u32,
    pub soft_limits: Vec<u64>,
}

fn write_mounts<S: Serializer>(mounts: &[ImageMount], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(mounts.iter().map(|it| (&it.source, &it.target, it.read_only)))
}

fn read_mounts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<ImageMount>, D::Error> {
    let mounts = Vec::deserialize(from)?.into_iter();
    Ok(mounts.map(|(source, target, read_only)| ImageMount { source, target, read_only }).collect())
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    Exited(i32),
    Signaled(i32),
    /// With the exit code that a shell would have.
    NotExecuted {
        code: u8,
        reason: String,
    },
    Failed(String),
    /// The image's hash, for [`Request::only_pins`].
    Pinned(String),
}

impl Reply {
    /// A caller that has gone needs none.
    pub fn send(&self, mut caller: &UnixStream) {
        let _ = serde_json::to_vec(self).map(|json| caller.write_all(&json));
    }
}

#[derive(Debug, Error)]
pub enum SubcontainerError {
    #[error("this job cannot start containers: upgrade the agent of its node, and submit it again")]
    Unsupported,
    #[error("the job's supervisor does not answer: {0}")]
    Connection(#[from] io::Error),
    #[error("{reason}")]
    NotExecuted { code: u8, reason: String },
    #[error("{0}")]
    Failed(String),
}

/// Runs the command with the standard streams of this process, which must have a single thread, and passes its signals
/// on. If this process dies, the command is killed.
///
/// # Errors
/// The command has not started, or its exit is unknown.
pub fn run(mut request: Request) -> Result<ExitStatus, SubcontainerError> {
    let socket = socket()?;
    let mask = umask(Mode::empty());
    umask(mask);
    request.umask = mask.bits();
    request.soft_limits = LIMITS.map(|it| getrlimit(it).map_or(u64::MAX, |(soft, _)| soft)).into();
    let forwarded = SigSet::from_iter(FORWARDED);
    forwarded.thread_block().map_err(io::Error::from)?;
    let reply = call(&socket, &request, &forwarded);
    let _ = forwarded.thread_unblock();
    match reply? {
        Reply::Exited(code) => Ok(ExitStatus::from_raw(code << 8)),
        Reply::Signaled(signal) => Ok(ExitStatus::from_raw(signal)),
        Reply::NotExecuted { code, reason } => Err(SubcontainerError::NotExecuted { code, reason }),
        Reply::Failed(reason) => Err(SubcontainerError::Failed(reason)),
        Reply::Pinned(_) => Err(SubcontainerError::Unsupported),
    }
}

/// Has the node pull an image, and returns its reference with the digest that its tag means now.
///
/// # Errors
/// It cannot be pulled.
pub fn pin(reference: &str, login: String) -> Result<String, SubcontainerError> {
    let request =
        Request { reference: reference.to_owned(), login, only_pins: true, ..Request::default() };
    match call(&socket()?, &request, &SigSet::empty())? {
        Reply::Pinned(sha256) => Ok(format!("{reference}@sha256:{sha256}")),
        Reply::Failed(reason) => Err(SubcontainerError::Failed(reason)),
        Reply::Exited(_) | Reply::Signaled(_) | Reply::NotExecuted { .. } => {
            Err(SubcontainerError::Unsupported)
        }
    }
}

fn socket() -> Result<PathBuf, SubcontainerError> {
    env::var_os(SOCKET_VARIABLE).map(PathBuf::from).ok_or(SubcontainerError::Unsupported)
}

/// The path of a sandbox is too long for the address of a socket.
fn connect(socket: &Path) -> io::Result<UnixStream> {
    let opened = File::options().read(true).custom_flags(nix::libc::O_PATH).open(socket)?;
    UnixStream::connect(format!("/proc/self/fd/{}", opened.as_raw_fd()))
}

fn send(mut supervisor: &UnixStream, request: &Request) -> io::Result<()> {
    for stream in 0..3 {
        let rights = [ControlMessage::ScmRights(&[stream])];
        sendmsg::<()>(
            supervisor.as_raw_fd(),
            &[IoSlice::new(&[0])],
            &rights,
            MsgFlags::MSG_NOSIGNAL,
            None,
        )?;
    }
    let json = serde_json::to_vec(request)?;
    supervisor.write_all(&(json.len() as u32).to_le_bytes())?;
    supervisor.write_all(&json)
}

fn call(socket: &Path, request: &Request, forwarded: &SigSet) -> io::Result<Reply> {
    let signals = SignalFd::with_flags(forwarded, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    let supervisor = connect(socket)?;
    let peer = getsockopt(&supervisor, PeerCredentials)?;
    // The reply says why it has not read everything.
    let sent = send(&supervisor, request);
    while sent.is_ok() {
        let mut ready =
            [supervisor.as_fd(), signals.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        // An interrupted wait only means another round.
        let _ = poll(&mut ready, PollTimeout::NONE);
        if ready[0].any() != Some(false) {
            break;
        }
        while let Some(signal) = signals.read_signal()? {
            // The supervisor sends SIGTERM to all processes, so the command has its own.
            let is_for_all = signal.ssi_signo == Signal::SIGTERM as u32
                && (signal.ssi_pid as i32, signal.ssi_uid) == (peer.pid(), peer.uid());
            if !is_for_all {
                let _ = (&supervisor).write_all(&[signal.ssi_signo as u8]);
            }
        }
    }
    let mut replies = serde_json::Deserializer::from_reader(&supervisor).into_iter();
    Ok(replies.next().ok_or(io::ErrorKind::UnexpectedEof)??)
}
