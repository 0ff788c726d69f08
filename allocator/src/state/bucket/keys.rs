//! The keys for the S3 server. Temporary ones are replaced in their file while the allocator runs.

use crate::config::ConfigError;
use rusty_s3::Credentials;
use std::{
    env, fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Keys {
    /// `None`: they are in the environment.
    file: Option<PathBuf>,
    loaded: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    credentials: Credentials,
    at: Instant,
}

impl Keys {
    pub(super) fn load(file: Option<PathBuf>) -> Result<Self, ConfigError> {
        let loaded = Loaded { credentials: read(file.as_deref())?, at: Instant::now() };
        Ok(Self { file, loaded: Mutex::new(loaded) })
    }

    pub(super) fn current(&self) -> Credentials {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.at.elapsed() >= RELOAD_INTERVAL {
            loaded.at = Instant::now();
            // The file may be half written, and the last keys still good.
            if let Ok(credentials) = read(self.file.as_deref()) {
                loaded.credentials = credentials;
            }
        }
        loaded.credentials.clone()
    }
}

/// The value of a variable, in a file as systemd, a shell or the AWS tools have it.
fn value_in(text: &str, name: &str) -> Option<String> {
    let mut pairs =
        text.trim_start_matches('\u{feff}').lines().filter_map(|line| line.split_once('='));
    let (_, value) = pairs
        .find(|(key, _)| key.trim().trim_start_matches("export ").eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches(['"', '\'']).to_owned())
}

fn read(file: Option<&Path>) -> Result<Credentials, ConfigError> {
    let read = |path: &Path| {
        fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })
    };
    let file = file.map(read).transpose()?;
    let value =
        |name| file.as_ref().map_or_else(|| env::var(name).ok(), |text| value_in(text, name));
    let needed = |name| {
        value(name).ok_or_else(|| ConfigError::Value {
            key: "store_credentials".to_owned(),
            problem: format!("{name} is missing; name a file that has it, or set that variable"),
        })
    };
    let key = needed("AWS_ACCESS_KEY_ID")?;
    let secret = needed("AWS_SECRET_ACCESS_KEY")?;
    Ok(match value("AWS_SESSION_TOKEN") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_from_the_files_that_people_have() {
        for text in [
            "AWS_ACCESS_KEY_ID=k\n",
            "\u{feff}export AWS_ACCESS_KEY_ID=\"k\"\r\n",
            "[default]\n# aws_access_key_id = old\naws_access_key_id = k",
        ] {
            assert_eq!(value_in(text, "AWS_ACCESS_KEY_ID").as_deref(), Some("k"), "{text:?}");
        }
    }
}
