//! Sets up the log. Common fields are `agent`, `framework` and `task`.

mod audit;
mod deferred;
mod file;
mod verbosity;

pub use audit::{AUDIT, audit_to};
pub use deferred::never_block_this_thread;
pub use verbosity::{MAX_RAISED, RaiseError, raise, verbosity};

use clap::ValueEnum;
use file::LogFile;
use serde::Deserialize;
use std::{
    io::{self, IsTerminal, Write as _},
    path::PathBuf,
    sync::OnceLock,
};
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, level_filters::LevelFilter, warn};
use tracing_subscriber::{
    EnvFilter, Layer as _, filter::filter_fn, fmt, layer::SubscriberExt as _, reload,
    util::SubscriberInitExt as _,
};

/// Format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
    /// The same, with message and fields in an object `fields`: the agent's form.
    #[serde(skip)]
    #[value(skip)]
    NestedJson,
}

/// The level if none is set.
const DEFAULT_LEVEL: &str = "info";

static FILE: OnceLock<LogFile> = OnceLock::new();

/// `[log]`
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// `"text"` or `"json"`.
    pub format: LogFormat,
    /// The minimum level, such as `"info"`. Modules can differ: `"info,headroom_allocator=debug"`.
    /// Empty: `"info"`, because an empty variable in a file for systemd means that none is set.
    pub level: String,
    /// The file to append to. Default: standard error.
    pub file: Option<PathBuf>,
}

impl Default for Log {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: DEFAULT_LEVEL.to_owned(), file: None }
    }
}

/// The log could not be set up.
#[derive(Debug, Error)]
pub enum LogError {
    /// The level is invalid.
    #[error("{0}")]
    Level(String),
    /// The file cannot be opened.
    #[error("cannot write to log.file {path}: {source}; the directory must exist and be writable")]
    File { path: PathBuf, source: io::Error },
    /// This process already has a log.
    #[error("the log is already set up")]
    Twice,
}

/// Checks a level for [`init`].
///
/// # Errors
/// The level is invalid.
pub fn check_level(level: &str) -> Result<(), String> {
    filter(level).map(|_| ())
}

fn filter(level: &str) -> Result<EnvFilter, String> {
    let wrong = |text: &str, why: String| {
        format!(
            "{text:?} is not a log level{why}; use error, warn, info, debug or trace, and \
             MODULE=debug for one module"
        )
    };
    let level = if level.trim().is_empty() { DEFAULT_LEVEL } else { level };
    // A single word would be taken for a module, and nothing else be logged.
    let words = level.split(',').map(str::trim).filter(|word| !word.contains(['=', '[']));
    if let Some(word) = words.into_iter().find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(wrong(word, String::new()));
    }
    // We say why there is no session. What the user writes of ZooKeeper's client counts more.
    let filter = EnvFilter::try_new(format!("zookeeper_client=error,{level}"));
    filter.map_err(|error| wrong(level, format!(" ({error})")))
}

/// Sets up the log of this process, to a file or to stderr.
///
/// # Errors
/// The level is invalid, the file cannot be opened, or there already is a log.
pub fn init(log: &Log) -> Result<(), LogError> {
    let (filter, control) = reload::Layer::new(filter(&log.level).map_err(LogError::Level)?);
    if let Some(path) = &log.file {
        let opened = LogFile::open(path);
        let opened = opened.map_err(|source| LogError::File { path: path.clone(), source })?;
        FILE.get_or_init(|| opened);
    }
    let is_terminal = log.file.is_none() && io::stderr().is_terminal();
    let lines = fmt::layer().with_writer(|| deferred::Writer(write_line)).with_ansi(is_terminal);
    let lines = match log.format {
        LogFormat::Text => lines.with_target(false).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
        LogFormat::NestedJson => lines.json().boxed(),
    };
    let record = fmt::layer().json().flatten_event(true).with_span_list(false);
    let record = record.with_writer(|| audit::Record);
    let record = record.with_filter(filter_fn(|about| about.target() == AUDIT));
    let registry = tracing_subscriber::registry().with(lines.with_filter(filter)).with(record);
    registry.try_init().map_err(|_| LogError::Twice)?;
    if log.level.trim().is_empty() {
        warn!("the log level is empty, so {DEFAULT_LEVEL:?} applies");
    }
    verbosity::enable(control, &log.level).map_err(LogError::Level)
}

fn write_line(line: &[u8]) -> io::Result<()> {
    match FILE.get() {
        Some(file) => file.newest().write_all(line),
        None => io::stderr().write_all(line),
    }
}

/// From now on, SIGHUP opens the log file again, as programs that rotate logs ask for. Requires a Tokio
/// runtime.
///
/// # Errors
/// The system does not allow to handle the signal.
pub fn reopen_on_hangup() -> io::Result<()> {
    let Some(mut hangups) = hangups()? else { return Ok(()) };
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            match FILE.get().map(LogFile::reopen) {
                Some(Ok(())) => info!("SIGHUP: opened the log file again"),
                Some(Err(error)) => {
                    warn!(
                        "SIGHUP: cannot open the log file again, so the old one stays in use: {error}"
                    );
                }
                None => {
                    info!("SIGHUP: the log goes to stderr, so there is no log file to open again")
                }
            }
        }
    });
    Ok(())
}

/// The signals that ask to read files again. `None`: a terminal that closes ends what was started in it.
/// Requires a Tokio runtime.
///
/// # Errors
/// The system does not allow to handle the signal.
pub fn hangups() -> io::Result<Option<Signal>> {
    if FILE.get().is_none() && io::stderr().is_terminal() {
        return Ok(None);
    }
    signal(SignalKind::hangup()).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_that_would_silence_everything_is_refused() {
        for level in ["", " ", "info", "warn,headroom_agent=trace"] {
            assert_eq!(check_level(level), Ok(()), "{level:?}");
        }
        let hides_warnings = |level| {
            filter(level).is_ok_and(|filter| {
                filter.max_level_hint().is_some_and(|most| most < LevelFilter::WARN)
            })
        };
        assert!(!hides_warnings(""), "nobody asked for silence");
        for level in ["inf", "headroom_agent", "info,debgu"] {
            let error = check_level(level).expect_err(level);
            assert!(error.contains("use error, warn, info"), "{error}");
        }
    }
}
