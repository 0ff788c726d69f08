//! Numbers that a seed repeats in every build, by the algorithm SplitMix64.

use std::ops::Range;

#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// One for another thread.
    pub(super) const fn fork(&mut self) -> Self {
        Self(self.next_bits())
    }

    pub(super) const fn below(&mut self, end: usize) -> usize {
        (self.next_bits() % end as u64) as usize
    }

    pub(super) fn within(&mut self, range: Range<f64>) -> f64 {
        range.start + (range.end - range.start) * self.below(1_000) as f64 / 1e3
    }

    const fn next_bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
}
