//! Serves one call for a subcontainer, in a process of its own.

use crate::{
    caches::HeldImage,
    containers::{Command, ImageSpec, Layout, SupervisorSpec, private_dir, user::TaskUser},
    supervisor::{
        child::{NO_PROGRAM, NOT_EXECUTABLE, Role, exec, join, prepare},
        fetch::{await_image, warn_about_image},
        isolation::{OwnRoot, can_isolate},
        plan::Plan,
        processes::Members,
    },
};
use headroom_agent_core::failure::StartFailure;
use headroom_linux::{removal::remove_tree, unix_socket::receive_with_descriptor};
use headroom_proto::images::{InvalidMount, InvalidReference, Reference, sha256_in};
use headroom_server::{
    children,
    subcontainer::{LIMITS, MAX_MOUNTS, MAX_REQUEST_BYTES, Reply, Request},
};
use nix::{
    fcntl::OFlag,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        prctl::set_child_subreaper,
        resource::{getrlimit, setrlimit},
        signal::{SigSet, Signal, kill, killpg},
        signalfd::{SfdFlags, SignalFd},
        stat::{Mode, umask},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{ForkResult, Pid, Uid, dup2_stdin, fork, pipe2},
};
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    path::Path,
};
use thiserror::Error;

const MAX_PULLS: usize = 2;
const MAX_REASON_BYTES: u64 = 4_096;

