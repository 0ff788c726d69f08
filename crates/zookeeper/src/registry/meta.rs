//! What the registry says of itself, at [`super::ROOT`].

use super::{Demand, StoreError};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Meta {
    /// The newest format that an allocator has written.
    pub(super) format: u64,
    /// The format that an allocator must know to lead. None: `format`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) needs: Option<u64>,
    /// The fingerprint of the key that an allocator must prove to lead. None: any may lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    /// The cluster's id, random.
    pub(super) cluster: String,
    /// 0: a copy to a new registry has not ended.
    pub(super) epoch: u32,
    pub(super) complete_since: u32,
    /// Number of writes.
    pub(super) writes: u64,
    /// The parts of a batch that is committed, and not yet in the records.
    #[serde(default)]
    pub(super) parts: usize,
    /// Fields that only newer allocators know.
    #[serde(flatten)]
    pub(super) unknown: BTreeMap<String, Value>,
}

impl Meta {
    /// Reads the node's content for an allocator that knows formats up to `known`.
    pub(super) fn read<E>(content: &[u8], known: u64) -> Result<Self, StoreError<E>> {
        #[derive(Deserialize)]
        struct Format {
            format: u64,
            needs: Option<u64>,
        }
        let damaged = |error: serde_json::Error| StoreError::Damaged(error.to_string());
        // The other fields may have changed.
        let Format { format, needs } = serde_json::from_slice(content).map_err(damaged)?;
        let needs = needs.unwrap_or(format);
        if needs > known {
            return Err(StoreError::Newer(needs));
        }
        serde_json::from_slice(content).map_err(damaged)
    }

    /// The content for an epoch that begins after `last`. An older allocator never lowers the format of
    /// a newer one.
    pub(super) fn next(
        last: Option<&Self>,
        cluster: String,
        (epoch, complete_since): (u32, u32),
        (format, needs): (u64, u64),
    ) -> Self {
        let stored = last.map_or((0, 0), Self::format);
        Self {
            format: format.max(stored.0),
            needs: Some(needs.max(stored.1)),
            key: last.and_then(|last| last.key.clone()),
            cluster,
            epoch,
            complete_since,
            writes: 0,
            parts: 0,
            unknown: last.map(|last| last.unknown.clone()).unwrap_or_default(),
        }
    }

    /// The same, with what the next leader must know and prove. It is in the write that makes it necessary:
    /// an allocator that leads right after that is refused already.
    pub(super) fn demanding(self, demand: Demand) -> Self {
        let Demand { format: (format, needs), key } = demand;
        let stored = self.format();
        let (format, needs) = (format.max(stored.0), Some(needs.max(stored.1)));
        Self { format, needs, key, ..self }
    }

    /// The newest format of the records, and the one that an allocator must know to lead.
    pub(super) fn format(&self) -> (u64, u64) {
        (self.format, self.needs.unwrap_or(self.format))
    }
}

/// The fingerprint of the key that an allocator must prove to lead, by the content of [`super::ROOT`].
/// None: any may lead, or the content can't be read, which the next leader finds.
#[must_use]
pub fn demanded_key(content: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Demanded {
        key: Option<String>,
    }
    serde_json::from_slice(content).ok().and_then(|Demanded { key }| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: &str) -> Result<Meta, StoreError<()>> {
        Meta::read(content.as_bytes(), 2)
    }

    #[test]
    fn an_older_allocator_leads_if_newer_records_allow_it() {
        let newer = r#"{"format":4,"needs":2,"cluster":"a","epoch":7,"complete_since":1,"writes":9,"color":"red"}"#;
        let newer = read(newer).expect("it may lead");
        let next = Meta::next(Some(&newer), "a".to_owned(), (8, 1), (2, 1));
        assert_eq!((next.epoch, next.format()), (8, (4, 2)));
        let text = serde_json::to_string(&next).expect("a text");
        assert!(text.contains(r#""color":"red""#), "{text}");
        assert_eq!(read(&text), Ok(next));

        assert_eq!(read(r#"{"format":4,"needs":3,"unheard":"of"}"#), Err(StoreError::Newer(3)));
        assert_eq!(read(r#"{"format":4,"unheard":"of"}"#), Err(StoreError::Newer(4)));
    }

    #[test]
    fn a_closed_cluster_demands_its_key_and_format_at_once() {
        let open = Meta::next(None, "a".to_owned(), (1, 1), (2, 1));
        let text = serde_json::to_string(&open).expect("a text");
        assert_eq!((demanded_key(text.as_bytes()), text.contains("key")), (None, false));
        let demand = Demand { format: (2, 2), key: Some("k".to_owned()) };
        let closed = open.demanding(demand);
        let text = serde_json::to_string(&closed).expect("a text");
        assert_eq!(demanded_key(text.as_bytes()).as_deref(), Some("k"));
        let older = Meta::read::<()>(text.as_bytes(), 1);
        assert_eq!(older, Err(StoreError::Newer(2)), "an older allocator would let everybody in");
        let next = Meta::next(Some(&closed), "a".to_owned(), (2, 1), (2, 1));
        assert_eq!((next.format(), next.key.as_deref()), ((2, 2), Some("k")));
        let open = next.demanding(Demand { format: (2, 1), key: None });
        assert_eq!((open.format(), open.key), ((2, 2), None));
    }
}
