//! One owner and its latest metrics.

use super::{BUSY_CPUS_MILLI, Lent, names::Names, search::Found};
use headroom_agent_core::{
    owners::OwnerKind,
    usage::{Rates, Sample, milli_mib, rates},
};
use headroom_agent_measure::{
    files::FileSample,
    io_meter::{IoMeter, IoSample, add_metrics, add_times},
    probe::{AccountId, Preemptor, Probe, SchedCounters, SchedKey, WaitHistogram},
};
use headroom_proto::v1 as wire;
use headroom_types::time::Time;

pub(super) struct OwnerMeter {
    pub(super) found: Found,
    /// When it last used a CPU to speak of.
    pub(super) last_active: Time,
    pub(super) account: Option<AccountId>,
    /// The count in memory.stat, and when it was read.
    pub(super) refaults: Option<(u64, Time)>,
    io: IoMeter,
    pub(super) sched: Option<SchedKey>,
    before: Option<(Sample, Seen)>,
    rates: Rates,
    wait_p99_ms: Option<f64>,
    displaced_by_lent: Option<f64>,
    /// Since the agent first saw the owner.
    beside_lent: wire::OwnerTimes,
    alone: wire::OwnerTimes,
}

/// What the kernel programs had counted.
#[derive(Clone, Default)]
struct Seen {
    waits: WaitHistogram,
    displaced_by_lent: u64,
}

impl OwnerMeter {
    pub(super) fn new(
        found: Found,
        last_active: Time,
        account: Option<AccountId>,
        sched: Option<SchedKey>,
    ) -> Self {
        Self {
            found,
            last_active,
            account,
            refaults: None,
            io: IoMeter::default(),
            sched,
            before: None,
            rates: Rates::default(),
            wait_p99_ms: None,
            displaced_by_lent: None,
            beside_lent: wire::OwnerTimes::default(),
            alone: wire::OwnerTimes::default(),
        }
    }

    /// A new owner counts as busy until it has been measured.
    pub(super) fn is_busy(&self) -> bool {
        self.rates.usage.cpus_milli.is_none_or(|used| used >= BUSY_CPUS_MILLI)
    }

    pub(super) fn measure(&mut self, now: Time, files: &FileSample, probe: &Probe, lent: Lent) {
        let counted = self.sched.as_ref().and_then(|key| probe.sched(key));
        let sample = sample(now, files, counted.as_ref());
        let network_bytes = counted.as_ref().and_then(SchedCounters::network_bytes);
        let seen = counted.map(|counted| Seen {
            displaced_by_lent: counted.preempted_by[Preemptor::Revocable as usize],
            waits: counted.wait_histogram,
        });
        let is_counted = seen.is_some();
        let seen = seen.unwrap_or_default();
        let io = IoSample::read(now, probe, self.account);
        let io_times = self.io.measure(IoSample { refaults: self.refaults, network_bytes, ..io });
        if let Some((before, old)) = &self.before {
            self.rates = rates(before, &sample).unwrap_or_default();
            if self.rates.usage.cpus_milli >= Some(super::ACTIVE_CPUS_MILLI) {
                self.last_active = now;
            }
            let seconds = now.since(before.at).as_secs_f64();
            let per_second = |count: u64| count as f64 / seconds;
            let displaced = seen.displaced_by_lent.checked_sub(old.displaced_by_lent);
            self.displaced_by_lent = displaced.filter(|_| is_counted).map(per_second);
            let waits = seen.waits.since(&old.waits);
            self.wait_p99_ms = waits.quantile_ns(0.99).map(|ns| ns as f64 / 1e6);
            self.rates.wait_ms = self.rates.wait_ms.map(|wait| wait / seconds);
            self.add(before.to_owned(), &sample, io_times, lent);
        }
        self.before = Some((sample, seen));
    }

