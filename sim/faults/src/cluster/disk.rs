//! The allocator's disk. Synced data is safe. When the power fails, an unsynced write survives as a
//! whole, in some of its sectors, or not at all.

use headroom_sim::seed::Seed;
use redb::StorageBackend;
use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// What a disk writes at once.
const SECTOR: usize = 512;

/// A disk with one file on it; copies are the same disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    /// As programs read it.
    cached: Vec<u8>,
    synced: Vec<u8>,
    unsynced: Vec<Write>,
    is_full: bool,
    /// Writes until the allocator dies.
    writes_left: Option<u32>,
}

#[derive(Debug)]
enum Write {
    Length(u64),
    Data(u64, Vec<u8>),
}

impl Write {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Length(length) => to.resize(*length as usize, 0),
            Self::Data(offset, data) => put(to, *offset as usize, data),
        }
    }

    /// The part of it that a loss of power leaves. Chance depends on the place of each sector, not on
    /// the order of the writes.
    fn apply_torn(&self, to: &mut Vec<u8>, draw: u64) {
        let Self::Data(offset, data) = self else { return self.apply(to) };
        let fate = Seed::new(draw ^ offset).below(3);
        for (at, sector) in data.chunks(SECTOR).enumerate() {
            let place = *offset as usize + at * SECTOR;
            if fate == 0 || fate == 1 && Seed::new(draw ^ place as u64 ^ 1).below(2) == 0 {
                put(to, place, sector);
            }
        }
    }
}

fn put(to: &mut Vec<u8>, offset: usize, data: &[u8]) {
    if to.len() < offset + data.len() {
        to.resize(offset + data.len(), 0);
    }
    to[offset..offset + data.len()].copy_from_slice(data);
}

impl Contents {
    fn write(&mut self, write: Write) -> io::Result<()> {
        self.live()?;
        if self.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        write.apply(&mut self.cached);
        self.unsynced.push(write);
        Ok(())
    }

    /// Counts one write or sync; an error if the allocator is dead by now.
    fn live(&mut self) -> io::Result<()> {
        match &mut self.writes_left {
            None => Ok(()),
            Some(0) => Err(io::Error::other("the allocator is dead")),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
        }
    }
}

impl Disk {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.contents().is_full = is_full;
    }

    /// The allocator dies after this number of further writes.
    pub(crate) fn die_after(&self, writes: u32) {
        self.contents().writes_left = Some(writes);
    }

    /// The allocator is dead. If the power failed, chance decides which unsynced writes survive.
    pub(crate) fn settle(&self, power_failed: Option<u64>) {
        let mut contents = self.contents();
        let Contents { cached, synced, unsynced, writes_left, .. } = &mut *contents;
        match power_failed {
            Some(draw) => {
                unsynced.iter().for_each(|write| write.apply_torn(synced, draw));
                cached.clone_from(synced);
            }
            None => unsynced.iter().for_each(|write| write.apply(synced)),
        }
        unsynced.clear();
        *writes_left = None;
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.contents().cached.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let contents = self.contents();
        let start = offset as usize;
        let there = contents.cached.get(start..start + out.len());
        out.copy_from_slice(there.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.contents().write(Write::Length(length))
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut contents = self.contents();
        contents.live()?;
        let Contents { synced, unsynced, .. } = &mut *contents;
        unsynced.drain(..).for_each(|write| write.apply(synced));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.contents().write(Write::Data(offset, data.to_vec()))
    }
}
