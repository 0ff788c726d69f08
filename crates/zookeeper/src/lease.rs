//! How long an allocator may lead without a word from the ensemble.
//!
//! The ensemble removes the node of a silent allocator after the session timeout, and another one may
//! lead. The lease ends before that. No message decides it, only the allocator's own clock.
//!
//! The ensemble may shorten the timeout of a session when its connection is replaced. The lease cannot
//! follow: what it has allowed up to now may be too long. So it ends, and the next one has the new timeout.

use crate::{Failure, Session, either::either};
use std::{
    ops::Add,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The lease ends when this part of the session timeout has passed since the last confirmation.
/// The rest allows for a member that has not yet told the others of our requests, and for clocks of
/// different speed.
const PART: (u32, u32) = (2, 3);
/// Confirmations per session timeout.
const CONFIRMATIONS: u32 = 8;

/// A moment of an allocator's clock, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub u64);

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// The lease of one leadership. Cheap to clone; all clones end together.
#[derive(Clone, Debug)]
pub struct Lease(Arc<AtomicU64>);

impl Lease {
    /// For the only allocator of a cluster.
    #[must_use]
    pub fn endless() -> Self {
        Self(Arc::new(AtomicU64::new(u64::MAX)))
    }

    /// The lease of an allocator that was elected just now. [`Lease::keep`] renews it.
    #[must_use]
    pub fn begin(session: &impl Session) -> Self {
        Self(Arc::new(AtomicU64::new((session.now() + span(session)).0)))
    }

    /// Whether the allocator may lead.
    #[must_use]
    pub fn holds(&self, now: Moment) -> bool {
        let end = self.0.load(Ordering::Acquire);
        end == u64::MAX || now.0 < end
    }

    /// Renews the lease until the ensemble says that another allocator may lead, or shortens the
    /// session timeout.
    pub async fn keep(&self, session: &impl Session) {
        // A confirmation may be long under way.
        either(self.renew_again(session), is_shortened(session)).await;
        self.end();
    }

    /// Returns when another allocator may lead.
    async fn renew_again(&self, session: &impl Session) {
        loop {
            let asked = session.now();
            match session.write(&[]).await {
                Ok(()) => self.renew(session.now(), asked + span(session)),
                Err(Failure::Deposed) => return,
                // The lease ends by itself, unless a later confirmation comes in time.
                Err(_) => {}
            }
            session.pause(session.timeout() / CONFIRMATIONS).await;
        }
    }

    /// An ended lease cannot be renewed: connections have been refused their writes since.
    fn renew(&self, now: Moment, end: Moment) {
        let later = |old: u64| (old > now.0).then_some(old.max(end.0));
        let _ = self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, later);
    }

    /// The allocator leads no longer.
    pub fn end(&self) {
        self.0.store(0, Ordering::Release);
    }
}

/// Returns when the session timeout has become shorter.
async fn is_shortened(session: &impl Session) {
    let timeout = session.timeout();
    while session.timeout() >= timeout {
        session.pause(timeout / CONFIRMATIONS).await;
    }
}

fn span(session: &impl Session) -> Duration {
    session.timeout() * PART.0 / PART.1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ended_lease_cannot_be_renewed() {
        let lease = Lease(Arc::new(AtomicU64::new(100)));
        assert!(lease.holds(Moment(99)) && !lease.holds(Moment(100)));
        lease.renew(Moment(99), Moment(200));
        assert!(lease.holds(Moment(199)), "it was renewed in time");
        lease.renew(Moment(199), Moment(150));
        assert!(lease.holds(Moment(199)), "an older confirmation does not shorten it");
        lease.renew(Moment(200), Moment(300));
        assert!(!lease.holds(Moment(200)), "it was renewed too late");
        lease.end();
        lease.renew(Moment(0), Moment(300));
        assert!(!lease.holds(Moment(0)));
        assert!(Lease::endless().holds(Moment(u64::MAX)));
    }
}
