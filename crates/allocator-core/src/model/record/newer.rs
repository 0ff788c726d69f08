//! What a newer allocator has stored. An older one that leads keeps it, so that allocators can be
//! upgraded one by one.
//!
//! | in the registry | the older allocator |
//! |---|---|
//! | a record of an unknown kind | never changes or removes it |
//! | an unknown field of a record | writes it back with each new value |
//! | [`Version::needs`] is unknown | refuses to lead |

use super::{Record, Unreadable, Version, stored};
use serde_json::value::RawValue;
use std::{collections::BTreeMap, fmt};

/// Older allocators wrote these fields. This one reads them, and writes others instead.
const FORMER_FIELDS: [&str; 3] = ["guarantee_milli", "limit_milli", "role"];

type Fields = BTreeMap<String, Box<RawValue>>;

/// Unknown records and fields of a registry.
#[derive(Clone, Debug, Default)]
pub struct Newer {
    /// Number of records of each unknown kind.
    kinds: BTreeMap<String, usize>,
    /// Unknown fields by the key of their record.
    fields: BTreeMap<String, Fields>,
}

/// Reads all records of a registry from their keys and values.
///
/// # Errors
/// A record cannot be read, and no newer allocator wrote it.
pub fn read_all<'a>(
    version: Version,
    stored: impl IntoIterator<Item = (&'a String, &'a Vec<u8>)>,
) -> Result<(Vec<Record>, Newer), Unreadable> {
    let (mut records, mut newer) = (Vec::new(), Newer::default());
    let has_newer = version.format > Version::OWN.format;
    for (key, value) in stored {
        if has_newer && stored::read(key, value) == Ok(None) {
            let kind = key.split('/').next().unwrap_or_default();
            *newer.kinds.entry(kind.to_owned()).or_default() += 1;
            continue;
        }
        let record = Record::read(key, value)?;
        if has_newer {
            newer.keep_fields(&record, value);
        }
        records.push(record);
    }
    Ok((records, newer))
}

/// None: it is a list.
fn fields(value: &[u8]) -> Option<Fields> {
    serde_json::from_slice(value).ok()
}

impl Newer {
    fn keep_fields(&mut self, record: &Record, value: &[u8]) {
        let known = record.value().and_then(|value| fields(&value)).unwrap_or_default();
        let mut unknown = fields(value).unwrap_or_default();
        unknown
            .retain(|name, _| !known.contains_key(name) && !FORMER_FIELDS.contains(&name.as_str()));
        if !unknown.is_empty() {
            self.fields.insert(record.key(), unknown);
        }
    }

    /// The value to store for a record, with its unknown fields; none: the record is removed.
    pub fn value(&mut self, record: &Record) -> Option<Vec<u8>> {
        if self.fields.is_empty() {
            return record.value();
        }
        let Some(value) = record.value() else {
            self.fields.remove(&record.key());
            return None;
        };
        let unknown = self.fields.get(&record.key());
        let Some((unknown, mut all)) = unknown.zip(fields(&value)) else { return Some(value) };
        for (name, field) in unknown {
            all.entry(name.clone()).or_insert_with(|| field.clone());
        }
        serde_json::to_vec(&all).ok()
    }

    /// Whether this allocator knows everything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kinds.is_empty() && self.fields.is_empty()
    }
}

impl fmt::Display for Newer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, count) in &self.kinds {
            write!(f, "{count} {kind:?}, ")?;
        }
        write!(f, "unknown fields in {} records", self.fields.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads records that an allocator of the next format has stored, one a line.
    fn read(lines: &str) -> Result<(Vec<Record>, Newer), Unreadable> {
        let stored = lines.lines().filter_map(|line| line.trim().split_once(' '));
        let stored: Vec<_> =
            stored.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec())).collect();
        let version = Version { format: Version::OWN.format + 1, ..Version::OWN };
        read_all(version, stored.iter().map(|(key, value)| (key, value)))
    }

    fn role(weight_milli: u64) -> Record {
        Record::Role {
            name: "web".to_owned(),
            weight_milli,
            opportunistic: false,
            gpu_shares: false,
        }
    }

    #[test]
    fn unknown_kinds_and_fields_are_kept() {
        let (records, mut newer) = read(
            r#"pool/a {"x":1}
            role/web {"weight_milli":7,"opportunistic":false,"color":1.10}
            framework/F1-7 {"name":"f","role":"web","user":"u","failover_timeout_ms":1,"accepts_revocable":true,"only_revocable":false}"#,
        )
        .expect("all can be read or kept");
        assert_eq!((records.len(), &records[0]), (2, &role(7)));
        assert_eq!(newer.to_string(), "1 \"pool\", unknown fields in 1 records");

        let value = newer.value(&role(8)).expect("a value");
        let text = r#"{"color":1.10,"opportunistic":false,"weight_milli":8}"#;
        assert_eq!(String::from_utf8_lossy(&value), text);
        // Who removes a role removes all of it.
        assert_eq!(newer.value(&Record::RoleReset("web".to_owned())), None);
        assert_eq!(newer.value(&role(8)), role(8).value());
    }

    #[test]
    fn a_known_record_that_cannot_be_read_is_refused() {
        let odd = r#"quota/a {"guarantee":{"cpus":1},"limit":{"tpus":4}}"#;
        assert!(read(odd).is_err(), "a limit would be ignored");
        let stored = [("pool/a".to_owned(), b"{}".to_vec())];
        let stored = stored.iter().map(|(key, value)| (key, value));
        assert!(read_all(Version::OWN, stored).is_err(), "no newer allocator was here");
    }
}
