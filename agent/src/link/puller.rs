//! The helper that talks to registries and unpacks images. It gives up its privileges before it reads a byte of either.

use crate::link::helper;
use headroom_agent_core::{disk_space::Space, failure::StartFailure};
use headroom_agent_fetcher::{
    Fetch,
    image::{
        self, Archive, ImageError, Login, Progress, Registry, Source,
        store::{Store, StoredImage},
    },
};
use headroom_agent_runtime::{containers::user::TaskUser, supervisor::confine_helper};
use headroom_proto::images::sha256_in;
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
    pub(super) work: Work,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Work {
    /// Ask the registry for the image's hash.
    Resolve,
    /// Send the image to the store, for these architectures.
    Copy(Vec<String>),
    Unpack(Target),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Origin {
    Registry,
    /// With the image's hash.
    Store(String),
    Archive(PathBuf),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Target {
    /// The user's images.
    pub(super) dir: PathBuf,
    pub(super) principal: String,
    pub(super) origin: Origin,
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
    /// A file of the store that the copied image has.
    Blob(String),
    /// With the image's hash, or a notice about its unpacking.
    Done(String),
    Failed(Failure),
}

/// As in `ResolvedImage`.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Failure {
    /// An encoded [`StartFailure`].
    pub(super) start_failure: String,
    pub(super) is_unreachable: bool,
    pub(super) is_store_problem: bool,
    pub(super) retry_after_ms: u64,
}

impl From<StartFailure> for Failure {
    fn from(failure: StartFailure) -> Self {
        Self { start_failure: failure.encode(), ..Self::default() }
    }
}

impl From<ImageError> for Failure {
    fn from(error: ImageError) -> Self {
        let retry_after = match error {
            ImageError::RateLimited { retry_after, .. } => retry_after.unwrap_or_default(),
            _ => Duration::ZERO,
        };
        Self {
            is_unreachable: error.is_of_this_node(),
            is_store_problem: matches!(error, ImageError::Store(_)),
            retry_after_ms: retry_after.as_secs().saturating_mul(1_000),
            ..StartFailure { cause: error.cause(), message: error.to_string() }.into()
        }
    }
}

/// Whether this process is one.
#[must_use]
pub fn is_puller() -> bool {
    helper::Helper::Puller.is_this_process()
}

/// Its `main`.
#[must_use]
pub fn run() -> ExitCode {
    let failed = |error: ImageError| Report::Failed(error.into());
    send(&carry_out().map_or_else(failed, Report::Done))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn send(report: &Report) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(report)?)
}

fn carry_out() -> Result<String, ImageError> {
    let Order { reference, login, user, fetch, work } = helper::read_order()?;
    let here = Path::new(".");
    let mut archive = None;
    // The user can reach neither by its path.
    if let Work::Unpack(Target { dir, origin, .. }) = &work {
        if let Origin::Archive(path) = origin {
            archive = Some(File::open(path)?);
        }
        env::set_current_dir(dir)?;
    }
    let user = user.as_deref().map(TaskUser::resolve).transpose().map_err(io::Error::other)?;
    confine_helper(user.flatten(), matches!(work, Work::Unpack(_)).then_some(here))?;
    helper::exit_with_agent(|| {})?;

    let registry = || Registry::new(&reference, login, &fetch);
    let store = Store { relay: helper::partner()? };
    match work {
        Work::Resolve => registry()?.resolve(),
        Work::Copy(architectures) => {
            let progress = report(Progress::default())?;
            for blob in store.copy(&registry()?, &architectures, &progress)? {
                send(&Report::Blob(blob))?;
            }
            Ok(sha256_in(&reference).unwrap_or_default().to_owned())
        }
        Work::Unpack(Target { principal, origin, max_bytes, floor: (bytes, inodes), .. }) => {
            umask(Mode::empty());
            let progress = report(Progress::new(max_bytes, Space { bytes, inodes }))?;
            let source: Box<dyn Source> = match (origin, archive) {
                (_, Some(file)) => Box::new(Archive::open(file, here, &progress)?),
                (Origin::Store(sha256), _) => Box::new(StoredImage { store, sha256 }),
                _ => Box::new(registry()?),
            };
            image::pull(&*source, (&reference, &principal), here, &progress)?;
            Ok(progress.notice().unwrap_or_default())
        }
    }
}

/// Has a thread send it from now on.
fn report(progress: Progress) -> io::Result<Arc<Progress>> {
    let progress = Arc::new(progress);
    let watched = Arc::clone(&progress);
    thread::Builder::new().spawn(move || -> io::Result<()> {
        loop {
            thread::sleep(PROGRESS_INTERVAL);
            let (done_bytes, total_bytes) = watched.bytes();
            send(&Report::Progress { done_bytes, total_bytes })?;
        }
    })?;
    Ok(progress)
}
