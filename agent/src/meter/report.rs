//! Converts the measurements of a step to a report.

use super::{Meter, metered::TaskMeter};
use crate::config::Switch;
use headroom_agent_cgroups::Class;
use headroom_agent_core::usage::Rates;
use headroom_agent_runtime::containers::{BELOW_FLOOR, free_and_floor};
use headroom_proto::v1 as wire;
use headroom_server::wire::{day_peak_out, quality_out, thousandths, usage_out, warmup_out};
use headroom_types::{report::Usage, time::millis};

/// The forecast is filled in later, once all tasks of the node have been measured.
pub(super) fn task(
    task: &TaskMeter,
    usage: Usage,
    change: &Rates,
    wait_p99_ms: Option<f64>,
) -> wire::TaskReport {
    let cpu_ns = task.before.and_then(|sample| sample.cpu_ns);
    wire::TaskReport {
        handle: task.handle,
        usage: Some(usage_out(usage)),
        forecast: None,
        wait_ms: change.wait_ms,
        wait_p99_ms,
        throttled_ms: change.throttled_ms,
        read_bytes_per_s: change.read_bytes_per_s,
        write_bytes_per_s: change.write_bytes_per_s,
        cpu_seconds: cpu_ns.filter(|_| task.class == Class::Revocable).map(|ns| ns as f64 / 1e9),
        gpus: task.gpus.map(|gpus| f64::from(gpus.busy_milli) / 1e3),
        gpu_memory_mib: task.gpus.map(|gpus| gpus.memory_mib.into()),
        io: task.io.metrics(),
        needed_memory_mib: None,
        totals: None,
    }
}

/// Why the node lends nothing. `None`: it lends.
pub(super) fn why_not_lending(meter: &Meter) -> Option<&str> {
    if meter.tree.is_none() {
        Some(headroom_types::report::NO_CGROUPS)
    } else if let Some(lack) = &meter.isolation_lack {
        Some(lack)
    } else if !meter.lent_give_way {
        Some("the kernel refuses lent tasks a lower CPU priority; the agent's log has the reason")
    } else if meter.guard.is_lending_unsafe() {
        Some("the kernel refuses a limit on lent tasks; `headroom doctor` there has the reason")
    } else if meter.is_ruled_by_others {
        Some("a sched_ext scheduler is loaded, under which lent tasks need not yield to others")
    } else if meter.reclaim == Switch::On && meter.cpu_watch.is_robbed() {
        Some("the hypervisor gives much of the CPU time to other machines, and would take more")
    } else if meter.local_lending.0.restriction.is_some() {
        Some(&meter.local_lending.1)
    } else if meter.is_below_floor {
        Some(BELOW_FLOOR)
    } else if !meter.reclaimer.is_lending() {
        Some(pressure(meter))
    } else {
        None
    }
}

/// Why the reclaimer has stopped lending. It resumes by itself within a second of calm.
fn pressure(meter: &Meter) -> &'static str {
    // Owners use nearly all CPUs, so the others have used either less or more than half of that.
    let by_others = meter.system.cpus_milli.unwrap_or_default() * 2 > meter.capacity_cpus_milli;
    match (meter.reclaimer.is_low_on_memory(), by_others) {
        (true, _) => "its memory is nearly full; it lends again as soon as some is free",
        (false, true) => {
            "other processes keep the CPUs busy; it lends again as soon as some are idle"
        }
        (false, false) => {
            "guaranteed tasks keep the CPUs busy; it lends again as soon as some are idle"
        }
    }
}

pub(super) fn node(
    meter: &Meter,
    usage: Usage,
    refusing_work: String,
    owners: Option<wire::Owners>,
    guard: wire::Guard,
) -> wire::NodeReport {
    let reason = why_not_lending(meter);
    let disk = free_and_floor(&meter.state_dir, meter.disk_floor_bytes);
    let [cpu_warmup, memory_warmup] = meter.forecast.warmups().map(|of| Some(warmup_out(of)));
    wire::NodeReport {
        usage: Some(usage_out(if meter.hides_usage { Usage::default() } else { usage })),
        system_forecast: Some(usage_out(meter.forecast.node.system_peak())),
        lending: reason.is_none(),
        lending_reason: reason.unwrap_or_default().to_owned(),
        reclaims: meter.reclaims,
        refuses_results: !headroom_agent_runtime::containers::can_keep_results(
            &meter.state_dir,
            meter.disk_floor_bytes,
            meter.lends_only,
        ),
        refusing_work,
        joint_forecast: Some(usage_out(meter.forecast.node.peak_to_keep_free())),
        forecast_quality: meter.forecast.node.qualities().map(|of| quality_out(&of)).collect(),
        cpu_day_peak: meter.forecast.node.cpu_day_peak().map(day_peak_out),
        owners_cpus: meter.cpu_watch.owners_milli.map(thousandths),
        owners_cpus_now: meter.cpu_watch.owners_now_milli().map(thousandths),
        cpu_warmup,
        memory_warmup,
        owners,
        guard: Some(guard),
        reclaim_risk: meter
            .forecast
            .node
            .risk_milli(meter.total)
            .map(|milli| thousandths(milli.into())),
        max_lent_cpus: meter.guard.max_lent_cpus(),
        max_lent_memory_mib: meter.guard.max_lent_memory_bytes().map(|bytes| bytes >> 20),
        lends_for_ms: meter.local_lending.0.hours_left(jiff::Timestamp::now()).map(millis),
        free_disk_mib: disk.map(|(free, floor)| free.minus(floor).bytes >> 20),
        // Without a fixed number of inodes, a file system reports none.
        free_inodes: disk
            .filter(|(_, floor)| floor.inodes > 0)
            .map(|(free, floor)| free.minus(floor).inodes),
        measures_need: true,
        // The link adds these.
        owner_ports: Vec::new(),
        images: Vec::new(),
        lends_gpus: false,
    }
}