    fn add(&mut self, before: Sample, after: &Sample, io: wire::OwnerTimes, lent: Lent) {
        let times = match lent {
            Lent::Running => &mut self.beside_lent,
            Lent::Paused => &mut self.alone,
            Lent::Mixed => return,
        };
        let more = |of: fn(&Sample) -> Option<u64>| of(after)?.checked_sub(of(&before)?);
        let seconds = |ns: u64| ns as f64 / 1e9;
        // Time for which the owner's own CPU limit stopped it is no wait for others.
        let throttled_ns = more(|sample| sample.throttled_ns).unwrap_or_default();
        let added = wire::OwnerTimes {
            cpu_s: more(|sample| sample.cpu_ns).map_or(0.0, seconds),
            wait_s: more(|sample| sample.wait_ns)
                .map(|ns| seconds(ns.saturating_sub(throttled_ns))),
            ..io
        };
        *times = add_times(*times, added);
    }

    pub(super) fn row(&self, names: &mut Names) -> wire::Owner {
        let kind = match self.found.owner.kind {
            OwnerKind::Service => wire::OwnerKind::Service,
            OwnerKind::Login => wire::OwnerKind::Login,
            OwnerKind::Container => wire::OwnerKind::Container,
            OwnerKind::Pod => wire::OwnerKind::Pod,
            OwnerKind::Machine => wire::OwnerKind::Machine,
            OwnerKind::Other => wire::OwnerKind::Other,
        };
        let memory = self.before.as_ref().and_then(|(sample, _)| sample.memory_bytes);
        wire::Owner {
            name: names.of(&self.found.owner),
            kind: kind.into(),
            usage: Some(wire::Usage {
                cpus: self.rates.usage.cpus_milli.map(|milli| milli as f64 / 1e3),
                memory_mib: memory.map(|bytes| milli_mib(bytes) as f64 / 1e3),
            }),
            wait_ms: self.rates.wait_ms,
            wait_p99_ms: self.wait_p99_ms,
            displaced_by_lent: self.displaced_by_lent,
            beside_lent: Some(self.beside_lent),
            alone: Some(self.alone),
            io: self.io.metrics(),
        }
    }
}

/// Without eBPF, pressure files say how long at least
/// one of its threads waited. Who used no CPU has not waited for one.
fn sample(now: Time, files: &FileSample, counted: Option<&SchedCounters>) -> Sample {
    let wait_ns = counted.map(|counted| counted.wait_ns);
    let of_pressure = files.psi_cpu_some_us.and_then(|us| us.checked_mul(1_000));
    Sample {
        at: now,
        cpu_ns: files.cpu_usage_ns.or(counted.map(|counted| counted.run_ns)),
        memory_bytes: files.working_set_bytes.or(files.memory_bytes),
        wait_ns: wait_ns.or(of_pressure),
        throttled_ns: files.throttled_ns,
        ..Sample::default()
    }
}

/// One row for several small owners.
pub(super) fn sum(rows: &[wire::Owner]) -> Option<wire::Owner> {
    let (first, others) = rows.split_first()?;
    if others.is_empty() {
        return Some(first.clone());
    }
    let add = |of: &dyn Fn(&wire::Owner) -> Option<f64>| {
        rows.iter().filter_map(of).reduce(|sum, one| sum + one)
    };
    let times = |of: fn(&wire::Owner) -> Option<wire::OwnerTimes>| {
        rows.iter().filter_map(of).fold(wire::OwnerTimes::default(), add_times)
    };
    Some(wire::Owner {
        name: format!("{} others", rows.len()),
        kind: wire::OwnerKind::Rest.into(),
        usage: Some(wire::Usage {
            cpus: add(&|row| row.usage?.cpus),
            memory_mib: add(&|row| row.usage?.memory_mib),
        }),
        wait_ms: add(&|row| row.wait_ms),
        wait_p99_ms: rows.iter().filter_map(|row| row.wait_p99_ms).reduce(f64::max),
        displaced_by_lent: add(&|row| row.displaced_by_lent),
        beside_lent: Some(times(|row| row.beside_lent)),
        alone: Some(times(|row| row.alone)),
        io: rows.iter().filter_map(|row| row.io.clone()).reduce(add_metrics),
    })
}
