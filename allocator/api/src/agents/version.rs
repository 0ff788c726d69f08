//! The one check of an agent's version. All other code assumes what agents of that version do.

use semver::Version;
use thiserror::Error;

/// The last release. Versions mix only during an upgrade from it.
const OLDEST: Version = Version::new(0, 13, 0);

#[derive(Debug, Error, PartialEq, Eq)]
#[error("the agent has version {0}, and this allocator needs {OLDEST} or later; upgrade the agent")]
pub(super) struct TooOld(Version);

/// A text that is no version comes from another program than Headroom's agent, such as a benchmark.
pub(super) fn check(version: &str) -> Result<(), TooOld> {
    match Version::parse(version) {
        Ok(version) if version < OLDEST => Err(TooOld(version)),
        _ => Ok(()),
    }
}
