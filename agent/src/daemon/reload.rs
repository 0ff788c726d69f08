//! Applies changed settings at SIGHUP, by executing the agent again under its process ID.
//!
//! Some settings prove wrong only at the start, such as an address of another machine. So the agent leaves a copy of
//! those in use, and its successor executes itself once more with that copy if it cannot start.

use crate::config::{Config, ConfigError, Flags};
use headroom_tls::replace_private;
use std::{
    env, fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};
use tokio::signal::unix::Signal;
use tracing::{info, warn};

const FALLBACK_FILE: &str = "settings-before-reload.toml";
/// Has the path of that file, after a reload.
const FALLBACK_VARIABLE: &str = "_HEADROOM_RELOAD_FALLBACK";
/// Has the reason why the agent uses that file.
const FAILURE_VARIABLE: &str = "_HEADROOM_RELOAD_FAILURE";

/// The settings in use.
pub(super) struct Settings {
    pub(super) config: Config,
    /// Of their file.
    text: String,
}

impl Settings {
    pub(super) fn load(flags: &Flags) -> Result<Self, ConfigError> {
        let fallback = env::var_os(FAILURE_VARIABLE).and(env::var_os(FALLBACK_VARIABLE));
        let file = fallback.map(PathBuf::from).or_else(|| flags.config.clone());
        let config = Config::load(&Flags { config: file, ..flags.clone() })?;
        let text = config.file.as_ref().and_then(|file| fs::read_to_string(file).ok());
        Ok(Self { config, text: text.unwrap_or_default() })
    }

    /// Returns when a SIGHUP finds valid settings that differ from these, with the path of a copy of these.
    pub(super) async fn until_changed(self, mut hangups: Option<Signal>, flags: Flags) -> PathBuf {
        let fallback = self.config.layout().meta().join(FALLBACK_FILE);
        let describe = |config: &Config| format!("{:?}", Config { file: None, ..config.clone() });
        while let Some(hangups) = &mut hangups
            && hangups.recv().await.is_some()
        {
            match Config::load(&flags) {
                Ok(config) if describe(&config) == describe(&self.config) => {
                    info!("SIGHUP: the settings are unchanged");
                }
                Ok(config) if config.state_dir != self.config.state_dir => {
                    warn!("SIGHUP: the old settings stay in use: a new state_dir needs a restart");
                }
                Ok(_) => {
                    if let Err(error) = replace_private(&fallback, self.text.as_bytes()) {
                        warn!("cannot keep a copy of the old settings: {error}");
                        let _ = fs::remove_file(&fallback);
                    }
                    info!("SIGHUP: the settings have changed, so the agent restarts");
                    return fallback;
                }
                Err(error) => warn!("SIGHUP: the old settings stay in use: {error}"),
            }
        }
        std::future::pending().await
    }
}

/// Returns only if it fails.
pub(super) fn restart(fallback: &Path) -> io::Error {
    own_command().env(FALLBACK_VARIABLE, fallback).env_remove(FAILURE_VARIABLE).exec()
}

/// For an agent that cannot start. Returns unless it has come from a reload.
pub(super) fn fall_back(error: &anyhow::Error) {
    let has_fallback = env::var_os(FALLBACK_VARIABLE).is_some_and(|it| Path::new(&it).exists());
    if has_fallback && env::var_os(FAILURE_VARIABLE).is_none() {
        let _ = own_command().env(FAILURE_VARIABLE, error.to_string()).exec();
    }
}

pub(super) fn log_fallback() {
    if let Ok(error) = env::var(FAILURE_VARIABLE) {
        warn!("SIGHUP: the old settings stay in use: {error}");
    }
}

fn own_command() -> Command {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // The kernel names the process after the file. An upgrade may have deleted that.
    let program = env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    let _ = headroom_server::descriptors::restore();
    command.arg0(name).args(arguments);
    command
}
