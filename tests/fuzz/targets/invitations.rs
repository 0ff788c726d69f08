//! Lines that somebody pastes into `headroom join`.
#![no_main]

use headroom_tls::{Fingerprint, Guest, Invitation, Secret};
use libfuzzer_sys::fuzz_target;

/// Longer lists of allocators are cut off, and refused.
const MAX_ALLOCATORS: usize = 4_000;

fuzz_target!(|text: &str| {
    if let Ok(invitation) = text.parse::<Invitation>() {
        assert_eq!(invitation.reveal().parse(), Ok(invitation));
    }
    let _ = text.parse::<Fingerprint>();

    // No made-up line has the right checksum, so this one gets it.
    let allocators: String = text.chars().filter(|char| !char.is_whitespace()).collect();
    if allocators.is_empty() || allocators.chars().count() > MAX_ALLOCATORS {
        return;
    }
    let cluster = Fingerprint::of(text.as_bytes());
    let secret = Secret::new().expect("a secret");
    let invitation = Invitation { guest: Guest::Person, allocators, cluster, secret };
    assert_eq!(invitation.reveal().parse(), Ok(invitation));
});
