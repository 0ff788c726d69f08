//! Names for keys and secrets that tell nothing about them.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::{fmt, str::FromStr};
use thiserror::Error;

/// The length in bytes.
pub(crate) const BYTES: usize = 32;
/// Bytes in a short name.
const ID_BYTES: usize = 6;

/// The SHA-256 of a public key or of a secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub(crate) [u8; BYTES]);

/// A text is no fingerprint.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0:?} is no fingerprint: these have 43 letters, digits, - and _")]
pub struct NoFingerprint(String);

impl Fingerprint {
    /// Of a public key in the form SubjectPublicKeyInfo, or of a secret.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut print = [0; BYTES];
        print.copy_from_slice(digest(&SHA256, bytes).as_ref());
        Self(print)
    }

    /// A short name for people. It is hexadecimal, so it never looks like a flag.
    #[must_use]
    pub fn id(&self) -> String {
        self.0[..ID_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64_URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Fingerprint {
    type Err = NoFingerprint;

    fn from_str(text: &str) -> Result<Self, NoFingerprint> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text.trim()).ok();
        let print = bytes.and_then(|bytes| bytes.try_into().ok());
        print.map(Self).ok_or_else(|| NoFingerprint(text.to_owned()))
    }
}

impl Serialize for Fingerprint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Fingerprint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_comes_back_from_its_text() {
        let print = Fingerprint::of(b"a key");
        assert_eq!(print.to_string().parse(), Ok(print));
        assert_ne!(print, Fingerprint::of(b"another key"));
        for wrong in ["", "x", &print.to_string()[1..], "ü"] {
            assert!(wrong.parse::<Fingerprint>().is_err(), "{wrong}");
        }
    }
}
