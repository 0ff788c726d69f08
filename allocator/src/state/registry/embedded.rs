//! The registry of a single allocator: `<state_dir>/registry.redb`.

mod file;

use super::{
    Content, REGISTRY_FILE, RegistryError, Store, Values,
    lock::{Lock, Noted, directory_error},
};
use file::Meta;
use headroom_allocator_core::{
    epoch::Epoch,
    record::{FORMAT, Newer, Record},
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
    found_format: u64,
    /// All that is durable.
    values: Values,
    newer: Newer,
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
            found_format: FORMAT,
            values: Values::new(),
            newer: Newer::default(),
            is_uncertain: false,
            lock,
        };
        let database = store.open_file()?;
        let found = file::read(&database).map_err(|error| store.failed(error))?;
        let needs = found.meta.version.needs;
        if needs > FORMAT {
            return Err(RegistryError::Newer { path: store.file, found: needs });
        }
        store.database = Some(database);
        (store.meta, store.values) = (found.meta, found.values);
        store.found_format = found.format;
        Ok(store)
    }

    /// The format that the registry had when it was opened.
    pub(crate) const fn found_format(&self) -> u64 {
        self.found_format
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

    fn write(&mut self, epoch: Option<Epoch>, records: &[Record]) -> Result<(), RegistryError> {
        let version = self.meta.version.with(records);
        let meta = Meta { epoch, version, commits: self.meta.commits + 1 };
        let newer = &mut self.newer;
        let changes = records.iter().map(|record| (record.key(), newer.value(record)));
        let changes: Vec<_> = changes.collect();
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
    fn load(&mut self) -> Result<Content, RegistryError> {
        let content = Content::read(self.meta.version, self.values.clone());
        let unreadable = |source| RegistryError::Unreadable { path: self.file.clone(), source };
        let content = content.map_err(unreadable)?;
        self.newer = content.newer.clone();
        let heard = match self.lock.noted {
            Noted::Commits(_, epoch) => epoch,
            Noted::Nothing | Noted::Unknown => 0,
        };
        let (epoch, is_complete) = (self.meta.epoch, self.is_complete());
        Ok(Content { epoch, heard, is_complete, ..content })
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError> {
        self.write(Some(epoch), &[])?;
        // From here on the registry says itself since when it is complete.
        self.lock.noted = Noted::Commits(self.meta.commits, epoch.number);
        Ok(())
    }

    fn commit(&mut self, records: &[Record]) -> Result<(), RegistryError> {
        self.write(self.meta.epoch, records)
    }

    fn replace(&mut self, epoch: Epoch, content: &Content) -> Result<(), RegistryError> {
        self.values = content.values.clone();
        self.meta.version = content.version;
        // The file then gets everything in one transaction.
        self.is_uncertain = true;
        self.write(Some(epoch), &[])
    }
}
