//! A closed cluster is only led by allocators that prove its key: members would refuse all others.

use super::RegistryError;
use headroom_allocator_core::{access::Closing, record::Record};
use headroom_server::ownership::keep_owner;
use headroom_tls::{Fingerprint, Key, KeyError, replace_private};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The file with the cluster's private key, in the state directory.
pub const CLUSTER_KEY: &str = "cluster.key";
/// The file with the address of the members' port, likewise. Any other text lets the allocator choose one.
pub const MEMBERS_PORT: &str = "members-port";
/// The file by which an operator says that the former key is lost, in the state directory. It has the
/// fingerprint of the key that counts from then on (`headroom secure --new-key`).
const NEW_KEY: &str = "new-key";

/// The key that this allocator proves.
#[derive(Clone, Debug)]
pub struct OwnKey {
    fingerprint: String,
    /// Whether it takes the place of a lost one.
    replaces: bool,
}

impl OwnKey {
    pub(crate) fn new(key: Fingerprint, state_dir: &Path) -> Self {
        let fingerprint = key.to_string();
        let noted = fs::read_to_string(state_dir.join(NEW_KEY));
        let replaces = noted.is_ok_and(|noted| noted.trim() == fingerprint);
        Self { fingerprint, replaces }
    }

    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Whether it may lead a cluster that demands this key. None: any key will do.
    pub fn suffices(&self, demanded: Option<&str>) -> bool {
        self.replaces || demanded.is_none_or(|demanded| demanded == self.fingerprint)
    }

    /// As [`Self::suffices`], by the records of a registry. It is asked before an epoch begins.
    pub(super) fn check(&self, records: &[Record]) -> Result<(), RegistryError> {
        let demanded = records.iter().find_map(demanded).flatten();
        if self.suffices(demanded) { Ok(()) } else { Err(RegistryError::OtherKey) }
    }

    /// Forgets that it takes the place of another one, once the registry has it.
    pub fn is_entered(state_dir: &Path) {
        // Without the file there is nothing to forget. If it stays, it names the key that counts anyway.
        let _ = fs::remove_file(state_dir.join(NEW_KEY));
    }
}

/// The cluster's key, for work on a registry while no allocator runs.
#[derive(Debug)]
pub struct KeyFile {
    pub(super) key: Key,
    dir: PathBuf,
}

impl KeyFile {
    /// `None`: there is no such file.
    ///
    /// # Errors
    /// It cannot be read, or has no key.
    pub fn load(path: &Path) -> Result<Option<Self>, KeyError> {
        let dir = path.parent().unwrap_or(path).to_owned();
        Ok(Key::load(path)?.map(|key| Self { key, dir }))
    }

    /// That of an allocator, if this user can read it.
    #[must_use]
    pub fn of_allocator(state_dir: &Path) -> Option<Self> {
        Self::load(&state_dir.join(CLUSTER_KEY)).ok()?
    }

    pub(super) fn own(&self) -> OwnKey {
        OwnKey::new(self.key.fingerprint(), &self.dir)
    }
}

/// Lets the allocator with this state directory lead with its own key, though the cluster demands another one.
/// That one is lost. Returns the new one's fingerprint.
///
/// # Errors
/// The directory can't be read or written.
pub fn replace_lost_key(state_dir: &Path) -> Result<Fingerprint, KeyError> {
    let file = state_dir.join(NEW_KEY);
    let failed = |source| KeyError::File { path: file.clone(), source };
    fs::create_dir_all(state_dir).map_err(failed)?;
    let replace = || {
        let fingerprint = Key::load_or_make(&state_dir.join(CLUSTER_KEY))?.fingerprint();
        replace_private(&file, fingerprint.to_string().as_bytes()).map_err(failed)?;
        Ok(fingerprint)
    };
    keep_owner(state_dir, replace).map_err(failed)?
}

/// Gives the allocator with this state directory the cluster's key. The directory need not exist.
///
/// # Errors
/// The directory can't be made or written.
pub fn restore_key(state_dir: &Path, key: &Key) -> Result<(), KeyError> {
    let file = state_dir.join(CLUSTER_KEY);
    let failed = |source| KeyError::File { path: file.clone(), source };
    fs::create_dir_all(state_dir).map_err(failed)?;
    keep_owner(state_dir, || key.save(&file)).map_err(failed)?
}

/// The key that a record demands. The outer `None`: it is about something else.
pub(super) fn demanded(record: &Record) -> Option<Option<&str>> {
    match record {
        Record::Closing(Closing::Closed, cluster) => Some(Some(cluster)),
        Record::Closing(..) => Some(None),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clusters_key_leads_until_an_operator_gives_it_up() {
        let dir = tempfile::tempdir().expect("a directory");
        let own = Key::load_or_make(&dir.path().join(CLUSTER_KEY)).expect("a key").fingerprint();
        let records = |closing| [Record::Closing(closing, own.to_string())];
        let leads = |key, records: &[Record]| OwnKey::new(key, dir.path()).check(records).is_ok();
        let other = Fingerprint::of(b"another key");
        assert!(leads(own, &records(Closing::Closed)) && !leads(other, &records(Closing::Closed)));
        assert!(leads(other, &records(Closing::Open)) && leads(other, &[]));

        let lost = [Record::Closing(Closing::Closed, other.to_string())];
        assert!(!leads(own, &lost));
        assert_eq!(replace_lost_key(dir.path()).expect("replaced"), own);
        assert!(leads(own, &lost) && !leads(Fingerprint::of(b"a third key"), &lost));
        OwnKey::is_entered(dir.path());
        assert!(!leads(own, &lost));
    }
}
