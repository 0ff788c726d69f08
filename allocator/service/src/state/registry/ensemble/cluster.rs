//! Which cluster this allocator has served: `<state_dir>/cluster`.
//!
//! A registry that is suddenly empty, or another cluster's, means a wrong path or a lost ensemble.
//! An allocator that went on there would have forgotten all roles, quotas and reservations.

use super::{super::export, RegistryError};
use headroom_client::discovery::EnsembleUrl;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The note in the state directory.
#[derive(Debug)]
pub(super) struct Note {
    file: PathBuf,
    /// None: it has served no cluster yet.
    cluster: Option<String>,
}

impl Note {
    /// For a copy of a registry, which serves no cluster.
    pub(super) const fn none() -> Self {
        Self { file: PathBuf::new(), cluster: None }
    }

    pub(super) fn read(state_dir: &Path) -> Result<Self, RegistryError> {
        let file = state_dir.join("cluster");
        let cluster = match fs::read_to_string(&file) {
            Ok(text) => Some(text.trim().to_owned()).filter(|text| !text.is_empty()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(RegistryError::Io { path: file, source }),
        };
        Ok(Self { file, cluster })
    }

    /// Checks the cluster that the registry belongs to. None: the registry is new.
    pub(super) fn check(
        &self,
        registry: &EnsembleUrl,
        found: Option<&str>,
    ) -> Result<(), RegistryError> {
        let Some(known) = self.cluster.as_deref().filter(|known| Some(*known) != found) else {
            return Ok(());
        };
        Err(RegistryError::OtherCluster {
            registry: registry.clone(),
            found: found.map_or("is new".to_owned(), |found| format!("is of cluster {found}")),
            known: known.to_owned(),
            file: self.file.clone(),
        })
    }

    /// Notes the cluster that this allocator serves, or may serve next. A crash leaves the old note or
    /// the new one.
    pub(super) fn write(&mut self, cluster: &str) -> Result<(), RegistryError> {
        if self.cluster.as_deref() == Some(cluster) || self.file.as_os_str().is_empty() {
            return Ok(());
        }
        let directory = self.file.parent().unwrap_or(Path::new("."));
        let written = fs::create_dir_all(directory);
        let line = format!("{cluster}\n");
        let written = written.and_then(|()| export::write(&self.file, line.as_bytes()));
        written.map_err(|source| RegistryError::Io { path: self.file.clone(), source })?;
        self.cluster = Some(cluster.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allocator_does_not_forget_its_cluster() {
        let dir = tempfile::tempdir().expect("a directory");
        let registry: EnsembleUrl = "zk://a/headroom".parse().expect("a URL");
        let mut note = Note::read(&dir.path().join("new")).expect("none yet");
        note.check(&registry, None).expect("a new cluster");
        note.check(&registry, Some("one")).expect("a further allocator of a cluster");
        note.write("one").expect("written");

        let note = Note::read(&dir.path().join("new")).expect("there is one");
        note.check(&registry, Some("one")).expect("the same");
        for found in [None, Some("two")] {
            let error = note.check(&registry, found).expect_err("another").to_string();
            assert!(error.contains("one") && error.contains("new/cluster"), "{error}");
        }
    }
}
