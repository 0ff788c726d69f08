//! The log level on Mesos' scale, and raising it for a limited time. This state is global, like the
//! log itself.

use super::filter;
use std::{
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};
use thiserror::Error;
use tokio::task::AbortHandle;
use tracing::{info, level_filters::LevelFilter};
use tracing_subscriber::{EnvFilter, Registry, reload};

/// Maximum time for a raised level.
pub const MAX_RAISED: Duration = Duration::from_secs(24 * 3_600);

static CONTROL: OnceLock<Control> = OnceLock::new();

/// The level was not changed.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum RaiseError {
    /// The level is below the configured one. The wording is that of Mesos.
    #[error("'{0}' < original level.")]
    Lower(u32),
    /// The time exceeds [`MAX_RAISED`].
    #[error("the log level can be raised for at most {}", humantime::format_duration(MAX_RAISED))]
    TooLong,
    /// The log was not set up by [`init`](super::init).
    #[error("this process has no log whose level can be changed")]
    NoLog,
    /// The logging library rejected the new level.
    #[error("{0}")]
    Filter(String),
}

type Handle = reload::Handle<EnvFilter, Registry>;

struct Control {
    handle: Handle,
    /// The configured level.
    level: String,
    original: u32,
    change: Mutex<LevelChange>,
}

#[derive(Default)]
struct LevelChange {
    /// The current level.
    verbosity: u32,
    /// Number of the latest change. It invalidates the timers of earlier ones.
    number: u64,
    end: Option<AbortHandle>,
}

/// Enables changing the level. `level` is the configured one.
pub(super) fn enable(handle: Handle, level: &str) -> Result<(), String> {
    let original = match filter(level)?.max_level_hint() {
        Some(LevelFilter::TRACE) | None => 2,
        Some(LevelFilter::DEBUG) => 1,
        _ => 0,
    };
    let change = Mutex::new(LevelChange { verbosity: original, ..LevelChange::default() });
    // `init` has succeeded, so this is the first and only call.
    let _ = CONTROL.set(Control { handle, level: level.to_owned(), original, change });
    Ok(())
}

/// The current level on Mesos' scale: 0 is normal, and higher numbers log more.
#[must_use]
pub fn verbosity() -> u32 {
    CONTROL.get().map_or(0, |control| control.change().verbosity)
}

/// Raises the level for `span`. Level 1 is debug, and higher ones are trace. This applies only to
/// Headroom's own modules without a configured level. A later call replaces an earlier one.
/// Requires a Tokio runtime.
///
/// # Errors
/// The level is below the configured one, or the time is too long.
pub fn raise(verbosity: u32, span: Duration) -> Result<(), RaiseError> {
    let control = CONTROL.get().ok_or(RaiseError::NoLog)?;
    if verbosity < control.original {
        return Err(RaiseError::Lower(verbosity));
    }
    if span > MAX_RAISED {
        return Err(RaiseError::TooLong);
    }
    let mut change = control.change();
    control.set(&mut change, verbosity)?;
    info!(verbosity, span = %humantime::format_duration(span), "the log level was raised");
    if verbosity != control.original {
        let number = change.number;
        let end = tokio::spawn(async move {
            tokio::time::sleep(span).await;
            control.restore(number);
        });
        change.end = Some(end.abort_handle());
    }
    Ok(())
}

impl Control {
    fn change(&self) -> MutexGuard<'_, LevelChange> {
        self.change.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, change: &mut LevelChange, verbosity: u32) -> Result<(), RaiseError> {
        let mut filter = filter(&self.level).map_err(RaiseError::Filter)?;
        if verbosity > self.original {
            let own = if verbosity == 1 { "headroom=debug" } else { "headroom=trace" };
            let own = own.parse().map_err(|_| RaiseError::Filter(own.to_owned()))?;
            filter = filter.add_directive(own);
        }
        self.handle.reload(filter).map_err(|error| RaiseError::Filter(error.to_string()))?;
        change.verbosity = verbosity;
        change.number += 1;
        if let Some(end) = change.end.take() {
            end.abort();
        }
        Ok(())
    }

    fn restore(&self, number: u64) {
        let mut change = self.change();
        // Cannot fail, because the configured level was valid before.
        if change.number == number && self.set(&mut change, self.original).is_ok() {
            info!("the log level is back to normal");
        }
    }
}
