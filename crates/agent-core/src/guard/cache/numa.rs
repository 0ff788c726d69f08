//! Finds the NUMA node on which lent work crowds out an owner that is bound to it.
//!
//! The machine then has free memory, but on other nodes. An owner that may use them reads its files once more and
//! keeps them. One that may not refaults again and again, while its cache does not grow.

/// A node is full with less than this share of it free, in thousandths.
const FULL_MILLI: u64 = 100;
/// Lent tasks that hold less of a node are not to blame.
const BLAMED_MILLI: u64 = 30;

/// The memory of one NUMA node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NumaNode {
    pub number: u32,
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// Without page cache.
    pub lent_bytes: u64,
}

impl NumaNode {
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.free_bytes < self.total_bytes / 1_000 * FULL_MILLI
    }
}

/// The full node of which lent tasks hold most.
#[must_use]
pub fn crowded_node(nodes: &[NumaNode]) -> Option<u32> {
    let crowded = nodes
        .iter()
        .filter(|it| it.is_full() && it.lent_bytes > it.total_bytes / 1_000 * BLAMED_MILLI);
    crowded.max_by_key(|node| node.lent_bytes).map(|node| node.number)
}
