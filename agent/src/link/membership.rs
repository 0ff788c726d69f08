//! Which allocators the agent obeys, and how it proves itself to them.
//!
//! | `meta/` holds | the agent |
//! |---|---|
//! | no membership | obeys whoever answers where the allocator should be |
//! | a membership | obeys only who proves the cluster's key, over encrypted connections |
//!
//! `headroom join` writes a membership, also while the agent runs. An allocator whose cluster is being
//! closed gives one over the standing connection, and tells members of allocators that come and go. What
//! may fail:
//!
//! | what fails | what happens |
//! |---|---|
//! | `headroom join`, after the allocator has let the key in | paste the line again: the key is known |
//! | the agent, before it has stored what it was told | it is told again when it connects |
//! | the key, which is lost | the allocator refuses a new one until a new line is pasted |
//! | all allocators, and the cluster's key with them | tasks run on; a line of the new cluster is pasted |

use crate::config::{Config, JoinSettings};
use headroom_client::discovery::Allocators;
use headroom_proto::v1 as wire;
use headroom_server::ownership::keep_owner;
use headroom_tls::{Membership, MembershipError, replace_private};
use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use thiserror::Error;
use tracing::info;

/// Whether the cluster is closed, as the leader has said. It is until then. Clones share it.
#[derive(Clone, Debug)]
pub struct Closed(Arc<AtomicBool>);

impl Default for Closed {
    fn default() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }
}

impl Closed {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, is_closed: bool) {
        self.0.store(is_closed, Ordering::Relaxed);
    }
}

/// Maximum number of allocators that an agent remembers. The ones heard of last come first.
const MAX_PLACES: usize = 16;
/// The file with the allocators of a membership that has ended because the cluster was opened.
const FORMER_ALLOCATORS: &str = "allocators";

/// The allocators can't be found, or not trusted.
#[derive(Debug, Error)]
pub enum NoAllocators {
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error("the membership names no allocators: {0}; join again with a new `headroom invite`")]
    Places(String),
}

/// The agent's membership, as its file has it now.
#[derive(Debug)]
pub struct MemberFile {
    meta: PathBuf,
    /// The allocators of the agent's settings.
    given: Option<Allocators>,
    known: Option<Membership>,
    allocators: Allocators,
}

impl MemberFile {
    /// Reads the membership.
    ///
    /// # Errors
    /// It can't be used.
    pub fn read(config: &Config) -> Result<Self, NoAllocators> {
        let (meta, given) = (config.layout().meta(), config.allocator.clone());
        let settings = JoinSettings::of(&meta);
        if let lines @ [_, ..] = settings.lines().as_slice() {
            info!(
                "flags of `headroom join`, in {}: {}",
                settings.path().display(),
                lines.join(", ")
            );
        }
        let known = Membership::load(&meta)?;
        let allocators = find(known.as_ref(), given.as_ref(), &meta)?;
        Ok(Self { meta, given, known, allocators })
    }

    /// The allocators, and whom of them to trust.
    #[must_use]
    pub const fn allocators(&self) -> &Allocators {
        &self.allocators
    }

    /// Somebody may have joined again while the agent runs: its key was lost, or the cluster is a new
    /// one. An unchanged membership keeps its session with the ensemble.
    pub(crate) fn refresh(&mut self) -> Result<(), NoAllocators> {
        let now = Membership::load(&self.meta)?;
        if now != self.known || self.has_other_key(now.as_ref())? {
            self.allocators = find(now.as_ref(), self.given.as_ref(), &self.meta)?;
            self.known = now;
        }
        Ok(())
    }

    /// Whether somebody has joined again, so that the standing connection is to the wrong cluster, or has
    /// proved a key that counts no more.
    pub(crate) fn is_outdated(&self) -> bool {
        let cluster = |membership: Option<&Membership>| membership.map(|known| known.cluster);
        // What can't be read is reported when the agent connects again.
        Membership::load(&self.meta).is_ok_and(|now| {
            cluster(now.as_ref()) != cluster(self.known.as_ref())
                || self.has_other_key(now.as_ref()).unwrap_or(false)
        })
    }

    fn has_other_key(&self, now: Option<&Membership>) -> Result<bool, NoAllocators> {
        let Some(trust) = self.allocators.trust().filter(|_| now.is_some()) else {
            return Ok(false);
        };
        let stored = Membership::stored_key(&self.meta).map_err(MembershipError::Key)?;
        let Some(stored) = stored else {
            // Somebody has removed it. The next start needs it.
            Membership::replace_key(&self.meta, trust.key()).map_err(MembershipError::Key)?;
            return Ok(false);
        };
        Ok(stored.fingerprint() != trust.key().fingerprint())
    }

