//! Values that the configuration file has as texts.

use headroom_allocator_core::lending::LendingMode;
use serde::{
    Deserialize, Deserializer,
    de::{Error, Visitor},
};
use std::{
    fmt,
    net::{SocketAddr, ToSocketAddrs as _},
    str::FromStr,
    time::Duration,
};

pub(super) fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    humantime::parse_duration(&text).map_err(|error| {
        D::Error::custom(format!(
            "{text:?} is not a duration ({error}); write \"30s\" or \"500ms\""
        ))
    })
}

/// The address that `HOST:PORT` means; the host can be a name.
///
/// # Errors
/// The text has another form, or the name is unknown.
pub fn find_address(text: &str) -> Result<SocketAddr, String> {
    let why = match text.to_socket_addrs().map(|mut found| found.next()) {
        Ok(Some(address)) => return Ok(address),
        Ok(None) => "the name has no address".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!("{text:?}: {why}; write it as 127.0.0.1:5050 or localhost:5050"))
}

pub(super) fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    find_address(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// The address at which others reach an allocator, which need not be one of its own machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertise {
    /// `HOST:PORT`, as it was written. A name may mean another address on other machines, or later.
    pub text: String,
    /// What that means on this machine.
    pub address: SocketAddr,
}

impl FromStr for Advertise {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self { text: text.to_owned(), address: find_address(text)? })
    }
}

impl<'de> Deserialize<'de> for Advertise {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// A word, or `true` or `false`.
pub(super) fn lending_mode<'de, D: Deserializer<'de>>(from: D) -> Result<LendingMode, D::Error> {
    struct Position;
    impl Visitor<'_> for Position {
        type Value = LendingMode;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("\"on\", \"shadow\" or \"off\"")
        }

        fn visit_bool<E: Error>(self, on: bool) -> Result<LendingMode, E> {
            Ok(on.into())
        }

        fn visit_str<E: Error>(self, word: &str) -> Result<LendingMode, E> {
            word.parse().map_err(E::custom)
        }
    }
    from.deserialize_any(Position)
}
