//! The bound on this process' descriptors.
//!
//! The soft bound is 1,024 on most systems, for programs that still use select(2). The daemons need one for each
//! connection and task, so they raise their own to the hard bound; what they start gets the old one back.

use nix::{
    errno::Errno,
    sys::resource::{Resource, getrlimit, rlim_t, setrlimit},
};
use std::{io, sync::OnceLock};

/// The soft and the hard bound before they were raised.
static GIVEN: OnceLock<(rlim_t, rlim_t)> = OnceLock::new();

/// Raises the soft bound to the hard one, which is returned.
///
/// # Errors
/// The system refuses.
pub fn raise() -> Result<u64, Errno> {
    let given = getrlimit(Resource::RLIMIT_NOFILE)?;
    let (_, hard) = *GIVEN.get_or_init(|| given);
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
    Ok(hard)
}

/// How many this process may have.
#[must_use]
pub fn bound() -> usize {
    // Without an answer the least that systems allow.
    let soft = getrlimit(Resource::RLIMIT_NOFILE).map_or(1_024, |(soft, _)| soft);
    usize::try_from(soft).unwrap_or(usize::MAX)
}

/// Gives this process, which is about to execute another program, the bounds from before [`raise`].
///
/// # Errors
/// The system refuses.
pub fn restore() -> io::Result<()> {
    match GIVEN.get() {
        Some((soft, hard)) => Ok(setrlimit(Resource::RLIMIT_NOFILE, *soft, *hard)?),
        None => Ok(()),
    }
}
