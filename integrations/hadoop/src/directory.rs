//! The directory of one YARN: Hadoop's jars, the configuration, and what the ResourceManager and
//! jobs store.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use crate::error::YarnError;
use crate::running::Running;
use crate::versions::HADOOP;

/// The folder that NodeManagers on other machines get. `joined/start.sh` has its name too.
pub(crate) const NODE_CONFIGURATION: &str = "headroom-node-conf";

/// All daemons and jobs of one YARN use it.
#[derive(Debug, Clone)]
pub struct Directory {
    root: PathBuf,
}

impl Directory {
    #[must_use]
    pub fn new(root: PathBuf) -> Self {
        Directory { root }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn node_configuration(&self) -> PathBuf {
        self.root.join(NODE_CONFIGURATION)
    }

    /// The fetched jars.
    pub(crate) fn hadoop(&self) -> PathBuf {
        self.root.join(format!("hadoop-{HADOOP}"))
    }

    /// For `HADOOP_CONF_DIR`.
    #[must_use]
    pub fn configuration(&self) -> PathBuf {
        self.root.join("conf")
    }

    /// What the ResourceManager and jobs store.
    pub(crate) fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    fn running_file(&self) -> PathBuf {
        self.root.join("running.json")
    }

    /// Creates the directory, and keeps other processes from managing its YARN.
    pub(crate) fn lock(&self) -> Result<File, YarnError> {
        fs::create_dir_all(&self.root).map_err(YarnError::io("cannot create", &self.root))?;
        let path = self.root.join("lock");
        let file = File::create(&path).map_err(YarnError::io("cannot create", &path))?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => {
                Err(YarnError::Locked { directory: self.root.clone() })
            }
            Err(TryLockError::Error(source)) => Err(YarnError::io("cannot lock", &path)(source)),
        }
    }

    /// The YARN that runs from here.
    ///
    /// # Errors
    /// There is none, or its file is unreadable.
    pub fn running(&self) -> Result<Running, YarnError> {
        let path = self.running_file();
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(YarnError::NotRunning { directory: self.root.clone() });
            }
            text => text.map_err(YarnError::io("cannot read", &path))?,
        };
        serde_json::from_slice(&text).map_err(|e| YarnError::io("cannot read", &path)(e.into()))
    }

    pub(crate) fn save(&self, running: &Running) -> Result<(), YarnError> {
        let (path, new) = (self.running_file(), self.root.join("running.new"));
        let text = serde_json::to_vec_pretty(running).unwrap_or_default();
        fs::write(&new, text).map_err(YarnError::io("cannot write", &new))?;
        fs::rename(&new, &path).map_err(YarnError::io("cannot write", &path))
    }

    /// Removes what this YARN has written, except the fetched jars.
    pub(crate) fn clear(&self, running: &Running) -> Result<(), YarnError> {
        let gone = |path: &Path, removed: io::Result<()>| match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(YarnError::io("cannot remove", path)(error))
            }
            _ => Ok(()),
        };
        // A `conf` or `data` that is here may be the team's own.
        let folders = match running.team {
            Some(_) => vec![self.node_configuration()],
            None => vec![self.data(), self.configuration()],
        };
        for folder in folders {
            gone(&folder, fs::remove_dir_all(&folder))?;
        }
        gone(&self.running_file(), fs::remove_file(self.running_file()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_process_manages_a_directory() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = Directory::new(root.path().join("new"));
        let lock = directory.lock().expect("free");
        assert!(matches!(directory.lock(), Err(YarnError::Locked { .. })));
        drop(lock);
        assert!(directory.lock().is_ok());
    }

    #[test]
    fn what_runs_is_found_until_it_is_cleared() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = Directory::new(root.path().into());
        assert!(matches!(directory.running(), Err(YarnError::NotRunning { .. })));
        let running =
            Running { framework_id: "f".into(), java: "/java".into(), ..Running::default() };
        directory.save(&running).expect("saved");
        assert_eq!(directory.running().expect("running"), running);
        directory.clear(&running).expect("cleared");
        assert!(directory.running().is_err());
    }
}
