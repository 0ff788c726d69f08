//! The agent as a program: `headroom agent`.

use crate::{
    config::Flags,
    daemon::{boxed, init, reload},
};
use anyhow::Context as _;
use headroom_server::log::{self, Log, LogFormat};
use std::{path::PathBuf, process::ExitCode};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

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

/// Runs until SIGTERM or SIGINT. At SIGHUP it restarts if its settings have changed. There must be no other thread yet.
///
/// # Errors
/// The settings are invalid, or the agent can't start or go on.
pub fn run(flags: &Arguments) -> anyhow::Result<ExitCode> {
    if let Some(code) = init::run_as_child()? {
        return Ok(code);
    }
    let mut has_started = false;
    let served = serve(flags, &mut has_started);
    if let Err(error) = &served
        && !has_started
    {
        reload::fall_back(error);
    }
    served.map(|()| ExitCode::SUCCESS)
}

fn serve(flags: &Arguments, has_started: &mut bool) -> anyhow::Result<()> {
    let settings = reload::Settings::load(&flags.settings)?;
    let config = settings.config.clone();
    log::init(&flags.log(&config.log))?;
    reload::log_fallback();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (started, mut is_started) = oneshot::channel();
    let (restart, mut must_restart) = oneshot::channel();
    let served = runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        log::reopen_on_hangup()?;
        let changed = settings.until_changed(log::hangups()?, flags.settings.clone());
        let stop = async move {
            // The daemon awaits this once all its parts run.
            let _ = started.send(());
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
                fallback = changed => restart.send(fallback).unwrap_or_default(),
            }
        };
        boxed::run(config, Box::pin(stop)).await.map_err(anyhow::Error::from)
    });
    *has_started = is_started.try_recv().is_ok();
    served?;
    match must_restart.try_recv() {
        Ok(fallback) => {
            Err(reload::restart(&fallback)).context("cannot restart with the new settings")
        }
        Err(_) => Ok(()),
    }
}
