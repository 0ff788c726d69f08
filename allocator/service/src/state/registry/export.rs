//! A copy of a registry in a file: a line of JSON that describes it, then one for each record.

use super::{Content, Values};
use crate::migrate::{self, MigrationSettings};
use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};
use headroom_allocator_core::{epoch::Epoch, record::FORMAT};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

/// The first bytes of a compressed file.
pub(super) const GZIP: [u8; 2] = [0x1f, 0x8b];
/// Far more than a registry of 10,000 agents has. What follows is cut off, and the checksum fails.
const MAX_BYTES: u64 = 1 << 30;

#[derive(Serialize, Deserialize)]
struct Head {
    format: u64,
    /// It has no meaning, but counts for the checksum of a backup that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    needs: Option<u64>,
    #[serde(default)]
    cluster: Option<String>,
    epoch: u32,
    complete_since: u32,
    records: usize,
    /// CRC-32 of this line with the checksum 0, and of all bytes after it.
    checksum: u32,
}

/// The only part of the first line that every format has.
#[derive(Deserialize)]
struct Format {
    format: u64,
}

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    key: String,
    #[serde(borrow)]
    value: &'a RawValue,
}

/// The content of the file.
pub(crate) fn encode(content: &Content) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for (key, value) in &content.values {
        // Somebody may have edited a record and broken its line.
        let value: Vec<_> = value.iter().copied().filter(|byte| *byte != b'\n').collect();
        let line = Line { key: key.clone(), value: serde_json::from_slice(&value)? };
        serde_json::to_writer(&mut lines, &line)?;
        lines.push(b'\n');
    }
    let Epoch { number: epoch, complete_since } = content.epoch.unwrap_or(Epoch::from(0));
    let (cluster, records) = (content.cluster.clone(), content.values.len());
    let head =
        Head { format: FORMAT, needs: None, cluster, epoch, complete_since, records, checksum: 0 };
    let head = Head { checksum: checksum(&head, &lines)?, ..head };
    let mut file = serde_json::to_vec(&head)?;
    file.push(b'\n');
    file.append(&mut lines);
    Ok(file)
}

fn checksum(head: &Head, lines: &[u8]) -> io::Result<u32> {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&serde_json::to_vec(head)?);
    hasher.update(lines);
    Ok(hasher.finalize())
}

/// Everything in the file, or nothing of it.
pub(crate) fn decode(file: &[u8]) -> io::Result<Content> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let no_copy = |error| damaged(format!("it is no copy of a registry: {error}"));
    let end = file.iter().position(|byte| *byte == b'\n');
    let (head, lines) = file.split_at(end.ok_or_else(|| damaged("it is empty".to_owned()))? + 1);
    // A newer format may have other fields.
    let Format { format } = serde_json::from_slice(head).map_err(no_copy)?;
    if format > FORMAT {
        return Err(damaged(format!(
            "it has format {format}, this version knows up to {FORMAT}; use a newer one"
        )));
    }
    let head: Head = serde_json::from_slice(head).map_err(no_copy)?;
    let found = lines.iter().filter(|byte| **byte == b'\n').count();
    let Head { cluster, epoch, complete_since, records, checksum: given, .. } = head;
    let checked = Head { cluster: cluster.clone(), checksum: 0, ..head };
    if found != records || checksum(&checked, lines)? != given {
        let what = format!("it is damaged: {found} of {records} records, or changed ones");
        return Err(damaged(what));
    }
    let value = |line| {
        let Line { key, value } = serde_json::from_slice(line)?;
        Ok::<_, io::Error>((key, value.get().as_bytes().to_vec()))
    };
    let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let mut values = lines.map(value).collect::<io::Result<Values>>()?;
    if format < FORMAT {
        let migrated = migrate::run(format, &mut values, &MigrationSettings::default());
        migrated.map_err(|error| damaged(error.to_string()))?;
    }
    let epoch = Some(Epoch { number: epoch, complete_since });
    // Nobody knows what came after the copy.
    let content = Content { values, cluster, epoch, is_complete: false, ..Content::default() };
    content.with_records().map_err(|error| damaged(error.to_string()))
}

