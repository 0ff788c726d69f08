//! The line that makes a member: where the allocators are, whose key they prove, and a secret.

use crate::{Fingerprint, Secret, fingerprint, secret};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use std::{fmt, str::FromStr};
use thiserror::Error;

/// Bytes by which a mistyped line is recognised.
const CHECK: usize = 3;
const BYTES: usize = 1 + fingerprint::BYTES + secret::BYTES + CHECK;
/// More than any list of allocators has.
const MAX_LINE: usize = 4_096;

/// Who is invited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guest {
    /// A machine, to run tasks.
    Node = 1,
    /// Another allocator.
    Allocator = 2,
    /// Somebody, to use the command line.
    Person = 3,
    /// A machine that only lends.
    LendOnlyNode = 4,
}

/// An invitation. Its `Debug` form has no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// Who is invited.
    pub guest: Guest,
    /// Addresses of the allocators, separated by commas.
    pub allocators: String,
    /// The cluster's key.
    pub cluster: Fingerprint,
    /// What lets a guest in.
    pub secret: Secret,
}

/// A line is no invitation.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BadInvitation {
    /// There is nothing.
    #[error("there is no invitation; paste the whole line that `headroom invite` printed")]
    Empty,
    /// It looks different.
    #[error(
        "this is not an invitation: one looks like 10.0.0.1:5050/LETTERS; paste the whole line that \
         `headroom invite` printed"
    )]
    Foreign,
    /// A part is missing or wrong.
    #[error(
        "the invitation is cut off or mistyped; copy the whole line that `headroom invite` printed"
    )]
    Damaged,
}

impl Invitation {
    /// The line. It holds the secret, so only the guest may see it.
    #[must_use]
    pub fn reveal(&self) -> String {
        let mut bytes = vec![self.guest as u8];
        bytes.extend(self.cluster.0);
        bytes.extend(self.secret.0);
        bytes.extend(self.check(&bytes));
        format!("{}/{}", self.allocators, BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }

    fn check(&self, bytes: &[u8]) -> [u8; CHECK] {
        let all = [self.allocators.as_bytes(), bytes].concat();
        let Fingerprint([first, second, third, ..]) = Fingerprint::of(&all);
        [first, second, third]
    }
}

impl FromStr for Invitation {
    type Err = BadInvitation;

    /// White space is ignored, also within: terminals and mail programs break long lines.
    fn from_str(text: &str) -> Result<Self, BadInvitation> {
        let line: String =
            text.chars().filter(|char| !char.is_whitespace()).take(MAX_LINE).collect();
        if line.is_empty() {
            return Err(BadInvitation::Empty);
        }
        let (allocators, code) = line.rsplit_once('/').ok_or(BadInvitation::Foreign)?;
        if allocators.is_empty() {
            return Err(BadInvitation::Foreign);
        }
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(code).map_err(|_| BadInvitation::Damaged)?;
        let bytes: [u8; BYTES] = bytes.try_into().map_err(|_| BadInvitation::Damaged)?;
        let (kind, rest) = bytes.split_first().ok_or(BadInvitation::Damaged)?;
        let (cluster, rest) = rest.split_first_chunk().ok_or(BadInvitation::Damaged)?;
        let (secret, check) = rest.split_first_chunk().ok_or(BadInvitation::Damaged)?;
        let guests = [Guest::Node, Guest::Allocator, Guest::Person, Guest::LendOnlyNode];
        let guest = guests.into_iter().find(|guest| *guest as u8 == *kind);
        let invitation = Self {
            guest: guest.ok_or(BadInvitation::Damaged)?,
            allocators: allocators.to_owned(),
            cluster: Fingerprint(*cluster),
            secret: Secret(*secret),
        };
        let is_whole = invitation.check(&bytes[..BYTES - CHECK]) == *check;
        if is_whole { Ok(invitation) } else { Err(BadInvitation::Damaged) }
    }
}

impl fmt::Display for Guest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node | Self::LendOnlyNode => "a node",
            Self::Allocator => "an allocator",
            Self::Person => "a person",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_invitation_is_whole_or_refused() {
        let secret = Secret::new().expect("a secret");
        let allocators = "10.0.0.1:5050,[::1]:5050".to_owned();
        let cluster = Fingerprint::of(b"a key");
        let invitation = Invitation { guest: Guest::Node, allocators, cluster, secret };
        let line = invitation.reveal();
        assert_eq!(line.parse(), Ok(invitation.clone()));
        assert_eq!(
            format!(" {}\r\n{}\n", &line[..50], &line[50..]).parse(),
            Ok(invitation.clone())
        );
        assert!(!format!("{invitation:?}").contains(&invitation.secret.reveal()));
        for at in 0..line.len() {
            let cut = line[..at].parse::<Invitation>();
            assert!(cut.is_err(), "{at}: {cut:?}");
            let mut typed = line.clone().into_bytes();
            typed[at] = if typed[at] == b'7' { b'8' } else { b'7' };
            let typed = String::from_utf8(typed).expect("letters").parse::<Invitation>();
            assert!(typed.is_err(), "{at}: {typed:?}");
        }
        assert_eq!("".parse::<Invitation>(), Err(BadInvitation::Empty));
        assert_eq!("hello".parse::<Invitation>(), Err(BadInvitation::Foreign));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_line_survives_every_white_space_and_no_change(
            allocators in "[^\\s]{1,80}", text in "\\PC*", at: prop::sample::Index, space in "\\s+",
        ) {
            let (cluster, secret) = (Fingerprint::of(text.as_bytes()), Secret([7; secret::BYTES]));
            let invitation = Invitation { guest: Guest::Person, allocators, cluster, secret };
            let line: Vec<char> = invitation.reveal().chars().collect();
            let (before, after) = line.split_at(at.index(line.len()));
            let with = |between: &str| {
                let text = before.iter().copied().chain(between.chars()).chain(after.iter().copied());
                text.collect::<String>().parse::<Invitation>()
            };
            prop_assert_eq!(with(&space), Ok(invitation.clone()));
            prop_assert_ne!(with("x"), Ok(invitation));
            let _ = text.parse::<Invitation>();
        }
    }
}
