//! The helper that talks to registries and unpacks images. It gives up its privileges before it reads a byte of either.

use crate::{
    link::helper,
    runtime::supervisor::{TaskUser, confine_helper},
    sandbox::fetcher::{
        Fetch,
        image::{self, Archive, ImageError, Login, Progress, Registry, Source},
    },
};
use headroom_agent_core::{disk_space::Space, failure::StartFailure};
use nix::sys::stat::{Mode, umask};
use serde::{Deserialize, Serialize};
use std::{
    env,
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    thread,
    time::Duration,
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) reference: String,
    pub(super) login: Option<Login>,
    /// `None`: the agent's.
    pub(super) user: Option<String>,
    pub(super) fetch: Fetch,
    /// `None`: only the tag's hash is wanted.
    pub(super) target: Option<Target>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Target {
    /// The user's images.
    pub(super) dir: PathBuf,
    pub(super) principal: String,
    /// `None`: the image comes from a registry.
    pub(super) archive: Option<PathBuf>,
    pub(super) max_bytes: u64,
    /// The bytes and inodes that have to stay free.
    pub(super) floor: (u64, u64),
}

/// A line of its standard output.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    Progress {
        done_bytes: u64,
        total_bytes: u64,
    },
    /// With the tag's hash, or a notice about the pull.
    Done(String),
    /// An encoded [`StartFailure`].
    Failed(String),
}

/// Whether this process is one.
#[must_use]
pub fn is_puller() -> bool {
    env::args_os().nth(1).is_some_and(|word| word == helper::PULLER)
}

/// Its `main`.
#[must_use]
pub fn run() -> ExitCode {
    let failed = |error: ImageError| {
        Report::Failed(StartFailure { cause: error.cause(), message: error.to_string() }.encode())
    };
    send(&carry_out().map_or_else(failed, Report::Done))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn send(report: &Report) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(report)?)
}

fn carry_out() -> Result<String, ImageError> {
    let Order { reference, login, user, fetch, target } = helper::read_order()?;
    // The user can reach neither by its path.
    let archive =
        target.as_ref().and_then(|target| target.archive.as_ref()).map(File::open).transpose()?;
    target.iter().try_for_each(|target| env::set_current_dir(&target.dir))?;
    let here = Path::new(".");
    let user = user.as_deref().map(TaskUser::resolve).transpose().map_err(io::Error::other)?;
    confine_helper(user.flatten(), target.as_ref().map(|_| here))?;
    helper::exit_with_agent(|| {})?;

    let Some(Target { principal, max_bytes, floor: (bytes, inodes), .. }) = target else {
        return Registry::new(&reference, login, &fetch)?.resolve();
    };
    umask(Mode::empty());
    let progress = Arc::new(Progress::new(max_bytes, Space { bytes, inodes }));
    let watched = Arc::clone(&progress);
    thread::Builder::new().spawn(move || -> io::Result<()> {
        loop {
            thread::sleep(PROGRESS_INTERVAL);
            let (done_bytes, total_bytes) = watched.bytes();
            send(&Report::Progress { done_bytes, total_bytes })?;
        }
    })?;
    let source: Box<dyn Source> = match archive {
        Some(file) => Box::new(Archive::open(file, here, &progress)?),
        None => Box::new(Registry::new(&reference, login, &fetch)?),
    };
    image::pull(&*source, (&reference, &principal), here, &progress)?;
    Ok(progress.notice().unwrap_or_default())
}
