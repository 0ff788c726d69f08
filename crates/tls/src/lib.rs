//! Who is at the other end of a connection between machines.
//!
//! Headroom's own programs prove themselves by a key, and nothing of it can run out: no date and no
//! name is compared. A cluster has one key, which each of its allocators proves. Members and people
//! have a key each, whose fingerprint is in the registry. These connections carry raw public keys
//! (RFC 7250) and ask for the name [`MEMBERS`].
//!
//! Other tools ask for another name, and see an ordinary certificate of the same port ([`Server`]).
#![forbid(unsafe_code)]

mod authority;
mod client;
mod fingerprint;
mod invitation;
mod key;
mod membership;
mod own_certificate;
mod sealing;
mod secret;
mod server;

pub use authority::{Authority, fingerprint_of_certificate};
pub use client::Trust;
pub use fingerprint::{Fingerprint, NoFingerprint};
pub use invitation::{BadInvitation, Guest, Invitation};
pub use key::{Key, KeyError, replace_private};
pub use membership::{Membership, MembershipError};
pub use own_certificate::{CertificateError, OwnCertificate};
pub use secret::Secret;
pub use server::{Server, is_tls};

/// The name for which our own programs ask. It is no host's, and proves nothing.
const MEMBERS: &str = "members.headroom.internal";

/// A tool that asks for this name gets a certificate of the cluster's own authority, by whichever address it has come.
const TOOLS: &str = "tools.headroom.internal";

/// The cryptography of all connections.
fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    std::sync::Arc::new(rustls::crypto::ring::default_provider())
}
