//! Recognises the errors of a full disk.

use crate::failure::FailureCause;
use std::{error::Error, io, iter::successors};

/// `NoSpace`, if a full disk or quota is among the sources of this error.
pub fn cause(error: &(dyn Error + 'static)) -> Option<FailureCause> {
    let sources = successors(Some(error), |&error| error.source());
    let mut kinds = sources.filter_map(|error| error.downcast_ref().map(io::Error::kind));
    let is_full = |kind| matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    kinds.any(is_full).then_some(FailureCause::NoSpace)
}
