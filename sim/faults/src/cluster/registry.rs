//! The allocator's registry: redb, as in the product, on the simulated disk.

use super::{disk::Disk, planted::Planted};
use headroom_allocator_core::{epoch::Epoch, record::Record};
use headroom_sim::seed::Seed;
use redb::{Builder, Database, ReadableTable, TableDefinition};
use std::collections::BTreeMap;

/// The newest epoch, and since when the registry is complete.
const EPOCH: TableDefinition<'_, (), (u32, u32)> = TableDefinition::new("epoch");
const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("records");
/// A whole registry of the simulation is smaller.
const CACHE_BYTES: usize = 4 << 20;
/// A commit writes fewer times than this.
const WRITES: u64 = 16;

/// The registry of one allocator.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    disk: Disk,
    /// None after a failure and before a start. The next use opens it.
    database: Option<Database>,
    /// All that is durable, by key.
    records: BTreeMap<String, Record>,
    /// Whether the file has a commit that failed is not certain; the next one writes everything.
    is_uncertain: bool,
    /// The records at the beginning of the last term: the copy that an operator has.
    saved: Vec<Record>,
    newest_epoch: u32,
    /// It was lost, and its next epoch must be above this one. The product learns that from the first agent
    /// that returns.
    heard: Option<u32>,
    planted: Option<Planted>,
}

impl Registry {
    pub(crate) fn new(planted: Option<Planted>) -> Self {
        Self { planted, ..Self::default() }
    }

    pub(crate) const fn disk(&self) -> &Disk {
        &self.disk
    }

    pub(crate) fn records(&self) -> Vec<Record> {
        self.records.values().cloned().collect()
    }

    /// Reads all records and begins the next epoch.
    pub(crate) fn begin_epoch(&mut self) -> Result<Epoch, redb::Error> {
        let heard = self.heard;
        let (epoch, records) = self.attempt(|database| {
            let transaction = database.begin_write()?;
            let begun = {
                let mut table = transaction.open_table(EPOCH)?;
                let last = table.get(())?.map(|last| last.value());
                let last = last.map(|(number, complete_since)| Epoch { number, complete_since });
                let records = read(&transaction.open_table(RECORDS)?)?;
                let epoch = Epoch::after(last, &records, heard.unwrap_or(0), heard.is_none());
                let epoch = epoch.expect("a simulation has fewer epochs");
                table.insert((), (epoch.number, epoch.complete_since))?;
                (epoch, records)
            };
            transaction.commit()?;
            Ok(begun)
        })?;
        self.saved.clone_from(&records);
        (self.newest_epoch, self.heard) = (epoch.number, None);
        self.records = records.into_iter().map(|record| (record.key(), record)).collect();
        self.is_uncertain = false;
        Ok(epoch)
    }

    /// Makes all of `records` durable, or none.
    pub(crate) fn commit(&mut self, records: &[Record]) -> Result<(), redb::Error> {
        let forgets = self.planted == Some(Planted::RemovalForgotten);
        let kept = |record: &&Record| !forgets || !matches!(record, Record::FrameworkRemoved(_));
        let changes: Vec<_> = records.iter().filter(kept).collect();
        let before = if self.is_uncertain { self.records() } else { Vec::new() };
        let is_uncertain = std::mem::replace(&mut self.is_uncertain, true);
        self.attempt(|database| {
            let transaction = database.begin_write()?;
            {
                let mut table = transaction.open_table(RECORDS)?;
                if is_uncertain {
                    table.retain(|_, _| false)?;
                }
                for record in before.iter().chain(changes.iter().copied()) {
                    let key = record.key();
                    match record.value() {
                        Some(value) => table.insert(key.as_str(), value.as_slice())?,
                        None => table.remove(key.as_str())?,
                    };
                }
            }
            transaction.commit()?;
            Ok(())
        })?;
        self.is_uncertain = false;
        for record in changes {
            match record.value() {
                Some(_) => _ = self.records.insert(record.key(), record.clone()),
                None => _ = self.records.remove(&record.key()),
            }
        }
        Ok(())
    }

    /// The disk is lost with all on it. The next one is empty, or has an older copy.
    pub(crate) fn lose(&mut self, has_copy: bool) {
        let copy = if has_copy { std::mem::take(&mut self.saved) } else { Vec::new() };
        let (planted, newest_epoch) = (self.planted, self.newest_epoch);
        let heard = Some(newest_epoch);
        *self = Self { planted, newest_epoch, heard, ..Self::default() };
        self.commit(&copy).expect("a new disk has room");
    }

    /// The allocator dies, perhaps in the middle of committing `records`.
    pub(crate) fn die(&mut self, seed: &mut Seed, records: &[Record], power_fails: bool) {
        let (writes, draw) = (seed.between(0, WRITES) as u32, seed.next());
        self.disk.die_after(writes);
        if !records.is_empty() {
            // Nobody is left who could hear how it went.
            let _ = self.commit(records);
        }
        self.disk.die_after(0);
        self.database = None;
        self.disk.settle(power_fails.then_some(draw));
    }

    fn attempt<T>(
        &mut self,
        what: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, redb::Error> {
        let database = match self.database.take() {
            Some(database) => database,
            None => Builder::new()
                .set_cache_size(CACHE_BYTES)
                .set_check_integrity_on_open(true)
                .create_with_backend(self.disk.clone())?,
        };
        let done = what(&database)?;
        self.database = Some(database);
        Ok(done)
    }
}

fn read(
    table: &impl ReadableTable<&'static str, &'static [u8]>,
) -> Result<Vec<Record>, redb::Error> {
    let records = table.iter()?.map(|entry| {
        let (key, value) = entry?;
        let record = Record::read(key.value(), value.value());
        Ok(record.expect("the registry has only what the core wrote"))
    });
    records.collect()
}
