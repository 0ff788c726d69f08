//! The text of the error that counts among those that led to one another.

use std::{error::Error, io};

/// The innermost error is the most specific one, such as "connection refused".
#[must_use]
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    match innermost.downcast_ref::<io::Error>() {
        // The error kind of an unknown host is only "uncategorized".
        Some(error) if error.raw_os_error().is_some() => error.kind().to_string(),
        _ => innermost.to_string(),
    }
}
