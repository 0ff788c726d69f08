//! The flags that `headroom join` was given. Every later start of the agent applies them again.
//!
//! They are in a file of their own, because they outlive the membership: opening a cluster ends that.

use super::{Config, ConfigError, Flags};
use headroom_tls::replace_private;
use std::{
    io,
    path::{Path, PathBuf},
};

const FILE: &str = "join.toml";
const HEADING: &str = "# The flags of `headroom join`. They override agent.toml.\n\
                       # To change one, edit or remove its line, then restart the agent.\n";

/// Where the flags are stored.
#[derive(Clone, Debug)]
pub struct JoinSettings(PathBuf);

impl JoinSettings {
    /// Those of the agent whose own files are in `meta`.
    #[must_use]
    pub fn of(meta: &Path) -> Self {
        Self(meta.join(FILE))
    }

    /// The file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The stored flags; none without a file.
    pub(super) fn load(&self) -> Result<Flags, ConfigError> {
        if self.0.exists() { Config::read(&self.0) } else { Ok(Flags::default()) }
    }

    /// The stored flags as `key = value`. A damaged file has none; loading the configuration reports it.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let stored = self.table().unwrap_or_default();
        stored.iter().map(|(key, value)| format!("{key} = {value}")).collect()
    }

    fn table(&self) -> io::Result<toml::Table> {
        toml::Table::try_from(self.load().map_err(io::Error::other)?).map_err(io::Error::other)
    }

    /// Adds flags. Those of an earlier join stay, so that replacing a lost key gives the cluster no more of the
    /// machine.
    ///
    /// # Errors
    /// The file can't be read or written.
    pub fn add(&self, flags: &Flags) -> io::Result<()> {
        let absolute = |path: &Option<PathBuf>| path.as_ref().map(std::path::absolute).transpose();
        let (config, docker_socket) = (absolute(&flags.config)?, absolute(&flags.docker_socket)?);
        let given = toml::Table::try_from(Flags { config, docker_socket, ..flags.clone() });
        let given = given.map_err(io::Error::other)?;
        if given.is_empty() {
            return Ok(());
        }
        let mut stored = self.table()?;
        stored.extend(given);
        replace_private(&self.0, format!("{HEADING}{stored}").as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn flags_of_join_rank_between_the_file_and_later_flags() {
        let dir = tempfile::tempdir().unwrap();
        let (file, meta) = (dir.path().join("own.toml"), dir.path().join("meta"));
        fs::create_dir(&meta).unwrap();
        fs::write(&file, "cpus = 8.0\nmemory_mib = 64.0\n").unwrap();
        let plain = Flags { state_dir: Some(dir.path().to_owned()), ..Flags::default() };
        let settings = JoinSettings::of(&meta);
        settings.add(&plain).unwrap();
        assert!(!settings.path().exists(), "there was nothing to store");

        let first = Flags { lend_only: true, cpus: Some(1.0), config: Some(file), ..plain.clone() };
        settings.add(&first).unwrap();
        settings.add(&Flags { cpus: Some(2.0), ..plain.clone() }).unwrap();
        let config = Config::load(&plain).unwrap();
        assert_eq!(
            (config.lend_only, config.cpus, config.memory_mib),
            (true, Some(2.0), Some(64.0))
        );
        assert_eq!(config.state_dir, dir.path());
        assert_eq!(
            Config::load(&Flags { cpus: Some(3.0), ..plain.clone() }).unwrap().cpus,
            Some(3.0)
        );

        fs::write(settings.path(), "lend_onyl = true\n").unwrap();
        let error = Config::load(&plain).unwrap_err().to_string();
        assert!(error.contains("join.toml") && error.contains("lend_onyl"), "{error}");
    }
}
