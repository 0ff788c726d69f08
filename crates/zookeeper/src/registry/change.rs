//! Changes of records, and the operations on nodes that make them.

use super::StoreError;
use crate::Operation;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// All records are below this node.
pub(super) const RECORDS: &str = "/log_replicas/headroom/records";
/// ZooKeeper refuses requests of 1 MB. Other texts repeat a value with quotes and backslashes.
const MAX_RECORD_BYTES: usize = 384 << 10;
/// A role may have slashes and dots in its name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// A node's new value. None: it is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) path: String,
    pub(super) value: Option<String>,
}

impl Change {
    /// `value`: None removes the record.
    pub(super) fn of<E>(key: String, value: Option<Vec<u8>>) -> Result<Self, StoreError<E>> {
        let value = value.map(|value| String::from_utf8_lossy(&value).into_owned());
        let bytes = value.as_ref().map_or(0, String::len);
        if bytes > MAX_RECORD_BYTES {
            return Err(StoreError::TooLarge { key, bytes });
        }
        Ok(Self { path: record_path(&key), value })
    }
}

/// The node of the record with this key.
#[must_use]
pub fn record_path(key: &str) -> String {
    let (kind, name) = key.split_once('/').unwrap_or((key, ""));
    format!("{RECORDS}/{kind}/{}", utf8_percent_encode(name, ESCAPED))
}

/// The records' paths among those of all nodes.
pub(super) fn records(nodes: &BTreeSet<String>) -> impl Iterator<Item = &String> {
    nodes.iter().filter(|path| key(path).is_some())
}

/// The key of the record at this path.
pub(super) fn key(path: &str) -> Option<String> {
    let (kind, name) = path.strip_prefix(RECORDS)?.strip_prefix('/')?.split_once('/')?;
    Some(format!("{kind}/{}", percent_decode_str(name).decode_utf8().ok()?))
}

/// Changes the list of nodes as the operation has done.
pub(super) fn note(nodes: &mut BTreeSet<String>, operation: Operation<'_>) {
    match operation {
        Operation::Create(path, _) => _ = nodes.insert(path.to_owned()),
        Operation::Set(..) => {}
        Operation::Delete(path) => _ = nodes.remove(path),
    }
}

/// The operations for `changes` of different nodes. Missing ancestors are created first.
pub(super) fn operations<'a>(
    nodes: &BTreeSet<String>,
    changes: impl IntoIterator<Item = &'a Change>,
) -> Vec<Operation<'a>> {
    let (mut operations, mut created) = (Vec::new(), BTreeSet::new());
    for Change { path, value } in changes {
        let exists = nodes.contains(path) || created.contains(&**path);
        match value {
            None if exists => operations.push(Operation::Delete(path)),
            None => {}
            Some(value) if exists => operations.push(Operation::Set(path, value)),
            Some(value) => {
                let ends = path.match_indices('/').skip(1).map(|(end, _)| &path[..end]);
                for ancestor in ends.filter(|ancestor| !nodes.contains(*ancestor)) {
                    if created.insert(ancestor) {
                        operations.push(Operation::Create(ancestor, ""));
                    }
                }
                created.insert(path);
                operations.push(Operation::Create(path, value));
            }
        }
    }
    operations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_comes_back_from_its_path() {
        for name in ["a", "eng/ads.x", "a%2Fb", "ü b", "..", "*"] {
            let record = format!("role/{name}");
            let change = Change::of::<()>(record.clone(), None).expect("it is small");
            let last = change.path.strip_prefix(RECORDS).expect("a record").matches('/').count();
            assert_eq!((key(&change.path), last), (Some(record), 2), "{}", change.path);
        }
        assert_eq!(key("/log_replicas/headroom"), None);
    }

    #[test]
    fn a_large_record_is_refused_by_name() {
        let bytes = MAX_RECORD_BYTES + 1;
        let error = Change::of::<()>("framework/F1-7".to_owned(), Some(vec![b'x'; bytes]));
        assert_eq!(error, Err(StoreError::TooLarge { key: "framework/F1-7".to_owned(), bytes }));
    }

    #[test]
    fn ancestors_are_created_once() {
        let change = |path: &str, value: Option<&str>| Change {
            path: path.to_owned(),
            value: value.map(str::to_owned),
        };
        let mut nodes: BTreeSet<_> = ["/a", "/a/old"].map(str::to_owned).into();
        let changes = [
            change("/a/b/c", Some("1")),
            change("/a/b/d", Some("2")),
            change("/a/old", None),
            change("/a/none", None),
            change("/a", Some("3")),
        ];
        let operations = operations(&nodes, &changes);
        assert_eq!(
            operations,
            [
                Operation::Create("/a/b", ""),
                Operation::Create("/a/b/c", "1"),
                Operation::Create("/a/b/d", "2"),
                Operation::Delete("/a/old"),
                Operation::Set("/a", "3"),
            ]
        );
        operations.into_iter().for_each(|operation| note(&mut nodes, operation));
        assert!(nodes.iter().eq(["/a", "/a/b", "/a/b/c", "/a/b/d"]), "{nodes:?}");
    }
}
