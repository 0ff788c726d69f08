//! Where the time of a task went, as an agent reports it.

use headroom_proto::v1;
use headroom_types::time_use::{TaskTotals, TimeUse};

/// No part is longer, so that sums cannot overflow.
const MAX_MS: u64 = 1 << 42;

pub(crate) fn time_use_in(wire: &v1::TimeUse) -> TimeUse {
    let bounded = |ms: u64| ms.min(MAX_MS);
    TimeUse {
        computing_ms: bounded(wire.computing_ms),
        cpu_wait_ms: wire.cpu_wait_ms.map(bounded),
        disk_wait_ms: wire.disk_wait_ms.map(bounded),
        throttled_ms: wire.throttled_ms.map(bounded),
        frozen_ms: wire.frozen_ms.map(bounded),
        asleep_ms: wire.asleep_ms.map(bounded),
        cpu_limit_ms: bounded(wire.cpu_limit_ms),
        guard_ms: bounded(wire.guard_ms),
        idle_ms: bounded(wire.idle_ms),
        peak_cpus_milli: wire.peak_cpus.map(|cpus| (cpus * 1e3).round() as u64),
        read_bytes: wire.read_bytes,
        write_bytes: wire.write_bytes,
        refault_bytes: wire.refault_bytes,
    }
}

/// `None`: it is incomplete, or its numbers are none.
pub(super) fn totals_in(wire: &v1::TaskTotals) -> Option<TaskTotals> {
    let v1::TaskTotals { cpu_seconds, peak_memory_mib, .. } = *wire;
    let totals =
        TaskTotals { time_use: time_use_in(wire.time_use.as_ref()?), cpu_seconds, peak_memory_mib };
    (cpu_seconds.is_finite() && peak_memory_mib.is_none_or(f64::is_finite)).then_some(totals)
}
