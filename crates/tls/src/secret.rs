//! Secrets that programs make for each other. They are too long to be guessed, so their SHA-256
//! tells nothing about them.

use crate::Fingerprint;
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::rand::{SecureRandom as _, SystemRandom};
use std::{fmt, io};

/// Random bytes in a secret.
pub(crate) const BYTES: usize = 16;

/// A random secret. It has no `Display`, so that it stands in no message by mistake.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub(crate) [u8; BYTES]);

impl Secret {
    /// A new one.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn new() -> io::Result<Self> {
        let mut bytes = [0; BYTES];
        let filled = SystemRandom::new().fill(&mut bytes);
        filled.map_err(|_| io::Error::other("the system gives no random numbers"))?;
        Ok(Self(bytes))
    }

    /// Its text, for the program or person that needs it.
    #[must_use]
    pub fn reveal(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.0)
    }

    /// By which the registry knows it.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(self.reveal().as_bytes())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
