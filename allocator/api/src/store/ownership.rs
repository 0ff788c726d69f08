//! Whether the configured store is this registry's, and who may delete in it. It does no I/O.
//!
//! A bucket has two markers. `cluster` names a registry with all its copies, which may read there. `owner` names the one
//! copy that may also write and delete. The others keep new files in their own directories, out of the owner's reach.
//!
//! To take a bucket, an allocator records its name, writes `owner`, writes `cluster`, and records the location.
//! The owner then renews its lease again and again: it records a new random word, and writes that into `owner`.
//!
//! | who crashes, or what happens | what follows |
//! |---|---|
//! | a restore, at any point | the copy's records and its new identity are one write, so it never is the owner |
//! | the allocator, before it has written `owner` | the bucket is unchanged, and the next start decides again |
//! | the allocator, before it has written `cluster` | nobody deletes there; the next start decides again |
//! | the allocator, before it has recorded the location | no file has moved; it goes on, or asks for a new code |
//! | the allocator, while files move to the bucket | each leaves the directory only when the bucket has it |
//! | the leader of several | the next one has the same identity |
//! | two copies take a bucket at once | the last write of `owner` counts; both read it before they delete |
//! | the former owner still runs | it finishes one batch of deletions, and notices within seconds |
//! | the owner cannot read `owner` | it deletes nothing |
//! | the allocator, between recording a new word and writing it | `owner` has the word before, which it knows too |
//! | a whole machine or ensemble is cloned | the clone does not know the words that the original has written since |
//! | a clone starts before the original has written the next word | the first one to write one is the owner |

use headroom_allocator_service::state::store_claim::{Location, StoreClaim};
use headroom_server::store::Hasher;
use std::path::PathBuf;
use thiserror::Error;

pub(super) const CLUSTER_OBJECT: &str = "cluster";
/// It has an identity, and a random word that is new for each takeover and renewal.
pub(super) const OWNER_OBJECT: &str = "owner";
const CODE_DIGITS: usize = 10;

/// What the allocator may do in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Opening,
    /// Nothing, for this reason.
    Refused(String),
    Directory,
    /// Everything, while the bucket's [`OWNER_OBJECT`] has this text.
    Owner(String),
    /// It only reads the bucket. With the warning about that.
    Guest(String),
}

/// What the allocator has found in the configured store.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    pub(super) location: Location,
    /// How many of the files that jobs need are neither in the directory nor in the bucket.
    pub(super) lacking: usize,
    /// Nothing shows that the directory has ever been this registry's store.
    pub(super) is_directory_blank: bool,
    /// Another state directory whose store is the very same directory.
    pub(super) shared_with: Option<PathBuf>,
    pub(super) cluster: Option<String>,
    pub(super) owner: Option<String>,
}

/// Each text is completed by the step that adopts the store.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum Obstacle {
    #[error(
        "it has the files of another registry; choose another prefix, or restore that registry. To delete those files \
         instead"
    )]
    OtherRegistry,
    #[error(
        "the allocator of {} uses the same directory; give this one a copy of it. If that one is gone for good",
        .0.display()
    )]
    SharedDirectory(PathBuf),
    #[error(
        "it lacks {lacking} of the files that this cluster has stored in {remembered}; correct the setting `store`, or \
         bring the files back. To go on without them"
    )]
    WrongStore { lacking: usize, remembered: Location },
    #[error(
        "another copy of this registry owns it, as after a restore or a move. This cluster deletes nothing there, and \
         keeps new files on the allocator's disk. If the other cluster is gone for good"
    )]
    OtherOwner,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Own,
    /// Nobody owns the bucket, and to take it loses nothing.
    Free,
    Blocked(Obstacle),
}

fn hash(parts: &[&str]) -> String {
    let mut hasher = Hasher::default();
    hasher.update(parts.join("\n").as_bytes());
    hasher.sha256()
}

/// Tells the copies of a registry apart.
pub(super) fn identity(claim: &StoreClaim, fingerprint: &str) -> String {
    let name = claim.name.as_deref().unwrap_or_default();
    hash(&[name, claim.copy_id.as_deref().unwrap_or_default(), fingerprint])
}

impl Survey {
    /// The value of `store_adopt` for just this case. So a setting that is left behind, or copied, adopts nothing.
    pub(super) fn adoption_code(&self, claim: &StoreClaim, identity: &str) -> String {
        let owner = self.owner.as_deref().unwrap_or_default();
        let code =
            hash(&[identity, &claim.adoptions.to_string(), &self.location.to_string(), owner]);
        // With a letter first, it is never read as a number.
        format!("s{}", &code[..CODE_DIGITS])
    }

