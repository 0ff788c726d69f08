//! Shares of GPUs. A task holds whole GPUs, or a share of one.
//!
//! Whole GPUs are only counted, and the agent chooses them. A GPU that is shared has a number on
//! its agent, so that its shares never add up to more than all of it. The task keeps its number to
//! its end, through all restarts.
//!
//! An agent's free GPUs are one metric: its whole ones, plus the largest free part of a shared one.
//! A request for whole GPUs or for a share fits on the agent exactly if it is no larger than that.

use std::{cmp::Reverse, collections::BTreeMap};

/// All of a GPU, in thousandths.
const WHOLE_MILLI: u64 = 1_000;

/// The number of a shared GPU on its agent. It is given again when nobody shares the GPU any more.
pub type GpuNumber = u16;

/// The shared GPUs of an agent: the part of each that is held or offered, in thousandths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedGpus(BTreeMap<GpuNumber, u64>);

impl SharedGpus {
    pub(crate) fn hold(&mut self, gpu: GpuNumber, share_milli: u64) {
        *self.0.entry(gpu).or_default() += share_milli;
    }

    pub(crate) fn release(&mut self, gpu: GpuNumber, share_milli: u64) {
        let left = self.0.get(&gpu).map_or(0, |held| held.saturating_sub(share_milli));
        if left == 0 {
            self.0.remove(&gpu);
        } else {
            self.0.insert(gpu, left);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The GPU for one more share: the fullest one with room for it, or else one that nobody shares.
    pub(crate) fn place(&self, share_milli: u64) -> GpuNumber {
        let with_room = self.0.iter().filter(|(_, held)| **held + share_milli <= WHOLE_MILLI);
        let fullest = with_room.max_by_key(|(gpu, held)| (**held, Reverse(**gpu)));
        let unused = || (0..GpuNumber::MAX).find(|gpu| !self.0.contains_key(gpu));
        fullest.map(|(gpu, _)| *gpu).or_else(unused).unwrap_or(GpuNumber::MAX)
    }

    /// The free parts of the shared GPUs.
    pub(crate) fn rests_milli(&self) -> impl Iterator<Item = u64> {
        self.0.values().map(|held| WHOLE_MILLI.saturating_sub(*held))
    }

    /// The whole GPUs among `free_milli`, plus the largest free part of a shared one.
    pub(crate) fn usable_milli(&self, free_milli: u64) -> u64 {
        let whole = free_milli.checked_sub(self.rests_milli().sum());
        whole.map_or(0, |whole| whole + self.rests_milli().max().unwrap_or(0))
    }

    /// Whether there are enough GPUs for all shares and whole ones in use. `in_use_milli` includes
    /// the shares.
    pub(crate) fn fit(&self, in_use_milli: u64, total_milli: u64) -> bool {
        self.0.values().all(|held| (1..=WHOLE_MILLI).contains(held))
            && in_use_milli + self.rests_milli().sum::<u64>() <= total_milli
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    #[test]
    fn a_share_goes_to_the_fullest_gpu_with_room() {
        let mut gpus = SharedGpus::default();
        for (share, expected) in [(600, 0), (300, 0), (500, 1), (100, 0), (500, 1), (1, 2)] {
            let gpu = gpus.place(share);
            assert_eq!(gpu, expected, "{share} of {gpus:?}");
            gpus.hold(gpu, share);
        }
        gpus.release(0, 300);
        assert_eq!((gpus.place(300), gpus.place(301)), (0, 2));
        gpus.release(0, 700);
        assert_eq!(gpus.place(1_000), 0, "its number is free again");
    }

    proptest! {
        /// Against a table of all GPUs.
        #[test]
        fn what_fits_is_what_a_gpu_has_room_for(
            total in 1usize..5,
            steps in prop::collection::vec((1u64..1_000, any::<bool>(), any::<usize>()), 0..40),
            whole in 0usize..3,
        ) {
            let (mut gpus, mut held) = (SharedGpus::default(), Vec::<(GpuNumber, u64)>::new());
            let whole = whole.min(total) as u64 * WHOLE_MILLI;
            let total = total as u64 * WHOLE_MILLI;
            for (share, releases, which) in steps {
                if releases && !held.is_empty() {
                    let (gpu, share) = held.swap_remove(which % held.len());
                    gpus.release(gpu, share);
                }
                let sum: u64 = held.iter().map(|(_, share)| share).sum();
                let usable = gpus.usable_milli(total - whole - sum);
                let of = |gpu| held.iter().filter(|(of, _)| *of == gpu).map(|(_, share)| share).sum();
                let rooms: Vec<u64> = (0..total / WHOLE_MILLI - whole / WHOLE_MILLI)
                    .map(|gpu| WHOLE_MILLI - gpus.0.keys().nth(gpu as usize).map_or(0, |gpu| of(*gpu)))
                    .collect();
                prop_assert_eq!(share <= usable, rooms.iter().any(|room| share <= *room));
                let unused = rooms.iter().filter(|room| **room == WHOLE_MILLI).count() as u64;
                prop_assert_eq!(usable / WHOLE_MILLI, unused);
                if share <= usable {
                    let gpu = gpus.place(share);
                    gpus.hold(gpu, share);
                    held.push((gpu, share));
                }
                let sum: u64 = held.iter().map(|(_, share)| share).sum();
                prop_assert!(gpus.fit(whole + sum, total), "{:?}", gpus);
            }
            held.into_iter().for_each(|(gpu, share)| gpus.release(gpu, share));
            prop_assert!(gpus.is_empty());
        }
    }
}
