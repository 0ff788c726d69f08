//! Sessions that belong to a user: no other one can use them, even if they learn the number.

use std::hash::{BuildHasher as _, RandomState};
use uuid::Uuid;

/// The user, and the name that it has proved.
type SessionOwner<'a> = (Option<u32>, &'a str);

/// Computes sessions. Only this process knows the key, and sessions end with it.
#[derive(Debug, Default)]
pub(super) struct SessionKey(RandomState);

impl SessionKey {
    /// A new session, of 32 random bits and 32 that only this key gives for them and the user.
    pub(super) fn give(&self, owner: SessionOwner<'_>) -> u64 {
        let (_, random) = Uuid::new_v4().as_u64_pair();
        self.session(random << 32, owner)
    }

    pub(super) fn is_of(&self, session: u64, owner: SessionOwner<'_>) -> bool {
        self.session(session, owner) == session
    }

    fn session(&self, random: u64, owner: SessionOwner<'_>) -> u64 {
        let random = random & !u64::from(u32::MAX);
        random | self.0.hash_one((random, owner)) & u64::from(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_of_one_user() {
        let key = SessionKey::default();
        let alice = (Some(1000), "");
        let (one, other) = (key.give(alice), key.give(alice));
        assert_ne!(one, other);
        assert!(key.is_of(one, alice) && key.is_of(other, alice));
        for stranger in [(Some(1001), ""), (None, ""), (Some(0), ""), (None, "spark")] {
            assert!(!key.is_of(one, stranger), "{stranger:?}");
        }
        assert!(!SessionKey::default().is_of(one, alice));
    }
}
