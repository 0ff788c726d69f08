//! Freezes a task while an uploader copies its checkpoint. The agent does that, because it knows the guard's freezes,
//! and because a lent uploader may get no CPU for thawing it in time.
//!
//! The uploader connects to the agent's socket, and gets one byte when the task is frozen. When it has closed its
//! side, it gets another one if the task was still frozen.
//!
//! | what happens meanwhile | who thaws the task |
//! |---|---|
//! | the uploader dies, or takes longer than [`MAX_CHECKPOINT_FREEZE`] | the agent |
//! | the agent dies | the uploader |
//! | both die | the next agent |
//! | the task is killed or preempted | whoever kills it, without waiting |

use headroom_agent_cgroups::{Class, ContainerCgroup, FreezeReason, Hierarchy, Tree};
use headroom_agent_runtime::{
    containers::{
        Layout, SupervisorSpec,
        state_files::{KILL_FILE, SPEC_FILE},
    },
    inputs::with_socket,
};
use headroom_agent_state::checkpoint;
use std::{
    io::{self, Read as _, Write as _},
    net::Shutdown,
    os::unix::net::UnixStream,
    thread::sleep,
    time::{Duration, Instant},
};
use tracing::warn;

/// Begins the request for the container whose ID follows.
pub(super) const FREEZE: &str = "freeze:";
const MAX_CHECKPOINT_FREEZE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The uploader's side. The task thaws when this is dropped.
pub(super) struct Frozen(UnixStream);

impl Frozen {
    /// `None`: the node has no cgroups, the task is about to exit, or it did not stop in time.
    pub(super) fn request(layout: &Layout, container: &str) -> Option<Self> {
        let mut agent = with_socket(layout, |path| UnixStream::connect(path)).ok()?;
        agent.set_read_timeout(Some(MAX_CHECKPOINT_FREEZE)).ok()?;
        agent.write_all(format!("{FREEZE}{container}\n").as_bytes()).ok()?;
        agent.read_exact(&mut [0]).ok()?;
        Some(Self(agent))
    }

    /// Returns whether the task was frozen until now.
    pub(super) fn thaw(mut self) -> bool {
        self.0.shutdown(Shutdown::Write).and_then(|()| self.0.read_exact(&mut [0])).is_ok()
    }
}

/// The agent's side.
pub(super) fn serve(layout: &Layout, container: &str, uploader: &UnixStream) -> io::Result<()> {
    let cgroups = cgroups_of(layout, container).unwrap_or_default();
    // A freeze would use up the task's grace period.
    if cgroups.is_empty() || layout.container(container).join(KILL_FILE).exists() {
        return Ok(());
    }
    let held = hold(&cgroups, uploader);
    for cgroup in &cgroups {
        if let Err(error) = cgroup.thaw_for(FreezeReason::Checkpoint)
            && cgroup.exists()
        {
            warn!("a task may stay frozen after its checkpoint: {error}");
        }
    }
    held
}

fn hold(cgroups: &[ContainerCgroup], mut uploader: &UnixStream) -> io::Result<()> {
    let deadline = Instant::now() + MAX_CHECKPOINT_FREEZE;
    uploader.set_nonblocking(false)?;
    for cgroup in cgroups {
        cgroup.freeze_for(FreezeReason::Checkpoint).map_err(io::Error::other)?;
    }
    let is_frozen = || {
        let all = cgroups.iter().try_fold(true, |all, it| it.is_frozen().map(|one| all && one));
        all.map_err(io::Error::other)
    };
    let time_left =
        || deadline.checked_duration_since(Instant::now()).ok_or(io::ErrorKind::TimedOut);
    while !is_frozen()? {
        sleep(POLL_INTERVAL.min(time_left()?));
    }
    uploader.write_all(&[1])?;
    uploader.set_read_timeout(Some(time_left()?))?;
    if uploader.read(&mut [0])? == 0 && is_frozen()? {
        uploader.write_all(&[1])?;
    }
    Ok(())
}

/// For an uploader that has lost its agent.
pub(super) fn thaw_directly(layout: &Layout, container: &str) {
    for cgroup in cgroups_of(layout, container).unwrap_or_default() {
        let _ = cgroup.thaw();
    }
}

/// A promoted task has one of each class. Those of a Docker container are below them.
fn cgroups_of(layout: &Layout, container: &str) -> Option<Vec<ContainerCgroup>> {
    let launch: SupervisorSpec =
        checkpoint::load(&layout.container(container).join(SPEC_FILE)).ok()??;
    let place = launch.cgroup.as_ref()?;
    let tree = Tree::reopen(&Hierarchy::detect().ok()?, &place.parent, &place.controllers).ok()?;
    let both = Class::ALL.into_iter().filter_map(|class| launch.spec.group(&tree, class).ok());
    Some(both.filter(|cgroup| cgroup.exists()).collect())
}
