//! Cancels the job of a command that was killed. SIGKILL leaves the command no time for that, and the
//! allocator cannot tell a dead command from a broken network, so a second process watches it.

use std::fs::{self, File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::sync::OnceLock;
use std::time::Duration;

use headroom_client::{Allocators, Client};
use headroom_proto::v1::CancelJobRequest;
use nix::fcntl::OFlag;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::{ForkResult, close, dup2_stderr, dup2_stdin, dup2_stdout, fork, pipe2, setsid};
use tonic::Code;

use crate::job_client;

/// The last word of a command that has seen to its job itself.
const DONE: &str = "done";
/// How often the guard tries to reach the allocator for a job whose lease then expires.
pub(crate) const ATTEMPTS_WITH_LEASE: u32 = 60;
/// The same for a job that would go on.
pub(crate) const ATTEMPTS_WITHOUT_LEASE: u32 = 3_600;
const PAUSE: Duration = Duration::from_secs(1);
/// The descriptor of standard error.
const STDERR: RawFd = 2;

/// The pipe to this process's guard. When this process ends, however that happens, the kernel closes it.
static PIPE: OnceLock<File> = OnceLock::new();

/// Starts the guard. Returns whether this process is the guard, which has done its work then. There must
/// be no other thread yet. Without a guard, only a command that is killed behaves differently, so a failure
/// is no error.
pub(crate) fn start(address: &Allocators, attempts: u32) -> bool {
    if !fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1) {
        return false;
    }
    let Ok((reader, writer)) = pipe2(OFlag::O_CLOEXEC) else { return false };
    // SAFETY: this process has one thread, so the child may go on as any program.
    match unsafe { fork() } {
        Ok(ForkResult::Parent { .. }) => _ = PIPE.set(writer.into()),
        Ok(ForkResult::Child) => {
            drop(writer);
            let mut pipe = File::from(reader);
            detach(pipe.as_raw_fd());
            let mut reported = String::new();
            let _ = pipe.read_to_string(&mut reported);
            if let Some((number, submitted_ms)) =
                reported.lines().last().and_then(|it| it.split_once(' '))
                && let (Ok(number), Ok(submitted_ms)) = (number.parse(), submitted_ms.parse())
            {
                cancel(address, attempts, number, submitted_ms);
            }
            return true;
        }
        Err(_) => {}
    }
    false
}

/// From now on, the end of this process cancels this job.
pub(crate) fn watch(number: u64, submitted_ms: u64) {
    tell(&format!("{number} {submitted_ms}"));
}

/// This process has done all that is to do.
pub(crate) fn dismiss() {
    tell(DONE);
}

fn tell(word: &str) {
    if let Some(mut pipe) = PIPE.get() {
        let _ = pipe.write_all(format!("{word}\n").as_bytes());
    }
}

/// Leaves the terminal and everything that was inherited: who reads this command's output waits until
/// nobody has it open.
fn detach(pipe: RawFd) {
    let _ = setsid();
    for ignored in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT] {
        // SAFETY: ignoring a signal runs no code of ours.
        let _ = unsafe { signal(ignored, SigHandler::SigIgn) };
    }
    if let Ok(null) = OpenOptions::new().read(true).write(true).open("/dev/null") {
        let _ = (dup2_stdin(&null), dup2_stdout(&null), dup2_stderr(&null));
    }
    let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open: Vec<RawFd> =
        open.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for inherited in open.into_iter().filter(|fd| *fd > STDERR && *fd != pipe) {
        let _ = close(inherited);
    }
}

fn cancel(address: &Allocators, attempts: u32, number: u64, submitted_ms: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return };
    runtime.block_on(async {
        for _ in 0..attempts {
            if let Ok(client) = Client::connect(address).await {
                let request = CancelJobRequest {
                    job: Some(job_client::exactly(number, submitted_ms)),
                    ..Default::default()
                };
                match client.jobs().cancel_job(request).await {
                    // The latter: it has finished.
                    Err(error)
                        if !matches!(error.code(), Code::NotFound | Code::InvalidArgument) => {}
                    _ => return,
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
}
