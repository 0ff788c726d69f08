//! The allocators of the cluster, as one of them sees them in the election.

use headroom_zookeeper::election::Candidates;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// An allocator's view of the election.
#[derive(Clone, Debug, Default)]
pub enum Election {
    /// There is no election: this is the only allocator.
    #[default]
    None,
    /// This allocator does not take part, for this reason.
    Outside(String),
    /// This allocator is one of these.
    Among(Candidates),
}

/// The newest view. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Peers(Arc<Mutex<Election>>);

impl Peers {
    fn lock(&self) -> MutexGuard<'_, Election> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set(&self, election: Election) {
        *self.lock() = election;
    }

    pub fn election(&self) -> Election {
        self.lock().clone()
    }

    pub fn leader(&self) -> Option<SocketAddr> {
        match &*self.lock() {
            Election::Among(candidates) => candidates.leader,
            Election::None | Election::Outside(_) => None,
        }
    }

    /// The allocators that can lead next. None: there is no election, or it was not read yet.
    pub fn standbys(&self) -> Option<Vec<SocketAddr>> {
        match &*self.lock() {
            Election::Among(candidates) if candidates.leader.is_some() => {
                Some(candidates.standbys.clone())
            }
            _ => None,
        }
    }

    /// The allocators that run, and can't lead for want of the cluster's key.
    pub fn keyless(&self) -> Vec<SocketAddr> {
        match &*self.lock() {
            Election::Among(candidates) => candidates.keyless.iter().copied().collect(),
            Election::None | Election::Outside(_) => Vec::new(),
        }
    }

    /// Number of allocators that lead or can lead next; 0: this one can't.
    pub fn count(&self) -> usize {
        match &*self.lock() {
            Election::None => 1,
            Election::Outside(_) => 0,
            Election::Among(candidates) => 1 + candidates.standbys.len(),
        }
    }
}
