//! What the registry says of itself, at [`super::ROOT`].

use super::StoreError;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Meta {
    /// The format of the records.
    pub(super) format: u64,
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
}

impl Meta {
    /// Reads the node's content for an allocator that knows formats up to `known`.
    pub(super) fn read<E>(content: &[u8], known: u64) -> Result<Self, StoreError<E>> {
        #[derive(Deserialize)]
        struct Format {
            format: u64,
        }
        let damaged = |error: serde_json::Error| StoreError::Damaged(error.to_string());
        // The other fields may have changed.
        let Format { format } = serde_json::from_slice(content).map_err(damaged)?;
        if format > known {
            return Err(StoreError::Newer(format));
        }
        serde_json::from_slice(content).map_err(damaged)
    }

    /// The content for an epoch that begins after `last`. Only a new registry gets `format`.
    pub(super) fn next(
        last: Option<&Self>,
        cluster: String,
        (epoch, complete_since): (u32, u32),
        format: u64,
    ) -> Self {
        Self {
            format: last.map_or(format, |last| last.format),
            key: last.and_then(|last| last.key.clone()),
            cluster,
            epoch,
            complete_since,
            writes: 0,
            parts: 0,
        }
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
    fn a_later_format_is_refused() {
        assert_eq!(read(r#"{"format":3,"unheard":"of"}"#), Err(StoreError::Newer(3)));
    }

    #[test]
    fn a_new_epoch_keeps_the_format_and_the_key() {
        let last =
            r#"{"format":1,"key":"k","cluster":"a","epoch":7,"complete_since":1,"writes":9}"#;
        let next = Meta::next(read(last).ok().as_ref(), "a".to_owned(), (8, 1), 2);
        assert_eq!((next.epoch, next.format), (8, 1));
        let text = serde_json::to_vec(&next).expect("a text");
        assert_eq!(demanded_key(&text).as_deref(), Some("k"));
        let new = Meta::next(None, "a".to_owned(), (1, 1), 2);
        assert_eq!((new.format, new.key), (2, None));
    }
}
