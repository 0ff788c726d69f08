//! A single run of a check. It happens in a child of the supervisor, so that a hanging check delays
//! nothing.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use headroom_linux::inherited;
use headroom_types::task_status::CheckResult;
use nix::fcntl::OFlag;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::WaitStatus;
use nix::unistd::{ForkResult, Pid, fork, pipe2, setsid};
use ureq::tls::TlsConfig;

use super::check_log::MAX_CHECK_OUTPUT_BYTES;
use super::child::become_task;
use super::plan::Plan;
use super::processes::Members;
use super::signals;
use crate::containers::{Check, CheckKind, SupervisorSpec, user::TaskUser};

/// Time limit of checks without one: a day.
const FOR_EVER: Duration = Duration::from_secs(86_400);
/// Maximum length of the child's message, in bytes.
const MAX_WORD_BYTES: u64 = 4096;

/// A running check.
#[derive(Debug)]
pub(super) struct CheckRun {
    child: Pid,
    word: OwnedFd,
    /// Where a command writes. A pipe would need a reader while it runs.
    output: File,
    kind: CheckResult,
    /// The end of the time limit.
    pub(super) deadline: Instant,
    is_late: bool,
}

impl CheckRun {
    /// Starts a check.
    pub(super) fn start(
        check: &Check,
        launch: &SupervisorSpec,
        members: &Members,
    ) -> Result<CheckRun, String> {
        let output = memfd_create(c"check", MFdFlags::MFD_CLOEXEC);
        let output =
            File::from(output.map_err(|e| format!("cannot create a file in memory: {e}"))?);
        let (reader, writer) =
            pipe2(OFlag::O_CLOEXEC).map_err(|e| format!("cannot create a pipe: {e}"))?;
        let timeout = timeout(check);
        let command = match &check.kind {
            CheckKind::Command { .. } => {
                Some(plan(&check.kind, launch, members, output.as_fd(), &writer)?)
            }
            _ => None,
        };
        // Daemons of this machine know their callers by their user.
        let user = TaskUser::of(&launch.spec)?;
        // SAFETY: this process has a single thread, so the child can run any code.
        match unsafe { fork() }.map_err(|e| format!("cannot fork: {e}"))? {
            ForkResult::Parent { child } => Ok(CheckRun {
                child,
                word: reader,
                output,
                kind: check.kind.nothing(),
                deadline: Instant::now() + timeout,
                is_late: false,
            }),
            ForkResult::Child => match command {
                Some(plan) => become_task(&plan),
                None => check_and_exit(&check.kind, timeout, user.as_ref(), writer),
            },
        }
    }

    /// Kills the check if it has exceeded its time limit.
    pub(super) fn enforce(&mut self, now: Instant) {
        if now >= self.deadline && !self.is_late {
            self.is_late = true;
            self.end();
        }
    }

    /// Kills the check with its descendants, except those that have started a session.
    pub(super) fn end(&self) {
        if killpg(self.child, Signal::SIGKILL).is_err() {
            // The child has not started its session yet.
            let _ = kill(self.child, Signal::SIGKILL);
        }
    }

    /// The beginning of what the command has written.
    pub(super) fn output(&self) -> Vec<u8> {
        let mut output = vec![0; MAX_CHECK_OUTPUT_BYTES];
        let length = self.output.read_at(&mut output, 0).unwrap_or(0);
        output.truncate(length);
        output
    }

    /// The result, if `pid` is the check's child: its exit code or its message.
    pub(super) fn note(&self, pid: Pid, status: WaitStatus) -> Option<CheckResult> {
        if pid != self.child {
            return None;
        }
        let mut word = String::new();
        if let Ok(word_pipe) = self.word.try_clone() {
            let _ = File::from(word_pipe).take(MAX_WORD_BYTES).read_to_string(&mut word);
        }
        let code = match status {
            WaitStatus::Exited(_, code) if !self.is_late => Some(code),
            _ => None,
        };
        Some(match self.kind {
            // A message from a command is the reason why it could not be executed.
            CheckResult::Command(_) => CheckResult::Command(code.filter(|_| word.is_empty())),
            CheckResult::Http(_) => CheckResult::Http(code.and_then(|_| word.parse().ok())),
            CheckResult::Tcp(_) => CheckResult::Tcp(code.map(|code| code == 0)),
        })
    }
}

/// The check's command, run as the task itself would be.
fn plan<'a>(
    kind: &CheckKind,
    launch: &SupervisorSpec,
    members: &Members,
    output: BorrowedFd<'a>,
    word: &OwnedFd,
) -> Result<Plan<'a>, String> {
    let mut launch = launch.clone();
    if let CheckKind::Command { command, env, user } = kind {
        launch.spec.command = command.clone();
        launch.spec.env.extend(env.clone());
        launch.spec.user = user.clone().or(launch.spec.user);
    }
    let word = word.try_clone().map_err(|e| format!("cannot copy a pipe: {e}"))?;
    Plan::new(&launch, TaskUser::of(&launch.spec)?, members, [output, output], word)
}

fn check_and_exit(
    kind: &CheckKind,
    timeout: Duration,
    user: Option<&TaskUser>,
    word: OwnedFd,
) -> ! {
    let _ = setsid();
    let _ = signals::reset();
    inherited::close_on_exec();
    let found = match user.map_or(Ok(()), TaskUser::become_it) {
        Ok(()) => run_check(kind, timeout),
        Err(_) => kind.nothing(),
    };
    let code = match found {
        CheckResult::Http(Some(status)) => {
            let _ = File::from(word).write_all(status.to_string().as_bytes());
            0
        }
        found => i32::from(!found.is_success()),
    };
    // SAFETY: _exit ends this process without running what belongs to the supervisor.
    unsafe { libc::_exit(code) }
}

/// The time limit of a check.
pub fn timeout(check: &Check) -> Duration {
    match check.timeout_ms {
        0 => FOR_EVER,
        ms => Duration::from_millis(ms),
    }
}

/// Runs a network check on the loopback address of this thread's network. Commands are not handled
/// here.
pub fn run_check(kind: &CheckKind, timeout: Duration) -> CheckResult {
    match kind {
        CheckKind::Http { port, path, https, ipv6 } => {
            let status = answer(place(*port, *ipv6), path, *https, timeout);
            CheckResult::Http(status.map(u32::from))
        }
        CheckKind::Tcp { port, ipv6 } => {
            let connected = TcpStream::connect_timeout(&place(*port, *ipv6), timeout);
            CheckResult::Tcp(Some(connected.is_ok()))
        }
        CheckKind::Command { .. } => CheckResult::Command(None),
    }
}

fn place(port: u16, ipv6: bool) -> SocketAddr {
    if ipv6 { (Ipv6Addr::LOCALHOST, port).into() } else { (Ipv4Addr::LOCALHOST, port).into() }
}

fn answer(place: SocketAddr, path: &str, https: bool, timeout: Duration) -> Option<u16> {
    let scheme = if https { "https" } else { "http" };
    let slash = if path.starts_with('/') { "" } else { "/" };
    let config = ureq::Agent::config_builder()
        .tls_config(TlsConfig::builder().disable_verification(true).build())
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .build();
    let asked = config.new_agent().get(format!("{scheme}://{place}{slash}{path}")).call();
    Some(asked.ok()?.status().as_u16())
}
