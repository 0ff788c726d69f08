//! The registry of a single allocator: `<state_dir>/registry.redb`.

mod file;

use super::{
    Changes, Content, REGISTRY_FILE, RegistryError, Snapshot, Store, Values,
    lock::{Lock, Noted, directory_error},
};
use file::Meta;
use headroom_allocator_core::{
    epoch::Epoch,
    record::{FORMAT, Record},
};
use redb::Database;
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use tracing::{info, warn};

/// One state directory, locked.
#[derive(Debug)]
pub struct Embedded {
    directory: PathBuf,
    file: PathBuf,
    /// None after a failure: redb then has to open the file again.
    database: Option<Database>,
    meta: Meta,
    /// All that is durable.
    values: Values,
    /// A commit failed, and whether the file has it is not certain. The next one writes everything.
    is_uncertain: bool,
    lock: Lock,
}

impl Embedded {
    /// Opens or makes the registry in `directory`, alone.
    ///
    /// # Errors
    /// It is in use, empty, damaged or newer, or its disk is full.
    pub fn open(directory: &Path) -> Result<Self, RegistryError> {
        fs::create_dir_all(directory).map_err(|source| directory_error(directory, source))?;
        let lock = Lock::take(directory)?;
        let mut store = Self {
            directory: directory.to_owned(),
            file: directory.join(REGISTRY_FILE),
            database: None,
            meta: Meta::default(),
            values: Values::new(),
            is_uncertain: false,
            lock,
        };
        let database = store.open_file()?;
        let found = file::read(&database).map_err(|error| store.failed(error))?;
        if found.meta.format > FORMAT {
            return Err(RegistryError::Newer { path: store.file, found: found.meta.format });
        }
        store.database = Some(database);
        (store.meta, store.values) = (found.meta, found.values);
        Ok(store)
    }

    fn open_file(&self) -> Result<Database, RegistryError> {
        let opened = match fs::metadata(&self.file) {
            Ok(found) if found.len() == 0 => {
                return Err(RegistryError::Empty { path: self.file.clone() });
            }
            Ok(_) => file::open(&self.file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => file::create(&self.file),
            Err(error) => Err(error.into()),
        };
        opened.map_err(|error| self.failed(error))
    }

    /// Tells of commits that the last allocator noted and the file lacks.
    fn is_complete(&self) -> bool {
        let path = self.file.display();
        let missing = match self.lock.noted {
            Noted::Nothing if self.meta.epoch.is_some() => {
                info!(%path, "the registry was copied from another place");
                return false;
            }
            Noted::Nothing | Noted::Unknown => 0,
            Noted::Commits(commits, _) => commits.saturating_sub(self.meta.commits),
        };
        if missing > 0 {
            warn!(
                %path,
                "the registry lacks its newest {missing} commits: it is a restored copy, or was damaged; \
                 agents and frameworks that it does not know are registered again"
            );
        }
        missing == 0
    }

    fn write(&mut self, meta: Meta, changes: Changes) -> Result<(), RegistryError> {
        let meta = Meta { commits: self.meta.commits + 1, ..meta };
        let database = match self.database.take() {
            Some(database) => database,
            None => self.open_file()?,
        };
        let written = match self.is_uncertain {
            true => file::rewrite(&database, meta, &self.values, &changes),
            false => file::write(&database, meta, None, &changes),
        };
        self.is_uncertain = written.is_err();
        written.map_err(|error| self.failed(error))?;
        self.database = Some(database);
        self.meta = meta;
        let epoch = meta.epoch.map_or(0, |epoch| epoch.number);
        self.lock.note(meta.commits, epoch);
        for (key, value) in changes {
            match value {
                Some(value) => _ = self.values.insert(key, value),
                None => _ = self.values.remove(&key),
            }
        }
        Ok(())
    }

    fn failed(&self, error: redb::Error) -> RegistryError {
        let path = self.file.clone();
        match error {
            redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch => {
                RegistryError::InUse { path: self.directory.clone(), holder: String::new() }
            }
            redb::Error::Io(source) => match source.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                    RegistryError::Full { path: self.directory.clone() }
                }
                // redb: a file without its magic number.
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    RegistryError::Damaged { path, what: source.to_string() }
                }
                _ => RegistryError::Io { path, source },
            },
            redb::Error::PreviousIo => {
                RegistryError::Io { path, source: io::Error::other(error.to_string()) }
            }
            other => RegistryError::Damaged { path, what: other.to_string() },
        }
    }
}

impl Store for Embedded {
    /// From memory. After a failed commit the next one makes the file the same.
    fn read(&mut self) -> Result<Snapshot, RegistryError> {
        let heard = match self.lock.noted {
            Noted::Commits(_, epoch) => epoch,
            Noted::Nothing | Noted::Unknown => 0,
        };
        let content = Content {
            values: self.values.clone(),
            epoch: self.meta.epoch,
            heard,
            is_complete: self.is_complete(),
            ..Content::default()
        };
        Ok(Snapshot { path: self.file.clone(), format: self.meta.format, content })
    }

    fn migrate(&mut self, changes: Changes) -> Result<(), RegistryError> {
        self.write(Meta { format: FORMAT, ..self.meta }, changes)
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError> {
        self.write(Meta { epoch: Some(epoch), ..self.meta }, Changes::new())?;
        // From here on the registry says itself since when it is complete.
        self.lock.noted = Noted::Commits(self.meta.commits, epoch.number);
        Ok(())
    }

    fn commit(&mut self, records: &[Record]) -> Result<(), RegistryError> {
        self.write(self.meta, records.iter().map(|record| (record.key(), record.value())).collect())
    }

    fn replace(&mut self, epoch: Epoch, content: &Content) -> Result<(), RegistryError> {
        self.values = content.values.clone();
        // The file then gets everything in one transaction.
        self.is_uncertain = true;
        self.write(Meta { epoch: Some(epoch), format: FORMAT, ..self.meta }, Changes::new())
    }
}
