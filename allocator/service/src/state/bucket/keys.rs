//! The keys for the S3 server. Temporary ones are replaced in their file while the allocator runs.

use crate::config::ConfigError;
use rusty_s3::Credentials;
use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const PROFILE_VARIABLE: &str = "AWS_PROFILE";
const DEFAULT_PROFILE: &str = "default";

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

/// The variables of one profile, by their names in capitals.
type Variables = BTreeMap<String, String>;

/// Reads a file as systemd, a shell or the AWS tools have it. Lines before any heading are the default profile.
fn profiles(text: &str) -> BTreeMap<&str, Variables> {
    let mut profiles = BTreeMap::<_, Variables>::new();
    let mut profile = DEFAULT_PROFILE;
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    for line in lines.filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((heading, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = heading.trim_start_matches("profile ").trim();
        } else if let Some((name, value)) = line.split_once('=') {
            let name = name.trim_start_matches("export ").trim().to_ascii_uppercase();
            let value = value.trim().trim_matches(['"', '\'']).to_owned();
            profiles.entry(profile).or_default().insert(name, value);
        }
    }
    profiles
}

/// The variables of a file's only profile, or else of the `wanted` one. Keys of different profiles never fit together.
fn variables_in(text: &str, wanted: &str) -> Result<Variables, ConfigError> {
    let mut profiles = profiles(text);
    if profiles.len() <= 1 {
        return Ok(profiles.into_values().next().unwrap_or_default());
    }
    profiles.remove(wanted).ok_or_else(|| {
        let names = profiles.into_keys().collect::<Vec<_>>().join(", ");
        invalid(format!("it has no profile {wanted}; set {PROFILE_VARIABLE} to one of {names}"))
    })
}

fn invalid(problem: String) -> ConfigError {
    ConfigError::Value { key: "store_credentials".to_owned(), problem }
}

fn read(file: Option<&Path>) -> Result<Credentials, ConfigError> {
    let read = |path: &Path| {
        let text = fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        variables_in(&text, env::var(PROFILE_VARIABLE).as_deref().unwrap_or(DEFAULT_PROFILE))
    };
    let file = file.map(read).transpose()?;
    let value = |name: &str| match &file {
        Some(variables) => variables.get(name).cloned(),
        None => env::var(name).ok(),
    };
    let needed = |name| {
        value(name).ok_or_else(|| {
            invalid(format!("{name} is missing; name a file that has it, or set that variable"))
        })
    };
    let key = needed("AWS_ACCESS_KEY_ID")?;
    let secret = needed("AWS_SECRET_ACCESS_KEY")?;
    Ok(match value("AWS_SESSION_TOKEN").filter(|token| !token.is_empty()) {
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
            "AWS_ACCESS_KEY_ID=old\nAWS_ACCESS_KEY_ID=k\n",
            "\u{feff}export AWS_ACCESS_KEY_ID=\"k\"\r\n",
            "[default]\n# aws_access_key_id = old\naws_access_key_id = k",
            "# a=b\n[only]\naws_access_key_id = k",
        ] {
            let variables = variables_in(text, DEFAULT_PROFILE).unwrap();
            assert_eq!(variables["AWS_ACCESS_KEY_ID"], "k", "{text:?}");
        }
    }

    #[test]
    fn profiles_are_not_mixed() {
        let text = "[profile short]\naws_access_key_id = t\naws_session_token = s\n[default]\naws_access_key_id = k";
        let values = |wanted| variables_in(text, wanted).map(|it| Vec::from_iter(it.into_values()));
        assert_eq!(values("default").unwrap(), ["k"]);
        assert_eq!(values("short").unwrap(), ["t", "s"]);
        let error = values("other").unwrap_err().to_string();
        assert!(error.contains("no profile other; set AWS_PROFILE to one of default, short"));
    }
}