#[derive(Debug, Error)]
enum CallError {
    #[error("its request is damaged: {0}")]
    Damaged(io::Error),
    #[error("this node runs no images: that needs Linux 5.12, and an agent that runs as root")]
    NoImages,
    #[error("it has more than {MAX_MOUNTS} mounts")]
    TooManyMounts,
    #[error(transparent)]
    Mount(#[from] InvalidMount),
    #[error(transparent)]
    Reference(#[from] InvalidReference),
    #[error("{0} is no image of a registry")]
    StoredFile(String),
    #[error("its state directory is missing")]
    NoState,
    #[error("its image has no default command; name one")]
    NoCommand,
    #[error("the node's disk is too full to keep its image")]
    DiskFull,
    #[error("cannot {0}: {1}")]
    System(&'static str, io::Error),
    /// A message of the code that starts tasks.
    #[error("{0}")]
    Setup(String),
}

fn system<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> CallError {
    move |error| CallError::System(action, error.into())
}

/// The task that calls.
pub(in crate::supervisor) struct Task<'a> {
    pub(in crate::supervisor) dir: &'a Path,
    pub(in crate::supervisor) launch: &'a SupervisorSpec,
    pub(in crate::supervisor) user: Option<&'a TaskUser>,
    pub(in crate::supervisor) members: &'a Members,
}

struct Call<'a> {
    task: &'a Task<'a>,
    caller: &'a UnixStream,
    /// Standard input, output and error.
    streams: [OwnedFd; 3],
}

pub(super) fn serve(task: &Task<'_>, caller: &UnixStream) -> Reply {
    let served = enter_cgroup(task, caller).and_then(|()| {
        let (request, streams) = receive(caller).map_err(CallError::Damaged)?;
        let launch = describe(task.launch, &request)?;
        Call { task, caller, streams }.run(launch, &request)
    });
    served.unwrap_or_else(|error| Reply::Failed(error.to_string()))
}

/// Before it reads anything, so that the task pays for that.
fn enter_cgroup(task: &Task<'_>, caller: &UnixStream) -> Result<(), CallError> {
    let unused = caller.as_fd().try_clone_to_owned().map_err(system("copy a descriptor"))?;
    let plan =
        Plan::new(task.launch, task.user.cloned(), task.members, [caller.as_fd(); 2], unused)
            .map_err(CallError::Setup)?;
    join(&plan).map_err(|error| CallError::Setup(error.into()))
}

fn receive(mut caller: &UnixStream) -> io::Result<(Request, [OwnedFd; 3])> {
    let stream = || {
        receive_with_descriptor(caller, &mut [0])?
            .1
            .ok_or(io::Error::from(io::ErrorKind::InvalidData))
    };
    let streams = [stream()?, stream()?, stream()?];
    let mut length = [0; 4];
    caller.read_exact(&mut length)?;
    let mut json = Vec::new();
    caller.take(u32::from_le_bytes(length).min(MAX_REQUEST_BYTES).into()).read_to_end(&mut json)?;
    Ok((serde_json::from_slice(&json)?, streams))
}

/// The task, with another image and command.
fn describe(task: &SupervisorSpec, request: &Request) -> Result<SupervisorSpec, CallError> {
    if !Uid::effective().is_root() || !can_isolate() {
        return Err(CallError::NoImages);
    }
    if request.mounts.len() > MAX_MOUNTS {
        return Err(CallError::TooManyMounts);
    }
    request.mounts.iter().try_for_each(|mount| mount.check())?;
    let (reference, login) = match &task.spec.image {
        Some(own) if request.reference.is_empty() => (own.reference.clone(), own.login.clone()),
        // The URI of a file in the store is refused too. Nobody has checked whose that is.
        _ => {
            request.reference.parse::<Reference>()?;
            if request.reference.starts_with(headroom_proto::jobs::INPUT_SCHEME) {
                return Err(CallError::StoredFile(request.reference.clone()));
            }
            (request.reference.clone(), request.login.clone())
        }
    };
    let mut launch = task.clone();
    let spec = &mut launch.spec;
    spec.image = Some(ImageSpec {
        force_pull: sha256_in(&reference).is_none(),
        reference,
        login,
        replaces_entrypoint: !request.uses_entrypoint,
        mounts: request.mounts.iter().cloned().map(Into::into).collect(),
        default_variables: request.default_variables.clone(),
        ..ImageSpec::default()
    });
    spec.command = Command::Argv(request.argv.clone());
    spec.env.clone_from(&request.environment);
    spec.uris.clear();
    spec.mounts.clear();
    spec.one_output = false;
    // With capabilities it could leave its root.
    spec.no_new_privs = true;
    if let Some(job) = &mut spec.job {
        job.outputs.clear();
        job.checkpoint_directory.clear();
    }
    if spec.isolation.is_none() {
        launch.home = None;
    }
    Ok(launch)
}

impl Call<'_> {
    fn run(&self, mut launch: SupervisorSpec, request: &Request) -> Result<Reply, CallError> {
        let layout = Layout::of_container(self.task.dir).ok_or(CallError::NoState)?;
        let image = match self.hold_image(&layout, &launch)? {
            Ok(image) => image,
            Err(interrupted) => return Ok(interrupted),
        };
        if request.only_pins {
            return Ok(image.sha256.map_or(Reply::Exited(0), Reply::Pinned));
        }
        launch.spec.apply_image(&image.config);
        if launch.spec.command == Command::Argv(Vec::new()) {
            return Err(CallError::NoCommand);
        }
        if let Some(own) = &mut launch.spec.image {
            let of_image = &image.config.working_dir;
            let dir = match (&request.working_dir, &request.default_dir) {
                (Some(named), _) => named,
                (None, Some(default)) if ["", "/"].contains(&of_image.as_str()) => default,
                (None, _) => of_image,
            };
            own.working_dir = Some(Path::new("/").join(dir));
        }
        warn_about_image(&launch.spec, self.streams[2].as_fd());
        let private = private_dir(self.task.dir).join(uuid::Uuid::new_v4().to_string());
        fs::create_dir_all(&private).map_err(system("make its directory"))?;
        let reply = self.spawn(&launch, |mut plan| {
            let task = (&launch, self.task.user);
            let root = OwnRoot::of_subcontainer(&image.layers, (layout.state(), &private), task);
            let failure = match root {
                Ok(root) => {
                    plan.own_root = Some(root);
                    self.become_process(&plan, request)
                }
                Err(error) => error.to_string(),
            };
            let _ = File::from(plan.failure).write_all(failure.as_bytes());
        });
        let _ = remove_tree(&private);
        reply
    }