    pub(super) fn verdict(&self, claim: &StoreClaim, identity: &str) -> Verdict {
        if let Some(other) = &self.shared_with {
            return Verdict::Blocked(Obstacle::SharedDirectory(other.clone()));
        }
        if self.cluster.is_some() && self.cluster != claim.name {
            return Verdict::Blocked(Obstacle::OtherRegistry);
        }
        let is_remembered = match claim.location {
            // With a bucket too, because the directory's files move there.
            Location::Directory => !self.is_directory_blank,
            Location::Bucket(_) => self.cluster.is_some() && self.location == claim.location,
            Location::UnknownBucket => self.cluster.is_some(),
        };
        if !is_remembered && self.lacking > 0 {
            let remembered = claim.location.clone();
            return Verdict::Blocked(Obstacle::WrongStore { lacking: self.lacking, remembered });
        }
        if self.location == Location::Directory {
            return Verdict::Own;
        }
        if self.cluster.is_none() {
            return Verdict::Free;
        }
        let is_upgraded = claim.location == Location::UnknownBucket && claim.copy_id.is_none();
        let is_own_lease = |owner: &str| {
            claim.leases.is_empty() || claim.leases.iter().any(|it| owner.ends_with(it))
        };
        match &self.owner {
            Some(owner) if owner.starts_with(identity) && is_own_lease(owner) => Verdict::Own,
            None if is_upgraded => Verdict::Free,
            _ => Verdict::Blocked(Obstacle::OtherOwner),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::record::Record;

    /// The registry and the bucket as release 0.6 leaves them.
    fn before_upgrade() -> (StoreClaim, Survey) {
        let mut values = [("job_counter/store".to_owned(), b"\"name\"".to_vec())].into();
        headroom_allocator_service::migrate::run(8, &mut values, &Default::default()).unwrap();
        let records: Vec<_> =
            values.iter().map(|(key, value)| Record::read(key, value).unwrap()).collect();
        let survey = Survey {
            location: Location::Bucket("s3://b/p/".into()),
            lacking: 1,
            is_directory_blank: true,
            shared_with: None,
            cluster: Some("name".into()),
            owner: None,
        };
        (StoreClaim::of(&records), survey)
    }

    #[test]
    fn an_upgraded_registry_owns_its_bucket_and_a_restored_one_does_not() {
        let (claim, survey) = before_upgrade();
        assert_eq!(survey.verdict(&claim, "me"), Verdict::Free);
        let copy = StoreClaim::of(&claim.clone().records_for_copy());
        assert_eq!(survey.verdict(&copy, "me"), Verdict::Blocked(Obstacle::OtherOwner));
        assert_ne!(identity(&claim, "same"), identity(&copy, "same"));
        assert_eq!(
            survey.verdict(&StoreClaim::of(&[]), "me"),
            Verdict::Blocked(Obstacle::OtherRegistry)
        );
    }

    #[test]
    fn a_clone_does_not_own_a_bucket_whose_lease_was_renewed() {
        let (claim, survey) = before_upgrade();
        let clone = claim.with_lease("first".into());
        let original = clone.clone().with_lease("second".into());
        let verdict = |claim, word| {
            Survey { owner: Some(format!("me {word}")), ..survey.clone() }.verdict(claim, "me")
        };
        assert_eq!(verdict(&original, "first"), Verdict::Own, "it has died before the write");
        assert_eq!(verdict(&original, "second"), Verdict::Own);
        assert_eq!(verdict(&clone, "second"), Verdict::Blocked(Obstacle::OtherOwner));
    }

    #[test]
    fn another_store_is_taken_only_if_nothing_is_lost() {
        let (claim, survey) = before_upgrade();
        let empty = Survey { cluster: None, ..survey };
        assert!(matches!(
            empty.verdict(&claim, "me"),
            Verdict::Blocked(Obstacle::WrongStore { .. })
        ));
        assert_eq!(Survey { lacking: 0, ..empty.clone() }.verdict(&claim, "me"), Verdict::Free);
        let from_directory = Survey { is_directory_blank: false, ..empty };
        assert_eq!(from_directory.verdict(&StoreClaim::of(&[]), "me"), Verdict::Free);
    }
}
