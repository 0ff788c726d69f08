//! The lease of a leader, by the clock of this machine. Connections write nothing after it
//! (`connections`).

use headroom_zookeeper::lease::{self, Moment};
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;
use tokio::time::sleep;

/// Interval of the checks in [`Lease::over`].
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Now, by the clock that also counts while the machine is suspended.
pub fn now() -> Moment {
    // Linux has had this clock since 2.6.39; without it, no lease holds.
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(Duration::MAX, Duration::from);
    Moment(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}

/// The lease of one leadership. Cheap to clone; all clones end together.
#[derive(Clone, Debug)]
pub struct Lease(pub(crate) lease::Lease);

impl Lease {
    /// For the only allocator of a cluster.
    pub fn endless() -> Self {
        Self(lease::Lease::endless())
    }

    pub fn holds(&self) -> bool {
        self.0.holds(now())
    }

    /// Ends the lease. Connections that are still open write nothing more.
    pub fn end(&self) {
        self.0.end();
    }

    /// Returns when the lease has ended.
    pub async fn over(&self) {
        while self.holds() {
            sleep(POLL_INTERVAL).await;
        }
    }
}
