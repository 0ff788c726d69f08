//! Errors of commands. Each has a line for the cause, a line for the next step, and an exit code.

use std::borrow::Cow;
use std::io;
use std::time::Duration;

use headroom_client::{Allocators, Client, ClientError, Outage};
use headroom_hadoop::YarnError;
use headroom_sim::{
    forecast::ForecastError, long_jobs::LongJobsError, packing::PackError, schedule::ScheduleError,
    sizes::SizesError,
};
use tonic::Code;

use crate::state_dirs;
use crate::{duration, exit};

/// A command's error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("no {kind} named {name:?}")]
    NotFound { kind: &'static str, name: String, next: Cow<'static, str> },
    #[error("{0}")]
    Usage(String),
    #[error("{action}: {message}")]
    Call { action: &'static str, message: String },
    /// A stream has ended before its last message.
    #[error("{action}: {message}")]
    Broken { action: &'static str, message: String },
    #[error("cannot guarantee that to role {role}: {message}")]
    Overpromised { role: String, message: String },
    #[error("task {task:?} was not scheduled within {waited}")]
    NotPlaced { task: String, waited: String },
    #[error(
        "the allocator at {address} has been unreachable for {gone}; this command no longer waits for task {task:?}"
    )]
    Abandoned { address: String, task: String, gone: String },
    #[error("{action}: {source}")]
    Io { action: &'static str, source: io::Error },
    #[error(transparent)]
    Yarn(#[from] YarnError),
    #[error(transparent)]
    Forecast(#[from] ForecastError),
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error(transparent)]
    Pack(#[from] PackError),
    #[error(transparent)]
    LongJobs(#[from] LongJobsError),
    #[error(transparent)]
    Sizes(#[from] SizesError),
}

impl Failure {
    pub(crate) fn not_placed(task: &str, timeout: Option<Duration>) -> Self {
        let waited = timeout.map(duration::print).unwrap_or_default();
        Failure::NotPlaced { task: task.to_owned(), waited }
    }

    /// The allocator was away for so long that it cancels the job when it returns.
    pub(crate) fn abandoned(client: &Client, task: &str, away: Duration) -> Self {
        let address = client.address().to_string();
        Failure::Abandoned { address, task: task.to_owned(), gone: duration::print(away) }
    }

    /// The next step for the user.
    pub(crate) fn next(&self) -> Option<String> {
        match self {
            Failure::Client(ClientError::Unreachable { address, outage, .. })
                if address.starts_with("zk") || *outage == Outage::Leaderless =>
            {
                Some(
                    "this machine has to reach every allocator; see whether the ensemble runs, and what /healthz of the allocators says"
                        .into(),
                )
            }
            Failure::Client(ClientError::Unreachable { .. }) if state_dirs::is_member() => Some(
                "this machine is a node: as root, `status`, `ps`, `owners`, `kill` and `lending` work for it with --local. Other commands need the cluster's allocator, and a sign-in (`headroom join`)"
                    .into(),
            ),
            Failure::Client(ClientError::Unreachable { .. }) => Some(
                "start one with `headroom up`, or name another with --address or HEADROOM_ADDRESS"
                    .into(),
            ),
            Failure::NotFound { next, .. } => Some(next.clone().into_owned()),
            Failure::Usage(_) => Some("see --help".into()),
            Failure::NotPlaced { task, .. } => Some(format!(
                "ask for less, wait longer with --timeout, or see `headroom status`; {task} was withdrawn"
            )),
            Failure::Overpromised { .. } => {
                Some("guarantee less, or add --force if more nodes are to come".into())
            }
            Failure::Abandoned { .. } => {
                Some("when it is back, `headroom ps -a` says what became of the task".into())
            }
            Failure::Client(ClientError::Ended(_)) => {
                Some("run it again; `headroom status` shows the cluster".into())
            }
            Failure::Yarn(error) => error.next(),
            Failure::Client(_)
            | Failure::Call { .. }
            | Failure::Broken { .. }
            | Failure::Io { .. }
            | Failure::Forecast(_)
            | Failure::Schedule(_)
            | Failure::LongJobs(_)
            | Failure::Sizes(_)
            | Failure::Pack(_) => None,
        }
    }

    /// Whether the command has looked for an allocator on this machine, which is a node of a cluster elsewhere.
    pub(crate) fn is_about_a_member(&self) -> bool {
        matches!(self, Failure::Client(ClientError::Unreachable { address, .. })
            if *address == Allocators::default().to_string() && state_dirs::is_member())
    }

    /// The exit code of the process.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Failure::Client(ClientError::Unreachable { .. }) => exit::UNREACHABLE,
            Failure::NotFound { .. } => exit::NOT_FOUND,
            Failure::Usage(_)
            | Failure::Schedule(ScheduleError::Option(_))
            | Failure::Forecast(ForecastError::Option(_) | ForecastError::NoSuchPredictor { .. }) => {
                exit::USAGE
            }
            _ => exit::FAILURE,
        }
    }

    /// The exit code of `run` and `wait`. Other codes belong to the task, so Headroom's failures are
    /// 125. An invalid command line is 2, and an unknown task 4.
    pub(crate) fn code_of_run(&self) -> u8 {
        match self {
            Failure::Usage(_) => exit::USAGE,
            Failure::NotFound { .. } => exit::NOT_FOUND,
            _ => exit::RUN_FAILED,
        }
    }

    /// Whether the allocator may be able to answer later.
    pub(crate) fn is_temporary(&self) -> bool {
        self.is_disconnection() || matches!(self, Failure::Client(error) if error.is_temporary())
    }

    /// Whether the allocator may have died, as opposed to an error that it has sent.
    pub(crate) const fn is_disconnection(&self) -> bool {
        matches!(self, Failure::Broken { .. } | Failure::Client(ClientError::Unreachable { .. }))
    }

    /// For a transfer of a file to or from the store.
    pub(crate) fn of_transfer(action: &'static str, code: Code, message: String) -> Self {
        match code {
            Code::Unknown | Code::Unavailable | Code::Cancelled | Code::Internal => {
                Failure::Broken { action, message }
            }
            _ => Failure::Call { action, message },
        }
    }

    /// Whether the reader of the output has closed it (`headroom ps | head -1`), which needs no
    /// error message.
    pub(crate) fn is_closed_pipe(&self) -> bool {
        matches!(self, Failure::Io { source, .. } if source.kind() == io::ErrorKind::BrokenPipe)
    }
}
