//! Gives each bottleneck a limit of its own, in one direction.
//!
//! A slow peer's queue says nothing about the way to another peer. So peers that meet a queue together move to a
//! *path* with that limit, and all others stay on the default path, which has none. If those meet a queue at about
//! the same rate, the bottleneck is the node's own link, and one limit holds for all of them.

use super::{Direction, Pacer, Sample};
use crate::guard::Protection;
use headroom_types::time::Time;

/// Capacities within this factor are taken for those of one link.
const SAME_LINK: f64 = 1.5;

#[derive(Clone, Debug)]
pub struct Paths<const PATHS: usize, const PEERS: usize> {
    /// That of the default path comes first.
    pub pacers: [Pacer; PATHS],
    pub path_of_peer: [u8; PEERS],
}

impl<const PATHS: usize, const PEERS: usize> Paths<PATHS, PEERS> {
    #[must_use]
    pub fn new(direction: Direction, protection: Protection, now: Time) -> Self {
        let pacers = std::array::from_fn(|_| Pacer::new(direction, protection, now));
        Self { pacers, path_of_peer: [0; PEERS] }
    }

    /// `has_queued`: whether a peer has met a queue since the last sample.
    pub fn observe(
        &mut self,
        now: Time,
        samples: &[Sample; PATHS],
        has_queued: impl Fn(usize) -> bool,
    ) {
        let was_limited = self.pacers[0].limit.is_some();
        self.pacers.iter_mut().zip(samples).for_each(|(pacer, sample)| pacer.observe(now, sample));
        if let Some(limit) = self.pacers[0].limit.filter(|_| !was_limited) {
            self.place(now, limit.capacity, has_queued);
        }
        for path in &mut self.path_of_peer {
            if is_unused(&self.pacers[usize::from(*path)], now) {
                *path = 0;
            }
        }
    }

    /// Decides for whom the new limit of the default path holds.
    fn place(&mut self, now: Time, capacity: f64, has_queued: impl Fn(usize) -> bool) {
        let is_same = |other: f64| (1.0 / SAME_LINK..SAME_LINK).contains(&(other / capacity));
        let mut others = self.pacers[1..].iter_mut();
        if others.any(|pacer| pacer.limit.take_if(|limit| is_same(limit.capacity)).is_some()) {
            return;
        }
        let Some(unused) = (1..PATHS).find(|path| is_unused(&self.pacers[*path], now)) else {
            return;
        };
        let queued: Vec<_> =
            (0..PEERS).filter(|peer| self.path_of_peer[*peer] == 0 && has_queued(*peer)).collect();
        // Without such a peer, the queue is one of datagrams.
        if !queued.is_empty() {
            self.pacers.swap(0, unused);
            queued.into_iter().for_each(|peer| self.path_of_peer[peer] = unused as u8);
        }
    }
}

fn is_unused(pacer: &Pacer, now: Time) -> bool {
    pacer.limit.is_none() && now >= pacer.ignore_until
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limits of three peers, after the first two have filled a link of these capacities, one after the other.
    fn limits(capacities: [f64; 2]) -> [Option<f64>; 3] {
        let mut paths = Paths::<3, 3>::new(Direction::Upload, Protection::Balanced, Time::ZERO);
        for tick in 0..6 {
            let rate = capacities[tick / 3];
            let mut samples = [Sample { owners_are_active: true, ..Sample::default() }; 3];
            samples[0] = Sample {
                lent_bytes_per_s: rate,
                link_bytes_per_s: rate,
                queued_share: 1.0,
                ..samples[0]
            };
            paths.observe(Time::from_millis(tick as u64 * 125), &samples, |peer| peer == tick / 3);
        }
        paths.path_of_peer.map(|path| Some(paths.pacers[usize::from(path)].limit()?.bytes_per_s))
    }

    #[test]
    fn only_peers_behind_one_bottleneck_share_a_limit() {
        assert_eq!(limits([4e5, 4e7]), [Some(3e5), Some(3e7), None]);
        assert_eq!(limits([4e7, 4e7]), [Some(3e7); 3]);
    }
}
