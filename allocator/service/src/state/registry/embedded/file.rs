//! The file itself: two tables, `meta` with numbers and `records` with values by key.

use super::Values;
use crate::state::registry::lock::PRIVATE;
use headroom_allocator_core::{epoch::Epoch, record::FORMAT};
use headroom_server::ownership::open_flags;
use redb::{
    Builder, Database, ReadableDatabase, ReadableTable, TableDefinition, TableError,
    backends::FileBackend,
};
use std::{
    fs::{self, File, Permissions},
    io,
    os::fd::AsRawFd as _,
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

/// Memory for redb's pages; the whole registry of 10,000 agents fits.
const CACHE_BYTES: usize = 16 << 20;

const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("records");
const SPARE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("spare");
/// Room that the file must have after a failure, or the next commit may fail too.
const SPARE_BYTES: usize = 1 << 20;

/// What the file says of itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    /// The newest epoch, if one has begun.
    pub(super) epoch: Option<Epoch>,
    /// Commits that it has seen.
    pub(super) commits: u64,
    pub(super) format: u64,
}

impl Default for Meta {
    fn default() -> Self {
        Self { epoch: None, commits: 0, format: FORMAT }
    }
}

#[derive(Default)]
pub(super) struct Found {
    pub(super) meta: Meta,
    pub(super) values: Values,
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    builder
}

/// As the lock's file, this one is closed to others, who could lock it.
pub(super) fn open(path: &Path) -> Result<Database, redb::Error> {
    let flags = path.parent().map_or(0, open_flags);
    let file = File::options().read(true).write(true).custom_flags(flags).open(path)?;
    // A copy may be open to others. Only the file's owner can change that.
    let _ = file.set_permissions(Permissions::from_mode(PRIVATE));
    // redb opens an existing file only by name.
    let checked = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(builder().open(if flags == 0 { path } else { Path::new(&checked) })?)
}

/// Makes it under another name and renames it when it has content: a file of this name that is
/// empty was truncated.
pub(super) fn create(path: &Path) -> Result<Database, redb::Error> {
    let new = path.with_extension("new");
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    let file = File::options().read(true).write(true).create_new(true).mode(PRIVATE).open(&new)?;
    let database = builder().create_with_backend(FileBackend::new(file)?)?;
    write(&database, Meta::default(), Some(&Values::new()), &[])?;
    fs::rename(&new, path)?;
    if let Some(directory) = path.parent() {
        File::open(directory)?.sync_all()?;
    }
    Ok(database)
}

/// Reads everything, or only the format if this allocator does not know it.
pub(super) fn read(database: &Database) -> Result<Found, redb::Error> {
    let transaction = database.begin_read()?;
    let table = match transaction.open_table(META) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(Found::default()),
        Err(error) => return Err(error.into()),
    };
    let number = |key: &str| Ok::<_, redb::Error>(table.get(key)?.map(|value| value.value()));
    let format = number("format")?.unwrap_or(FORMAT);
    let mut values = Values::new();
    if format > FORMAT {
        return Ok(Found { meta: Meta { format, ..Meta::default() }, values });
    }
    let small = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
    let complete_since = number("complete_since")?.map_or(1, small);
    let epoch = number("epoch")?.map(|number| Epoch { number: small(number), complete_since });
    let meta = Meta { epoch, commits: number("commits")?.unwrap_or(0), format };
    for entry in transaction.open_table(RECORDS)?.iter()? {
        let (key, value) = entry?;
        values.insert(key.value().to_owned(), value.value().to_vec());
    }
    Ok(Found { meta, values })
}

/// After a failed write: the file gets all of `values` and `changes`, and room for what comes next.
pub(super) fn rewrite(
    database: &Database,
    meta: Meta,
    values: &Values,
    changes: &[(String, Option<Vec<u8>>)],
) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(SPARE)?.insert("spare", vec![0; SPARE_BYTES].as_slice())?;
    transaction.commit()?;
    let transaction = database.begin_write()?;
    transaction.delete_table(SPARE)?;
    transaction.commit()?;
    write(database, meta, Some(values), changes)
}

/// Writes `changes` in one transaction; a key without a value is removed. `everything` replaces all
/// that the file had before.
pub(super) fn write(
    database: &Database,
    meta: Meta,
    everything: Option<&Values>,
    changes: &[(String, Option<Vec<u8>>)],
) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    if everything.is_some() {
        transaction.delete_table(RECORDS)?;
    }
    {
        let mut table = transaction.open_table(META)?;
        table.retain(|_, _| false)?;
        table.insert("format", meta.format)?;
        table.insert("commits", meta.commits)?;
        if let Some(epoch) = meta.epoch {
            table.insert("epoch", u64::from(epoch.number))?;
            table.insert("complete_since", u64::from(epoch.complete_since))?;
        }
        let mut table = transaction.open_table(RECORDS)?;
        for (key, value) in everything.into_iter().flatten() {
            table.insert(key.as_str(), value.as_slice())?;
        }
        for (key, value) in changes {
            match value {
                Some(value) => table.insert(key.as_str(), value.as_slice())?,
                None => table.remove(key.as_str())?,
            };
        }
    }
    transaction.commit()?;
    Ok(())
}