    /// The inner error: a signal has ended the wait.
    fn hold_image(
        &self,
        layout: &Layout,
        launch: &SupervisorSpec,
    ) -> Result<Result<HeldImage, Reply>, CallError> {
        let image = launch.spec.image.clone().unwrap_or_default();
        let dir = layout.images_of(&launch.spec, self.task.user);
        let find = || HeldImage::find(&dir, &image.reference);
        let mut held = if image.force_pull { None } else { find() };
        for _ in 0..MAX_PULLS {
            if held.is_none() {
                match self.spawn(launch, |plan| await_image(&plan, launch))? {
                    Reply::Exited(0) => held = find(),
                    other => return Ok(Err(other)),
                }
            }
        }
        held.map(Ok).ok_or(CallError::DiskFull)
    }

    /// Returns only with a message, which may begin with a shell's exit code.
    fn become_process(&self, plan: &Plan<'_>, request: &Request) -> String {
        if let Err(errno) = dup2_stdin(&self.streams[0]) {
            return format!("cannot set standard input: {errno}");
        }
        if let Err(error) = prepare(plan, Role::Command) {
            return error.into();
        }
        umask(Mode::from_bits_truncate(request.umask));
        for (resource, soft) in LIMITS.into_iter().zip(&request.soft_limits) {
            let _ = getrlimit(resource)
                .and_then(|(_, hard)| setrlimit(resource, hard.min(*soft), hard));
        }
        let error = exec(plan);
        format!("{}{error}", char::from(error.shell_code()))
    }

    /// Runs a child until it exits. That writes to the plan's pipe why it has failed.
    fn spawn(
        &self,
        launch: &SupervisorSpec,
        child: impl FnOnce(Plan<'_>),
    ) -> Result<Reply, CallError> {
        let (reader, writer) = pipe2(OFlag::O_CLOEXEC).map_err(system("create a pipe"))?;
        let outputs = [self.streams[1].as_fd(), self.streams[2].as_fd()];
        let plan = Plan::new(launch, self.task.user.cloned(), self.task.members, outputs, writer)
            .map_err(CallError::Setup)?;
        set_child_subreaper(true).map_err(system("adopt its orphans"))?;
        // SAFETY: this process has a single thread, so the child can run any code.
        let pid = match unsafe { fork() }.map_err(system("fork"))? {
            ForkResult::Parent { child } => child,
            ForkResult::Child => {
                child(plan);
                // SAFETY: _exit ends this process without running what belongs to the supervisor.
                unsafe { libc::_exit(1) }
            }
        };
        drop(plan);
        let status = self.wait(pid);
        children::kill_all();
        let status = status.map_err(system("wait for its process"))?;
        let mut reason = String::new();
        let _ = File::from(reader).take(MAX_REASON_BYTES).read_to_string(&mut reason);
        Ok(match (reason.as_bytes().first(), status) {
            (Some(&code @ (NO_PROGRAM | NOT_EXECUTABLE)), _) => {
                Reply::NotExecuted { code, reason: reason[1..].to_owned() }
            }
            (Some(_), _) => Reply::Failed(StartFailure::decode(&reason).message),
            (None, WaitStatus::Exited(_, code)) => Reply::Exited(code),
            (None, WaitStatus::Signaled(_, signal, _)) => Reply::Signaled(signal as i32),
            (None, _) => Reply::Failed("its exit was not observed".to_owned()),
        })
    }

    /// Passes the caller's signals on until the child has exited, and reaps its orphans.
    fn wait(&self, child: Pid) -> nix::Result<WaitStatus> {
        // It has a group of its own only once it is prepared.
        let send = |signal| _ = killpg(child, signal).or_else(|_| kill(child, signal));
        // The supervisor has blocked that signal.
        let exits = SignalFd::with_flags(
            &SigSet::from(Signal::SIGCHLD),
            SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK,
        )?;
        let mut caller = self.caller;
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG))? {
                WaitStatus::StillAlive => {}
                status if status.pid() == Some(child) => return Ok(status),
                _ => continue,
            }
            let mut ready =
                [exits.as_fd(), caller.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
            // An interrupted wait only means another round.
            let _ = poll(&mut ready, PollTimeout::NONE);
            let has_message = ready[1].any() == Some(true);
            exits.read_signal()?;
            let mut number = [0];
            if has_message && caller.read(&mut number).unwrap_or(0) == 0 {
                send(Signal::SIGKILL);
                return waitpid(child, None);
            }
            if let Ok(signal) = Signal::try_from(i32::from(number[0])) {
                send(signal);
            }
        }
    }
}
