//! Answers whether this node sees the directory that a client works in, and whether its tasks can work there.

use super::directory_identity;
use crate::config::NodeAccess;
use headroom_agent_runtime::containers::{IsolationPolicy, Launcher, user::TaskUser};
use headroom_linux::boot::boot_id;
use headroom_proto::{
    jobs::MARKER_PREFIX,
    v1::{ClientDirectory, DirectoryAccess, FileChunk, ProbeDirectory},
};
use headroom_server::isolation_hint::advice_for_path;
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, open},
    sys::stat::{Mode, fstat, fstatat, major, minor},
    unistd::{Uid, geteuid},
};
use prost::Message as _;
use std::{
    fs,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};
use tokio::sync::Semaphore;

/// Maximum number of probes at once. Each has a thread, which a dead file server can block for ever.
const MAX_PROBES: usize = 64;

#[derive(Clone)]
pub(crate) struct DirectoryProber {
    access: NodeAccess,
    isolation: IsolationPolicy,
    threads: Arc<Semaphore>,
}

impl DirectoryProber {
    pub(crate) fn new(access: NodeAccess, isolation: IsolationPolicy) -> Self {
        Self { access, isolation, threads: Arc::new(Semaphore::new(MAX_PROBES)) }
    }

    pub(crate) fn probe(
        &self,
        probe: ProbeDirectory,
        answer: impl FnOnce(FileChunk) + Send + 'static,
    ) {
        let chunk = FileChunk { request_id: probe.request_id, ..FileChunk::default() };
        let Ok(permit) = Arc::clone(&self.threads).try_acquire_owned() else {
            return answer(FileChunk { error: "too many probes are open".into(), ..chunk });
        };
        let prober = self.clone();
        // Without an answer the client asks again.
        let _ = thread::Builder::new().name("headroom-probe".into()).spawn(move || {
            let access = prober.access(probe);
            let access =
                access.unwrap_or_else(|problem| DirectoryAccess { problem, ..<_>::default() });
            answer(FileChunk { data: access.encode_to_vec(), ..chunk });
            drop(permit);
        });
    }

    fn access(&self, probe: ProbeDirectory) -> Result<DirectoryAccess, String> {
        let ProbeDirectory { user, directory, confined: is_confined, identity, .. } = probe;
        let directory = directory.unwrap_or_default();
        self.access.check_user(Some(&user))?;
        let user = TaskUser::resolve(&user)?;
        let uid = user.as_ref().map_or(geteuid(), |user| user.ids().0);
        let launcher = Launcher::of(is_confined, false);
        let isolates = self.isolation.isolates(launcher);
        let found = TaskUser::with_file_access(user.as_ref(), || find(&directory, &identity));
        let Found { real, hash, marker_owner } = match found {
            Ok(found) => found,
            // The node may have its own copy of a Python environment.
            Err(problem) if isolates && !self.isolation.shows(directory.path.as_ref()) => {
                let lent_problem = hidden(directory.path.as_ref());
                return Ok(DirectoryAccess { problem, lent_problem, ..<_>::default() });
            }
            Err(problem) => return Err(problem),
        };
        let mut access = DirectoryAccess {
            real_path: real.display().to_string(),
            identity: directory_identity::encode(&hash, marker_owner),
            ..<_>::default()
        };
        access.isolates = isolates;
        let Some(grants) = self.isolation.grants(launcher) else { return Ok(access) };
        let problem = match grants.is_open(&real) {
            Some(true) => "",
            Some(false) if grants.is_of_agent(&real) => {
                let lent_problem = "it is in a task's sandbox, which no other task sees".to_owned();
                return Ok(DirectoryAccess { lent_problem, ..access });
            }
            Some(false) => "the node hides it from lent tasks",
            None if directory.is_home && !grants.shares_homes => "the node has share_homes = false",
            None if marker_owner == Some(uid) => {
                let grant = grants.issue(&real, uid).map_err(|error| error.to_string())?;
                access.grant = grant.unwrap_or_default();
                if access.grant.is_empty() { "it is read-only for lent tasks there" } else { "" }
            }
            None if marker_owner.is_some() => {
                "lent tasks run as another user there, and it is read-only for them"
            }
            None if !self.isolation.shows(&real) => {
                return Ok(DirectoryAccess { lent_problem: hidden(&real), ..access });
            }
            None => "",
        };
        if !problem.is_empty() {
            access.lent_problem =
                format!("{problem}; {}", advice_for_path("writable_paths", &real));
        }
        Ok(access)
    }
}

fn hidden(dir: &Path) -> String {
    format!("the node hides it from lent tasks; {}", advice_for_path("readable_paths", dir))
}

struct Found {
    /// Without links.
    real: PathBuf,
    hash: String,
    /// `None`: the client could place no marker.
    marker_owner: Option<Uid>,
}

/// By the `identity` that another node has found, or else by the marker or the inode.
fn find(directory: &ClientDirectory, identity: &str) -> Result<Found, String> {
    const OTHER: &str = "it has another directory of that name";
    let unusable = |errno: Errno| errno.desc().to_lowercase();
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let dir = open(directory.path.as_str(), flags, Mode::empty()).map_err(unusable)?;
    let status = fstat(&dir).map_err(unusable)?;
    let mountinfo = fs::read("/proc/self/mountinfo").map_err(|error| error.to_string())?;
    let hash = directory_identity::hash(
        &String::from_utf8_lossy(&mountinfo),
        &boot_id().map_err(|error| error.to_string())?,
        &format!("{}:{}", major(status.st_dev), minor(status.st_dev)),
        status.st_ino,
    );
    let (known_hash, known_owner) = directory_identity::decode(identity);
    let marker_owner = match directory.marker.as_str() {
        "" if known_hash == hash => known_owner,
        "" if identity.is_empty() && status.st_ino == directory.inode => None,
        "" => return Err(OTHER.into()),
        // Any other file of the user would prove nothing.
        marker if !marker.starts_with(MARKER_PREFIX) || marker.contains('/') => {
            return Err(format!("{marker:?} is not the name of a marker"));
        }
        marker => match fstatat(&dir, marker, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Err(Errno::ENOENT) => return Err(OTHER.into()),
            found => Some(Uid::from_raw(found.map_err(unusable)?.st_uid)),
        },
    };
    let real = fs::read_link(format!("/proc/self/fd/{}", dir.as_raw_fd()));
    Ok(Found { real: real.map_err(|error| error.to_string())?, hash, marker_owner })
}
