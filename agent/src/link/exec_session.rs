//! `headroom exec` and `headroom cp` on the node: calls the allocator back, and does what its caller wants.
//!
//! What it starts ends with the call, also when the allocator or the agent dies.

use crate::{config::NodeAccess, link::allocator_check};
use headroom_agent_docker::{Daemon, DockerError};
use headroom_agent_runtime::{
    containers::{
        Layout, SupervisorSpec,
        batch::container_of,
        state_files::{COPIED_FILE, EXIT_FILE, SPEC_FILE, STARTING_FILE},
    },
    exec_streams::Caller,
    supervisor::{SupervisorHandle, exec_helper},
};
use headroom_agent_state::checkpoint;
use headroom_archive::RESULT_PREFIX;
use headroom_client::discovery::Allocators;
use headroom_proto::MAX_EXEC_SESSIONS;
use headroom_proto::v1::{
    self as wire, agent_link_client::AgentLinkClient, exec_output::Output, exec_start::Action,
};
use headroom_server::exec_process::{self, Controls, Process, Terminal};
use std::{error::Error, io, path::Path, process::Command};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tracing::warn;

static SESSIONS: Semaphore = Semaphore::const_new(MAX_EXEC_SESSIONS);
/// Pieces of output that wait for the connection.
const MAX_PIECES: usize = 4;

