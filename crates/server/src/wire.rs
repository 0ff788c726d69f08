//! The core's values in the messages of both daemons. Each daemon reads messages itself: it trusts them
//! more or less.

use headroom_proto::v1::{self, check_status::Kind as Found};
use headroom_types::{
    forecast::{DayPeak, Quality, Resource, Warmup},
    report::Usage,
    reservation::{Kind, Parts, Reservation},
    resources::{Amounts, Resources},
    task_status::CheckResult,
    time::millis,
    time_use::{TaskTotals, TimeUse},
};

pub fn resources_out(resources: &Resources) -> v1::Resources {
    let ports = resources.ports.ranges().iter();
    v1::Resources {
        ports: ports
            .map(|(first, last)| v1::PortRange { first: (*first).into(), last: (*last).into() })
            .collect(),
        ..amounts_out(resources.amounts)
    }
}

pub fn amounts_out(amounts: Amounts) -> v1::Resources {
    v1::Resources::of(amounts.units())
}

pub fn usage_out(usage: Usage) -> v1::Usage {
    v1::Usage {
        cpus: usage.cpus_milli.map(thousandths),
        memory_mib: usage.memory_milli_mib.map(thousandths),
    }
}

pub fn time_use_out(time_use: &TimeUse) -> v1::TimeUse {
    v1::TimeUse {
        computing_ms: time_use.computing_ms,
        cpu_wait_ms: time_use.cpu_wait_ms,
        disk_wait_ms: time_use.disk_wait_ms,
        throttled_ms: time_use.throttled_ms,
        frozen_ms: time_use.frozen_ms,
        asleep_ms: time_use.asleep_ms,
        cpu_limit_ms: time_use.cpu_limit_ms,
        guard_ms: time_use.guard_ms,
        idle_ms: time_use.idle_ms,
        peak_cpus: time_use.peak_cpus_milli.map(thousandths),
        read_bytes: time_use.read_bytes,
        write_bytes: time_use.write_bytes,
        refault_bytes: time_use.refault_bytes,
        ..v1::TimeUse::default()
    }
}

pub fn totals_out(totals: &TaskTotals) -> v1::TaskTotals {
    let TaskTotals { time_use, cpu_seconds, peak_memory_mib } = *totals;
    v1::TaskTotals { time_use: Some(time_use_out(&time_use)), cpu_seconds, peak_memory_mib }
}

pub fn thousandths(value: u64) -> f64 {
    value as f64 / 1_000.0
}

pub fn parts_out(parts: &Parts) -> Vec<v1::Reserved> {
    let reserved = parts.iter().map(|(tag, resources)| v1::Reserved {
        resources: Some(resources_out(resources)),
        reservations: tag.stack.iter().map(reservation_out).collect(),
        volume: tag.volume.as_ref().map(|volume| v1::Volume {
            id: volume.id.clone(),
            container_path: volume.container_path.clone(),
            principal: volume.principal.clone(),
        }),
    });
    reserved.collect()
}

fn reservation_out(reservation: &Reservation) -> v1::Reservation {
    let labels = reservation.labels.iter();
    v1::Reservation {
        role: reservation.role.clone(),
        fixed: reservation.kind == Kind::Static,
        principal: reservation.principal.clone(),
        labels: labels
            .map(|(key, value)| v1::Label { key: key.clone(), value: value.clone() })
            .collect(),
    }
}

pub fn quality_out(of: &Quality) -> v1::ForecastQuality {
    let resource = match of.resource {
        Resource::Cpus => v1::ForecastResource::Cpus,
        Resource::Memory => v1::ForecastResource::Memory,
    };
    let accuracy = of.accuracy.as_ref();
    v1::ForecastQuality {
        resource: resource.into(),
        horizon_ms: millis(of.horizon),
        peak: of.peak.map(thousandths),
        target: of.target,
        calibrated: of.calibrated,
        forecasts: accuracy.map(|accuracy| accuracy.forecasts),
        violation_rate: accuracy.map(|accuracy| accuracy.violation_rate),
        severity: accuracy.map(|accuracy| accuracy.severity),
        savings: accuracy.map(|accuracy| accuracy.savings),
        held_per_used: accuracy.and_then(|accuracy| accuracy.held_per_used),
        reason: of.reason.clone(),
    }
}

pub fn day_peak_out(of: DayPeak) -> v1::DayPeak {
    v1::DayPeak {
        cpus: of.peak / 1e3,
        system_cpus: of.system / 1e3,
        age_ms: millis(of.age),
        fades_in_ms: millis(of.fades_in),
    }
}

pub fn warmup_out(of: Warmup) -> v1::Warmup {
    v1::Warmup {
        node_ms: millis(of.node),
        young_requested: thousandths(of.young_requested),
        oldest_young_ms: millis(of.oldest_young),
    }
}

pub fn result_out(result: CheckResult) -> v1::CheckStatus {
    let kind = match result {
        CheckResult::Command(exit_code) => Found::Command(v1::CommandResult { exit_code }),
        CheckResult::Http(status_code) => Found::Http(v1::HttpResult { status_code }),
        CheckResult::Tcp(succeeded) => Found::Tcp(v1::TcpResult { succeeded }),
    };
    v1::CheckStatus { kind: Some(kind) }
}
