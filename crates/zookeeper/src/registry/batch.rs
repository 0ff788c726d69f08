//! Batches that are too large for one request.
//!
//! First, each part is stored as a node. With the last part the batch is committed.
//! Then each part is entered in the records, and its node removed. A leader that dies meanwhile
//! leaves the rest to the next one.

use super::{change::Change, json};

/// The parts are below this node.
pub(super) const NODES: &str = "/log_replicas/headroom/batch";
/// The changes of a batch by part. A part that was entered before is empty.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) parts: Vec<Vec<Change>>,
}

impl Batch {
    /// A part has at most `part_bytes`, or one change.
    pub(super) fn new(changes: Vec<Change>, part_bytes: usize) -> Self {
        let (mut parts, mut bytes) = (vec![Vec::new()], 0);
        for change in changes {
            let own = change.path.len() + change.value.as_ref().map_or(0, String::len);
            if bytes + own > part_bytes && bytes > 0 {
                parts.push(Vec::new());
                bytes = 0;
            }
            bytes += own;
            if let Some(last) = parts.last_mut() {
                last.push(change);
            }
        }
        Self { parts }
    }

    /// The nodes that hold the parts, by number.
    pub(super) fn staged(&self) -> impl Iterator<Item = (usize, Change)> {
        let node =
            |(number, part)| (number, Change { path: path(number), value: Some(json(part)) });
        self.parts.iter().enumerate().map(node)
    }

    /// The changes that enter each part in the records and remove its node.
    pub(super) fn into_entering(self) -> impl Iterator<Item = (usize, Vec<Change>)> {
        self.parts.into_iter().enumerate().filter(|(_, part)| !part.is_empty()).map(
            |(number, mut part)| {
                part.push(Change { path: path(number), value: None });
                (number, part)
            },
        )
    }

    /// The rest of a committed batch of `count` parts, from its nodes.
    pub(super) fn read(count: usize, nodes: Vec<(String, Vec<u8>)>) -> Result<Self, String> {
        let mut parts = vec![Vec::new(); count];
        for (node, content) in nodes {
            let number = (0..count).find(|number| path(*number) == node);
            // Others are of a batch that was never committed.
            let Some(part) = number.and_then(|number| parts.get_mut(number)) else { continue };
            *part = serde_json::from_slice(&content).map_err(|error| format!("{node}: {error}"))?;
        }
        Ok(Self { parts })
    }
}

fn path(number: usize) -> String {
    format!("{NODES}/{number}")
}

#[cfg(test)]
mod tests {
    use super::{super::MAX_PART_BYTES, *};

    #[test]
    fn a_batch_comes_back_from_its_nodes() {
        let change = |name: usize| Change {
            path: format!("/{name}"),
            value: name.is_multiple_of(2).then(|| "\"".repeat(MAX_PART_BYTES / 3)),
        };
        let batch = Batch::new((0..9).map(change).collect(), MAX_PART_BYTES);
        assert!(batch.parts.len() > 1);
        let nodes = batch.staged().map(|(_, node)| {
            let value = node.value.expect("a value");
            assert!(value.len() < 1 << 20, "too large for a request");
            (node.path, value.into_bytes())
        });
        let mut nodes: Vec<_> = nodes.collect();
        let count = nodes.len();
        assert_eq!(Batch::read(count, nodes.clone()).as_ref(), Ok(&batch));

        // The first part was entered before.
        nodes.remove(0);
        let rest = Batch::read(count, nodes).expect("it is whole");
        let entering: Vec<_> = rest.into_entering().map(|(number, _)| number).collect();
        assert!(entering.into_iter().eq(1..count));
        assert_eq!(
            Batch::new(Vec::new(), MAX_PART_BYTES).parts.len(),
            1,
            "an empty batch is one write"
        );
    }
}