/// The caller reads its message.
#[derive(Debug, thiserror::Error)]
enum ExecError {
    #[error("the node serves {MAX_EXEC_SESSIONS} such calls already; try again later")]
    Busy,
    #[error("the task's agent does not know this action; upgrade it")]
    UnknownAction,
    #[error("the task has no sandbox of its own, or that was deleted")]
    NoSandbox,
    #[error("the task does not run now; only files of its sandbox can be copied")]
    NotRunning,
    #[error(
        "entering a container needs the right to use Docker; an operator grants that with --docker"
    )]
    NoDockerRight,
    #[error("the task has no container of Docker; name a path relative to its sandbox")]
    NoContainer,
    #[error("{0} is no port")]
    Port(u32),
    /// By the node's settings or by the allocator, with their reason.
    #[error("{0}")]
    Denied(String),
    #[error(transparent)]
    Docker(#[from] DockerError),
    #[error("the node could not run it: {0}")]
    Io(#[from] io::Error),
}

pub(crate) async fn answer(
    order: wire::OpenExec,
    allocators: Allocators,
    settings: fn(Endpoint) -> Endpoint,
    (layout, access): (Layout, NodeAccess),
) {
    let mut caller = match call_back(order.ticket.clone(), &allocators, settings).await {
        Ok(caller) => caller,
        Err(error) => return warn!("cannot answer `headroom exec`: {error}"),
    };
    let packed_path = match order.start.as_ref().and_then(|start| start.action.as_ref()) {
        Some(Action::Pack(path)) => Some(path.trim_start_matches(RESULT_PREFIX).to_owned()),
        _ => None,
    };
    let done = match SESSIONS.try_acquire() {
        Ok(_place) => run_session(order, (&layout, &access), &mut caller).await,
        Err(_) => Err(ExecError::Busy),
    };
    let last = match packed_path {
        Some(path) if matches!(done, Ok(code) if code == i32::from(exec_helper::NOT_FOUND)) => {
            let message = format!("{path}: {}", io::Error::from_raw_os_error(libc::ENOENT));
            wire::ExecOutput { output: Some(Output::Error(message)), is_not_found: true }
        }
        _ => wire::ExecOutput {
            output: Some(
                done.map_or_else(|error| Output::Error(error.to_string()), Output::ExitCode),
            ),
            is_not_found: false,
        },
    };
    caller.end(last).await;
}

async fn call_back(
    ticket: Vec<u8>,
    allocators: &Allocators,
    settings: fn(Endpoint) -> Endpoint,
) -> Result<Caller, Box<dyn Error + Send + Sync>> {
    let channel = allocators.connect(settings).await?;
    allocator_check::check(allocators, true).await?;
    let (output, pieces) = mpsc::channel(MAX_PIECES);
    output
        .try_send(wire::ExecOutput { output: Some(Output::Ticket(ticket)), is_not_found: false })?;
    let input = AgentLinkClient::new(channel).attach(ReceiverStream::new(pieces)).await?;
    Ok(Caller::new(input.into_inner(), output))
}

/// Returns the exit code.
async fn run_session(
    order: wire::OpenExec,
    (layout, access): (&Layout, &NodeAccess),
    caller: &mut Caller,
) -> Result<i32, ExecError> {
    let wire::ExecStart { task_id, framework_id, action } = order.start.unwrap_or_default();
    let action = action.ok_or(ExecError::UnknownAction)?;
    let sandbox = layout.newest_sandbox(&framework_id, &task_id);
    let sandbox = sandbox.ok_or(ExecError::NoSandbox)?;
    let (flag, path) = match &action {
        Action::Command(_) | Action::CommandAsUser(_) => (exec_helper::ENTER, None),
        Action::Debug(_) => (exec_helper::DEBUG, None),
        Action::ListProcesses(_) => (exec_helper::PROCESSES, None),
        Action::Connect(_) => (exec_helper::CONNECT, None),
        Action::Pack(path) => (exec_helper::PACK, Some(path)),
        Action::Unpack(path) => (exec_helper::UNPACK, Some(path)),
        Action::Delete(path) => (exec_helper::DELETE, Some(path)),
        Action::IsFolder(path) => (exec_helper::IS_FOLDER, Some(path)),
    };
    let mut command = exec_helper::command(flag);
    let dir =
        layout.container(container_of(&sandbox.file_name().unwrap_or_default().to_string_lossy()));
    if let Some(path) = path.filter(|path| !path.starts_with('/')) {
        if matches!(action, Action::Unpack(_) | Action::Delete(_)) {
            // It fails if the container is gone.
            let _ = std::fs::write(dir.join(COPIED_FILE), "");
        }
        command.arg(layout.state()).arg(&sandbox).arg(path);
        return run_helper(command, None, caller).await;
    }
    let launch = running(&dir, &framework_id, &task_id).ok_or(ExecError::NotRunning)?;
    check_access(access, &launch, &action)?;
    match (&launch.docker, action) {
        (_, Action::ListProcesses(_)) => {
            command.arg(&dir);
            run_helper(command, None, caller).await
        }
        (Some(_), _) if !order.may_use_docker => Err(ExecError::NoDockerRight),
        (_, Action::Connect(port)) => {
            let port = u16::try_from(port).map_err(|_| ExecError::Port(port))?;
            command.arg(&dir).arg(port.to_string());
            run_helper(command, None, caller).await
        }
        (Some(docker), action) => {
            let daemon = Daemon::connect(&docker.socket).await?;
            Ok(daemon.run_session(&launch.spec.id, action, caller).await?)
        }
        (None, Action::Command(asked) | Action::Debug(asked)) => {
            enter(command, &dir, (asked, ""), caller).await
        }
        (None, Action::CommandAsUser(_)) if !order.user_denied.is_empty() => {
            Err(ExecError::Denied(order.user_denied))
        }
        (None, Action::CommandAsUser(wire::ExecCommandAsUser { command: asked, user })) => {
            enter(command, &dir, (asked.unwrap_or_default(), &user), caller).await
        }
        (None, _) => Err(ExecError::NoContainer),
    }
}

/// The task itself may be older than the node's settings.
fn check_access(
    access: &NodeAccess,
    launch: &SupervisorSpec,
    action: &Action,
) -> Result<(), ExecError> {
    let checked = match action {
        _ if launch.docker.is_some() => access.check_docker(),
        Action::CommandAsUser(asked)
            if !asked.user.is_empty() && launch.spec.user_name() != Some(&asked.user) =>
        {
            access.check_user(Some(&asked.user))
        }
        _ => access.check_container(&launch.spec),
    };
    checked.map_err(ExecError::Denied)
}

/// Runs a command in a task without a Docker container. An empty `user` is the task's.
async fn enter(
    mut helper: Command,
    dir: &Path,
    (asked, user): (wire::ExecCommand, &str),
    caller: &mut Caller,
) -> Result<i32, ExecError> {
    helper.arg(dir).arg(exec_process::term(&asked).unwrap_or_default()).arg(user).args(&asked.argv);
    let terminal = asked.terminal.map(|size| {
        let init = SupervisorHandle::open(dir).ok().and_then(|supervisor| supervisor.init());
        // The task cannot change its mounts, and its /dev is read-only.
        let of_task = init.map(|pid| format!("/proc/{pid}/root/dev/pts/ptmx"));
        Terminal { size, multiplexer: of_task.unwrap_or_else(|| "/dev/ptmx".into()).into() }
    });
    run_helper(helper, terminal, caller).await
}

/// Returns the exit code.
async fn run_helper(
    helper: Command,
    terminal: Option<Terminal>,
    caller: &mut Caller,
) -> Result<i32, ExecError> {
    let (process, Controls { stdin, window }) = Process::spawn(helper.into(), terminal)?;
    let resize = |size| {
        window.resize(size);
        std::future::ready(())
    };
    let done = tokio::select! {
        done = process.finish(|output| caller.output.send(output)) => done,
        () = caller.input.feed(stdin, resize) => Err(io::ErrorKind::ConnectionAborted.into()),
    };
    Ok(done?)
}

/// The container with the documents in `dir`, if it is this task's and runs.
pub(crate) fn running(dir: &Path, framework: &str, task: &str) -> Option<SupervisorSpec> {
    let runs = ![STARTING_FILE, EXIT_FILE].iter().any(|name| dir.join(name).exists());
    let launch = checkpoint::load::<SupervisorSpec>(&dir.join(SPEC_FILE)).ok()??.current(dir)?;
    (runs && launch.spec.task == task && launch.spec.framework == framework).then_some(launch)
}
