//! Turns the cumulative counters of the eBPF programs into one window for each disk.

use headroom_agent_core::guard::{
    disk::{Rate, WaitKind, Waits},
    latency::Bucket,
};
use headroom_agent_measure::probe::{AccountId, Device, DeviceIo, IoClass, IoKind, IoProbe};
use std::collections::BTreeMap;

/// The bytes and requests of a difference of two counters.
pub(super) fn amounts(io: &DeviceIo) -> Rate {
    Rate {
        read_bytes_per_s: io.read_bytes as f64,
        write_bytes_per_s: io.write_bytes as f64,
        read_iops: io.reads as f64,
        write_iops: io.writes as f64,
    }
}

/// The totals at the last read. The map of the programs bounds their number.
#[derive(Default)]
pub(super) struct LentCounters(BTreeMap<(IoClass, Device), DeviceIo>);

impl LentCounters {
    /// What lent tasks have moved since. `owns_writeback`: the writes of kernel threads and the agent count too.
    pub(super) fn take(
        &mut self,
        totals: impl Iterator<Item = (IoClass, DeviceIo)>,
        owns_writeback: impl Fn(Device) -> bool,
    ) -> BTreeMap<Device, Rate> {
        let mut moved = BTreeMap::<Device, Rate>::new();
        for (class, total) in totals.filter(|(_, io)| io.kind == IoKind::Disk) {
            let before = self.0.insert((class, total.device), total);
            let mut io = before.map_or(total, |before| total.since(&before));
            if class == IoClass::Background && owns_writeback(total.device) {
                io.read_bytes = 0;
                io.reads = 0;
            } else if class != IoClass::Lent {
                continue;
            }
            let sum = moved.entry(total.device).or_default();
            *sum = sum.plus(amounts(&io));
        }
        moved
    }
}

/// The owners' counters at the last window.
#[derive(Default)]
pub(super) struct OwnerCounters(BTreeMap<(AccountId, IoKind, Device), DeviceIo>);

impl OwnerCounters {
    /// The waits since, by disk.
    pub(super) fn take(&mut self, probe: &IoProbe) -> BTreeMap<Device, Vec<Waits>> {
        let rows = probe.owners().map(|(owner, io)| ((owner, io.kind, io.device), io));
        let before = std::mem::replace(&mut self.0, rows.collect());
        let mut all = BTreeMap::<Device, Vec<Waits>>::new();
        for (key @ (account, kind, device), total) in &self.0 {
            let io = before.get(key).map_or(*total, |before| total.since(before));
            let is_waiting = total.fsyncs_in_flight() > 0;
            let Some(owner) = probe.name(*account).filter(|_| io.waits > 0 || is_waiting) else {
                continue;
            };
            let (kind, disks) = match kind {
                IoKind::Disk => (WaitKind::Request, vec![*device]),
                IoKind::Fsync => (WaitKind::Fsync, self.disks_below(*account, *device)),
            };
            for disk in disks {
                let waits = all.entry(disk).or_default();
                match waits.last_mut().filter(|last| last.owner == owner && last.kind == kind) {
                    Some(last) => last.buckets.extend(buckets(&io)),
                    None => waits.push(Waits {
                        owner: owner.to_owned(),
                        kind,
                        buckets: buckets(&io).collect(),
                        is_waiting,
                    }),
                }
            }
        }
        all
    }

    /// The device of an fsync is a partition, a volume, or none. Without one it counts on each disk of the owner.
    fn disks_below(&self, account: AccountId, device: Device) -> Vec<Device> {
        let first = |kind| (account, kind, Device::of_number(0));
        let used = self.0.range(first(IoKind::Disk)..first(IoKind::Fsync));
        let mut used: Vec<_> = used.map(|((.., disk), _)| *disk).collect();
        let below = device.disks();
        // Before Linux 5.15, nothing ties a hidden path of multipath NVMe to its disk.
        used.retain(|disk| below.is_empty() || below.contains(disk) || !disk.exists());
        used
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
