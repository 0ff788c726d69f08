//! Turns the cumulative counters of the eBPF programs into one window for each disk.

use crate::measure::probe::{AccountId, Device, DeviceIo, IoClass, IoKind, IoProbe};
use headroom_agent_core::guard::{
    disk::{WaitKind, Waits, Window},
    latency::Bucket,
};
use std::collections::BTreeMap;

/// The counters at the last window. The maps of the programs bound their number.
#[derive(Default)]
pub(super) struct Windows {
    totals: BTreeMap<(IoClass, Device), DeviceIo>,
    owners: BTreeMap<(AccountId, IoKind, Device), DeviceIo>,
}

impl Windows {
    /// `lent_owns_writeback`: the writes of kernel threads count as those of lent tasks.
    pub(super) fn take(
        &mut self,
        probe: &IoProbe,
        has_lent_tasks: bool,
        lent_owns_writeback: bool,
    ) -> BTreeMap<Device, Window<AccountId>> {
        let mut windows = BTreeMap::new();
        for (class, total) in probe.totals().filter(|(_, io)| io.kind == IoKind::Disk) {
            let empty =
                || Window { lent_bytes: 0, lent_requests: 0, has_lent_tasks, waits: Vec::new() };
            let window = windows.entry(total.device).or_insert_with(empty);
            let before = self.totals.insert((class, total.device), total);
            let io = before.map_or(total, |before| total.since(&before));
            if class == IoClass::Lent {
                window.lent_bytes += io.read_bytes + io.write_bytes;
                window.lent_requests += io.reads + io.writes;
            } else if class == IoClass::Background && lent_owns_writeback {
                window.lent_bytes += io.write_bytes;
                window.lent_requests += io.writes;
            }
        }
        self.add_waits(probe, &mut windows);
        windows
    }

    fn add_waits(&mut self, probe: &IoProbe, windows: &mut BTreeMap<Device, Window<AccountId>>) {
        let rows = probe.owners().map(|(owner, io)| ((owner, io.kind, io.device), io));
        let before = std::mem::replace(&mut self.owners, rows.collect());
        for (key @ (owner, kind, device), total) in &self.owners {
            let io = before.get(key).map_or(*total, |before| total.since(before));
            let is_waiting = total.fsyncs_in_flight() > 0;
            if io.waits == 0 && !is_waiting {
                continue;
            }
            // The device of an fsync is a partition, a volume, or none. So it counts on each disk that the
            // owner uses.
            let uses = |disk: &Device| match kind {
                IoKind::Disk => disk == device,
                IoKind::Fsync => self.owners.contains_key(&(*owner, IoKind::Disk, *disk)),
            };
            let kind = if *kind == IoKind::Disk { WaitKind::Request } else { WaitKind::Fsync };
            for (_, window) in windows.iter_mut().filter(|(disk, _)| uses(disk)) {
                let buckets = buckets(&io);
                match window
                    .waits
                    .last_mut()
                    .filter(|last| (last.owner, last.kind) == (*owner, kind))
                {
                    Some(last) => last.buckets.extend(buckets),
                    None => window.waits.push(Waits {
                        owner: *owner,
                        kind,
                        buckets: buckets.collect(),
                        is_waiting,
                    }),
                }
            }
        }
    }
}

fn buckets(io: &DeviceIo) -> impl Iterator<Item = Bucket> {
    let ends_ns = io.buckets().skip(1).map(|(low_ns, _)| Some(low_ns)).chain([None]);
    let used = io.buckets().zip(ends_ns).filter(|((_, count), _)| *count > 0);
    used.map(|((low_ns, count), high_ns)| Bucket {
        low_ns,
        high_ns: high_ns.unwrap_or(2 * low_ns),
        count: count.into(),
    })
}