    /// The fingerprint of the agent's key, by which an allocator makes it a member.
    pub(crate) fn key(&self) -> Result<String, NoAllocators> {
        let key = Membership::key(&self.meta).map_err(MembershipError::Key)?;
        Ok(key.fingerprint().to_string())
    }

    /// Does what the leader says about the membership. False: the standing connection is as good as a new
    /// one.
    pub(crate) fn obey(&mut self, told: &wire::Membership) -> Result<bool, NoAllocators> {
        if told.cluster.is_empty() {
            if let Some(known) = &self.known {
                let path = self.meta.join(FORMER_ALLOCATORS);
                let kept = replace_private(&path, known.allocators.as_bytes());
                kept.map_err(|source| MembershipError::File { path, source })?;
            }
            Membership::forget(&self.meta)?;
            self.refresh()?;
            return Ok(true);
        }
        let (cluster, places) = (told.cluster.parse(), told.allocators.as_str());
        let cluster = cluster.map_err(|error| NoAllocators::Places(format!("{error}")))?;
        let former = self.known.as_ref().filter(|former| former.cluster == cluster);
        // One whose registry was lost gets to know the key with a new connection.
        let connects_anew = former.is_none() || places.is_empty();
        let places = match (places, former) {
            ("", Some(former)) => former.allocators.clone(),
            ("", None) => self.allocators.to_string(),
            (told, former) => all_places(told, former.map_or("", |former| &former.allocators)),
        };
        let membership = Membership::new(places, cluster, String::new());
        if self.known.as_ref() != Some(&membership) {
            membership.save(&self.meta)?;
            self.refresh()?;
        }
        Ok(connects_anew)
    }
}

/// The present allocators, then earlier ones. The leader does not name an allocator that is restarting, and that one may
/// lead next. Who takes the address of one that is gone can't prove the cluster's key.
fn all_places(told: &str, former: &str) -> String {
    let mut places: Vec<&str> = told.split(',').collect();
    let former = former.replace("http://", "");
    // An ensemble's URL is no list.
    for place in former.split(',').filter(|_| !former.contains("://")) {
        if !place.is_empty() && !places.contains(&place) {
            places.push(place);
        }
    }
    places.truncate(MAX_PLACES);
    places.join(",")
}

/// The allocators by the present membership, for a connection beside the link.
pub(crate) fn allocators(
    meta: &Path,
    given: Option<&Allocators>,
) -> Result<Allocators, NoAllocators> {
    find(Membership::load(meta)?.as_ref(), given, meta)
}

fn find(
    membership: Option<&Membership>,
    given: Option<&Allocators>,
    meta: &Path,
) -> Result<Allocators, NoAllocators> {
    let Some(membership) = membership else {
        let former = || fs::read_to_string(meta.join(FORMER_ALLOCATORS)).ok()?.parse().ok();
        return Ok(given.cloned().or_else(former).unwrap_or_default().for_agent());
    };
    let places = match given {
        Some(given) => given.clone(),
        None => membership.allocators.parse().map_err(NoAllocators::Places)?,
    };
    Ok(places.for_agent().trusting(Some(membership.trust(meta)?)))
}

/// Makes the directory of the agent's own files, before its first start.
///
/// # Errors
/// It can't be made.
pub fn make_directory(config: &Config) -> std::io::Result<PathBuf> {
    fs::create_dir_all(&config.state_dir)?;
    let meta = config.layout().meta();
    match keep_owner(&config.state_dir, || fs::DirBuilder::new().mode(0o700).create(&meta))? {
        Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(meta),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocators_that_restart_are_not_forgotten() {
        for (told, former, known) in [
            ("b:5050", "a:5050,b:5050", "b:5050,a:5050"),
            ("a:5050,b:5050", "b:5050,a:5050", "a:5050,b:5050"),
            ("a:5050", "http://b:81", "a:5050,b:81"),
            ("a:5050", "zk://c:2181,d/headroom", "a:5050"),
            ("a:5050", "", "a:5050"),
        ] {
            assert_eq!(all_places(told, former), known, "{told} after {former}");
            assert_eq!(all_places(told, known), known, "told twice");
        }
        let many: Vec<_> = (0..40).map(|node| format!("node{node}:5050")).collect();
        let known = all_places("new:5050", &many.join(","));
        assert!(
            known.starts_with("new:5050,node0:5050,") && known.split(',').count() == MAX_PLACES
        );
    }
}
