//! The traffic of the node's network interfaces.

use headroom_agent_ebpf::network::{RECEIVED, SENT};
use std::{collections::BTreeMap, fs, io};

/// Unlike `/sys/class/net`, it shows the network namespace of the reader.
const COUNTERS: &str = "/proc/thread-self/net/dev";

/// Bytes by interface, indexed by [`SENT`] and [`RECEIVED`].
type Bytes = BTreeMap<String, [u64; 2]>;

#[derive(Default)]
pub(super) struct Interfaces {
    totals: Bytes,
    /// Between the last two samples.
    moved: Bytes,
}

impl Interfaces {
    pub(super) fn open() -> io::Result<Self> {
        let mut interfaces = Self::default();
        interfaces.sample()?;
        Ok(interfaces)
    }

    pub(super) fn sample(&mut self) -> io::Result<()> {
        fs::read_to_string(COUNTERS).map(|text| self.observe(&text))
    }

    fn observe(&mut self, text: &str) {
        let before = std::mem::replace(&mut self.totals, text.lines().filter_map(row).collect());
        let moved = self.totals.iter().filter_map(|(name, now)| {
            let before = before.get(name)?;
            Some((name.clone(), [SENT, RECEIVED].map(|way| now[way].saturating_sub(before[way]))))
        });
        self.moved = moved.collect();
    }

    /// The interface that carried the lent bytes, and all its bytes. Unless it is `known`, that is the
    /// least busy one that can have carried them: bridges and address translation hide the route.
    pub(super) fn carrier(
        &self,
        way: usize,
        lent_bytes: u64,
        known: Option<&str>,
    ) -> (String, u64) {
        let all = || self.moved.iter().map(|(name, bytes)| (name, bytes[way]));
        let can_have = all().filter(|(_, bytes)| *bytes >= lent_bytes - lent_bytes / 4);
        // The next connection may take another member of a bond.
        let can_have = can_have.filter(|(name, _)| {
            !fs::exists(format!("/sys/class/net/{name}/bonding_slave")).unwrap_or(false)
        });
        all()
            .find(|(name, _)| Some(name.as_str()) == known)
            .or_else(|| can_have.min_by_key(|(_, bytes)| *bytes))
            .or_else(|| all().max_by_key(|(_, bytes)| *bytes))
            .map(|(name, bytes)| (name.clone(), bytes))
            .unwrap_or_default()
    }
}

/// Each row has eight counters of received traffic, then those of sent traffic. Bytes come first.
fn row(line: &str) -> Option<(String, [u64; 2])> {
    let (name, counters) = line.rsplit_once(':').filter(|(name, _)| name.trim() != "lo")?;
    let (mut counters, mut bytes) = (counters.split_ascii_whitespace(), [0; 2]);
    bytes[RECEIVED] = counters.next()?.parse().ok()?;
    bytes[SENT] = counters.nth(7)?.parse().ok()?;
    Some((name.trim().to_owned(), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_carrier_is_the_least_busy_interface_that_fits() {
        let table = |factor: u64| {
            let row = |(name, received, sent): (&str, u64, u64)| {
                format!("{name:>6}: {} 1 0 0 0 0 0 0 {} 1 0 0\n", received * factor, sent * factor)
            };
            [("lo", 1_000, 1_000), ("eth0", 50, 1_100), ("san0", 700, 9_000)].map(row).concat()
        };
        let mut interfaces = Interfaces::default();
        interfaces.observe(&table(1));
        interfaces.observe(&table(2));
        assert_eq!(interfaces.carrier(SENT, 1_000, None), ("eth0".to_owned(), 1_100));
        assert_eq!(interfaces.carrier(RECEIVED, 5_000, None), ("san0".to_owned(), 700));
        assert_eq!(interfaces.carrier(SENT, 10, Some("san0")), ("san0".to_owned(), 9_000));
    }
}