/// Everything in the file at `path`, which may be compressed.
pub(super) fn read(path: &Path) -> io::Result<Content> {
    let file = fs::read(path)?;
    if !file.starts_with(&GZIP) {
        return decode(&file);
    }
    let mut text = Vec::new();
    MultiGzDecoder::new(&*file).take(MAX_BYTES).read_to_end(&mut text)?;
    decode(&text)
}

/// Whether a file begins like a copy. The rest of it may be damaged.
pub(super) fn is_copy(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(2).read_to_end(&mut start));
    read.is_ok() && (start.is_empty() || start[0] == b'{' || start == GZIP)
}

/// As [`write()`], compressed if the name ends in `.gz`.
pub(super) fn write_copy(path: &Path, copy: &[u8]) -> io::Result<()> {
    if path.extension().is_none_or(|ending| ending != "gz") {
        return write(path, copy);
    }
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(copy)?;
    write(path, &packed.finish()?)
}

/// Writes the file, which only its owner may read. A crash leaves the old file or the new one.
pub(super) fn write(path: &Path, file: &[u8]) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let new = Path::new(&name);
    let mut options = File::options();
    let mut written = options.write(true).create(true).truncate(true).mode(0o600).open(new)?;
    written.write_all(file)?;
    written.sync_all()?;
    fs::rename(new, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn any_changed_or_missing_byte_is_noticed() {
        let values = [("role/web", 7_000), ("role/eng/ads", 1_000)].map(|(key, weight)| {
            let value = format!(r#"{{"weight_milli":{weight},"opportunistic":false}}"#);
            (key.to_owned(), value.into_bytes())
        });
        let content = Content {
            cluster: Some("one".to_owned()),
            epoch: Some(Epoch { number: 7, complete_since: 3 }),
            values: values.into(),
            ..Content::default()
        };
        let file = encode(&content).expect("encoded");
        let same = |found: &Content| {
            (&found.values, &found.cluster, found.epoch)
                == (&content.values, &content.cluster, content.epoch)
        };
        assert!(same(&decode(&file).expect("it is whole")));
        for at in 0..file.len() {
            assert!(decode(&file[..at]).is_err(), "{at} bytes of {}", file.len());
            for bit in 0..8 {
                let mut changed = file.clone();
                changed[at] ^= 1 << bit;
                // Another space is no other content.
                let found = decode(&changed);
                assert!(found.is_err() || found.is_ok_and(|found| same(&found)), "{at}, {bit}");
            }
        }
    }

    #[test]
    fn a_newer_format_is_refused() {
        let newer = format!("{{\"format\":{},\"unheard\":\"of\"}}\n", FORMAT + 1);
        let error = decode(newer.as_bytes()).expect_err("newer").to_string();
        assert!(error.contains("use a newer one"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Whoever edits a copy can also make its checksum right.
        #[test]
        fn any_lines_with_the_right_checksum_are_read_or_refused(
            lines in prop::collection::vec(("[a-z]{0,12}(/\\PC{0,9})?", "\\PC{0,20}"), 0..9),
            noise: Vec<u8>, epoch: u32, needs: Option<u64>, format in 1..=FORMAT,
        ) {
            let _ = decode(&noise);
            let line = |(key, text): &(String, String)| {
                format!("{}\n", serde_json::json!({ "key": key, "value": { "name": text } }))
            };
            let records: String = lines.iter().map(line).collect();
            let head = Head { format, needs, cluster: None, epoch, complete_since: 0, records: lines.len(), checksum: 0 };
            let head = Head { checksum: checksum(&head, records.as_bytes())?, ..head };
            let _ = decode(format!("{}\n{records}", serde_json::to_string(&head)?).as_bytes());
        }
    }
}
