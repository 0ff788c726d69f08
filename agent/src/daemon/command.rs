//! The agent as a program, called `headroom agent` or `headroom-agent`.

use crate::{
    config::{Config, Flags},
    daemon::{boxed, init},
};
use headroom_server::log::{self, Log, LogFormat};
use std::{path::PathBuf, process::ExitCode};
use tokio::signal::unix::{SignalKind, signal};

/// The command line.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    settings: Flags,
    /// Format of the log [default: text]
    #[arg(long, env = "HEADROOM_LOG_FORMAT", value_enum, value_name = "FORMAT")]
    log_format: Option<LogFormat>,
    /// Log lines as JSON objects that have message and fields in `fields`
    #[arg(long, env = "HEADROOM_LOG_JSON")]
    log_json: bool,
    /// Minimum log level: error, warn, info, debug or trace; modules can differ [default: info]
    #[arg(long, visible_alias = "log-level", env = "HEADROOM_LOG", value_name = "LEVEL")]
    log: Option<String>,
    /// Append the log to this file [default: write to stderr]
    #[arg(long, env = "HEADROOM_LOG_FILE", value_name = "FILE")]
    log_file: Option<PathBuf>,
}

impl Arguments {
    /// The settings of the file, with the flags.
    fn log(&self, file: &Log) -> Log {
        let nested = Some(LogFormat::NestedJson).filter(|_| self.log_json);
        Log {
            format: self.log_format.or(nested).unwrap_or(file.format),
            level: self.log.as_ref().unwrap_or(&file.level).clone(),
            file: self.log_file.as_ref().or(file.file.as_ref()).cloned(),
        }
    }
}

/// Runs until SIGTERM or SIGINT. There must be no other thread yet.
///
/// # Errors
/// The settings are invalid, or the agent can't start or go on.
pub fn run(flags: &Arguments) -> anyhow::Result<ExitCode> {
    if let Some(code) = init::run_as_child()? {
        return Ok(code);
    }
    let config = Config::load(&flags.settings)?;
    log::init(&flags.log(&config.log))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        log::reopen_on_hangup()?;
        let stop = async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        boxed::run(config, Box::pin(stop)).await.map_err(anyhow::Error::from)
    })?;
    Ok(ExitCode::SUCCESS)
}
