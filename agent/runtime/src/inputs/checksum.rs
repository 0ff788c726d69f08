//! Finds damage in the node's cache of input files.
//!
//! The ID of joined results is no hash of them, and SHA-256 takes longer than unpacking. So each cached file has a record
//! with its CRC-32. If a crash or a full disk costs a record, its file is downloaded again.
//!
//! Any write has to show in a file's modification time, so that of the record says when the file was last used.

use crate::containers::Layout;
use flate2::CrcWriter;
use headroom_agent_state::checkpoint;
use headroom_server::store::{self as files, CHUNK_BYTES, ObjectId};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::PathBuf,
    time::{Duration, SystemTime},
};
use tracing::warn;

/// For so long an unmodified file is not read again, because the tasks of an array may each unpack only a part of it.
const VERIFIED_FOR: Duration = Duration::from_secs(600);

#[derive(Serialize, Deserialize)]
struct Record {
    crc32: u32,
    modified: SystemTime,
    verified: SystemTime,
}

fn directory(layout: &Layout) -> PathBuf {
    layout.meta().join("input-checksums")
}

impl Record {
    fn compute(layout: &Layout, id: &ObjectId, now: SystemTime) -> io::Result<Self> {
        let file = File::open(id.path_in(&layout.inputs()))?;
        let modified = file.metadata()?.modified()?;
        let mut writer = CrcWriter::new(io::sink());
        io::copy(&mut BufReader::with_capacity(CHUNK_BYTES, file), &mut writer)?;
        Ok(Self { crc32: writer.crc().sum(), modified, verified: now })
    }

    fn load(layout: &Layout, id: &ObjectId) -> Option<Self> {
        checkpoint::load(&id.path_in(&directory(layout))).ok()?
    }

    fn save(&self, layout: &Layout, id: &ObjectId) {
        let directory = directory(layout);
        let _ = files::create_dir(&directory);
        let _ = checkpoint::save_volatile(&id.path_in(&directory), self);
    }
}

/// For a file that has just been downloaded.
pub fn create(layout: &Layout, id: &ObjectId, now: SystemTime) {
    if let Ok(record) = Record::compute(layout, id, now) {
        record.save(layout, id);
    }
}

/// Whether the cache has the file as it was downloaded. A damaged one is removed.
pub fn verify(layout: &Layout, id: &ObjectId, now: SystemTime) -> bool {
    if is_recently_verified(layout, id, now) {
        return true;
    }
    let Some(expected) = Record::load(layout, id) else { return false };
    let Ok(found) = Record::compute(layout, id, now) else { return false };
    if found.crc32 != expected.crc32 {
        warn!(file = %id, "a cached input file is damaged, and is downloaded again; check this node's disk");
        let _ = fs::remove_file(id.path_in(&layout.inputs()));
        return false;
    }
    found.save(layout, id);
    true
}

pub(super) fn is_recently_verified(layout: &Layout, id: &ObjectId, now: SystemTime) -> bool {
    let Some(record) = Record::load(layout, id) else { return false };
    let modified = fs::metadata(id.path_in(&layout.inputs())).and_then(|it| it.modified());
    modified.is_ok_and(|modified| modified == record.modified)
        && now.duration_since(record.verified).is_ok_and(|age| age < VERIFIED_FOR)
}

pub(super) fn touch(layout: &Layout, id: &ObjectId) {
    let _ = files::touch(&directory(layout), id);
}

pub(super) fn last_use(layout: &Layout, id: &ObjectId) -> Option<SystemTime> {
    fs::metadata(id.path_in(&directory(layout))).ok()?.modified().ok()
}

/// Removes the records whose files are gone.
pub(super) fn remove_orphans(layout: &Layout) {
    let directory = directory(layout);
    for record in files::scan(&directory) {
        if !record.id.path_in(&layout.inputs()).exists() {
            let _ = fs::remove_file(record.id.path_in(&directory));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_found_also_if_the_modification_time_stays() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let id = ObjectId::derived("ann", "results");
        let path = id.path_in(&layout.inputs());
        let write = |content: &str| {
            fs::write(&path, content).unwrap();
            File::open(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        };
        let now = SystemTime::now();
        fs::create_dir_all(layout.inputs()).unwrap();
        write("right");
        assert!(!verify(&layout, &id, now), "it has no record");
        create(&layout, &id, now);
        assert!(verify(&layout, &id, now + VERIFIED_FOR));
        write("wrong");
        assert!(!verify(&layout, &id, now + 2 * VERIFIED_FOR));
        remove_orphans(&layout);
        assert_eq!(last_use(&layout, &id), None);
    }
}
