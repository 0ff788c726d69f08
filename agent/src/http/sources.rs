//! The data behind the endpoints, with a cache.

use crate::{
    config::Config,
    link::registration::Registration,
    tasks::{self, View},
};
use headroom_agent_runtime::containers::Layout;
use headroom_client::discovery::Allocators;
use headroom_proto::v1 as wire;
use headroom_server::clock::since_1970;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Mutex, mpsc, oneshot, watch},
    time::timeout,
};

/// Minimum time between two requests to the task manager, however many clients there are (Mesos:
/// twice per second).
pub const MIN_AGE: Duration = Duration::from_millis(500);

/// The task manager answers later than this only if its disk is blocked.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The sources of the endpoints' data.
#[derive(Clone, Debug)]
pub struct Sources {
    pub about: Arc<About>,
    /// The task manager's queue. It is closed when the agent stops.
    pub tasks: mpsc::WeakSender<tasks::Message>,
    pub report: watch::Receiver<Option<wire::Report>>,
    pub registration: watch::Receiver<Registration>,
    seen: Arc<Mutex<Option<Seen>>>,
}

type Seen = (Instant, Arc<View>);

/// Facts that do not change while the agent runs.
#[derive(Clone, Debug)]
pub struct About {
    /// The agent's registration message.
    pub hello: wire::Hello,
    /// The server's address, as executors of this node have it.
    pub address: SocketAddr,
    pub layout: Layout,
    /// In seconds since 1970.
    pub start_time: f64,
    /// The allocator's host, if the configuration names one.
    pub allocator_host: Option<String>,
}

impl About {
    /// Collects the facts when the agent starts.
    #[must_use]
    pub fn new(
        config: &Config,
        allocators: &Allocators,
        hello: &wire::Hello,
        address: SocketAddr,
    ) -> Self {
        Self {
            hello: hello.clone(),
            address,
            layout: config.layout(),
            start_time: since_1970().as_secs_f64(),
            allocator_host: host_of(allocators),
        }
    }

    /// The server's address with that of the node, by which others reach it.
    pub(super) fn place(&self, view: &View) -> SocketAddr {
        SocketAddr::new(view.ip.unwrap_or(self.address.ip()), self.address.port())
    }
}

fn host_of(allocators: &Allocators) -> Option<String> {
    let place = allocators.is_one().then(|| allocators.place())?;
    Some(place.rsplit_once(':').map_or(&*place, |(host, _)| host).to_owned())
}

impl Sources {
    /// Creates the sources with an empty cache.
    #[must_use]
    pub fn new(
        about: About,
        tasks: mpsc::WeakSender<tasks::Message>,
        report: watch::Receiver<Option<wire::Report>>,
        registration: watch::Receiver<Registration>,
    ) -> Self {
        Self { about: Arc::new(about), tasks, report, registration, seen: Arc::default() }
    }

    /// The tasks, at most half a second old. `None` if the agent stops or the task manager does not
    /// answer in time.
    pub(super) async fn view(&self) -> Option<Arc<View>> {
        let mut seen = self.seen.lock().await;
        if let Some((at, view)) = seen.as_ref()
            && at.elapsed() < MIN_AGE
        {
            return Some(Arc::clone(view));
        }
        let (answer, view) = oneshot::channel();
        self.tasks.upgrade()?.try_send(tasks::Message::Snapshot(answer)).ok()?;
        let view = Arc::new(timeout(TIMEOUT, view).await.ok()?.ok()?);
        *seen = Some((Instant::now(), Arc::clone(&view)));
        Some(view)
    }
}
