//! Computes the resources that an agent can offer as revocable.
//!
//! revocable = capacity - safety margin - predicted peak of the system and all guaranteed tasks
//!
//! A task without a prediction counts with its full request. If the system's usage of a resource is
//! not measured, none of it is revocable. The agent predicts the peak of all tasks together;
//! without that, the peaks of single tasks are added up. Only CPUs and memory are forecast.
//!
//! Memory that no task has requested is revocable whatever the forecast, unless the system uses it:
//! else a short burst of another program would keep idle CPUs from being lent.

use crate::model::{agents::Agent, peaks::Peaks, settings::Settings};
use headroom_types::{
    report::{AgentReport, Usage},
    resources::Amounts,
    time::Time,
};

/// Maximum age of an agent's last report, in steps. After that, the agent has no revocable
/// resources.
pub(crate) const STALE_STEPS: u32 = 5;

/// A CPU of which owners leave so much counts as idle.
const MIN_IDLE_CPU_MILLI: u64 = 750;

/// Whether the agent's last report is recent enough to lend by it.
pub(crate) fn is_fresh(agent: &Agent, now: Time, settings: &Settings) -> bool {
    agent.reported.is_some_and(|at| now.since(at) <= settings.step * STALE_STEPS)
}

/// The most that an agent with capacity `total` ever lends.
pub(crate) fn ceiling(total: Amounts, settings: &Settings) -> Amounts {
    Amounts::of(
        part(total.cpus_milli(), settings.cpu_margin_milli),
        part(total.memory_milli_mib(), settings.memory_margin_milli),
    )
}

/// The most that tasks and outstanding offers may hold before an offer is rescinded: half of the safety margin more
/// than is `lendable`, and for CPUs at least a fortieth. Usage changes a little with every report, and a framework
/// loses the tasks that it launches on an offer just rescinded.
pub(crate) fn rescind_threshold(lendable: Amounts, settings: &Settings) -> Amounts {
    let margin = lendable.minus(ceiling(lendable, settings));
    let cpus_milli = (margin.cpus_milli() / 2).max(lendable.cpus_milli() / 40);
    lendable.plus(Amounts::of(cpus_milli, margin.memory_milli_mib() / 2))
}

/// The predicted peak of the system and all guaranteed tasks, and the measured part of it. That
/// part is absent for resources whose system usage is not measured.
#[must_use]
pub(crate) fn forecast(report: &AgentReport, peaks: Peaks) -> (Amounts, Usage) {
    let (joint, system) = (report.joint_forecast, report.system_forecast);
    let apart = peaks.apart.plus(system.or(Amounts::ZERO));
    let unforetold = peaks.unforetold;
    let together = Usage {
        cpus_milli: joint.cpus_milli.map(|peak| peak + unforetold.cpus_milli()),
        memory_milli_mib: joint.memory_milli_mib.map(|peak| peak + unforetold.memory_milli_mib()),
    };
    let measured = Usage {
        cpus_milli: joint.cpus_milli.or(system.cpus_milli),
        memory_milli_mib: joint.memory_milli_mib.or(system.memory_milli_mib),
    };
    (together.or(apart), measured)
}

/// The revocable resources of an agent with capacity `total`, given the predicted peak and its
/// `measured` part.
#[must_use]
pub(crate) fn lendable(
    total: Amounts,
    forecast: Amounts,
    measured: Usage,
    settings: &Settings,
) -> Amounts {
    let left = ceiling(total, settings).minus(forecast);
    Amounts::of(
        measured.cpus_milli.map_or(0, |_| left.cpus_milli()),
        measured.memory_milli_mib.map_or(0, |_| left.memory_milli_mib()),
    )
}

/// CPUs that owners do not use now. They get these back at once, so an agent that promises nothing needs
/// no forecast to lend them. Zero if the node's usage is not measured.
fn idle_cpus(agent: &Agent, settings: &Settings) -> u64 {
    let all = ceiling(agent.total.amounts, settings).cpus_milli();
    agent.report.owners_cpus_now_milli.map_or(0, |used| all.saturating_sub(used))
}

/// The CPUs that an agent with `lends_only` lends. A task requests one CPU by default, and would wait for seconds
/// whenever a part of the last idle one is in use. The idle class protects the owners anyway.
pub(crate) fn rounded_idle_cpus(agent: &Agent, settings: &Settings) -> u64 {
    const MIN_ROUNDED_MILLI: u64 = 250;
    round_up(idle_cpus(agent, settings), MIN_ROUNDED_MILLI, agent, settings)
}

/// The same for the CPUs that another agent's forecast leaves. Its owners are expected to need what that keeps.
pub(crate) fn rounded_forecast_cpus(left_milli: u64, agent: &Agent, settings: &Settings) -> u64 {
    round_up(left_milli, MIN_IDLE_CPU_MILLI, agent, settings)
}

fn round_up(cpus_milli: u64, min_part_milli: u64, agent: &Agent, settings: &Settings) -> u64 {
    const ONE_CPU_MILLI: u64 = 1_000;
    if cpus_milli % ONE_CPU_MILLI < min_part_milli {
        return cpus_milli;
    }
    cpus_milli
        .next_multiple_of(ONE_CPU_MILLI)
        .min(ceiling(agent.total.amounts, settings).cpus_milli())
}

/// Whether the agent lends a CPU although its owners leave less than one.
pub(crate) fn rounds_up(agent: &Agent, settings: &Settings) -> bool {
    let idle_milli = idle_cpus(agent, settings);
    agent.lends_only
        && idle_milli < MIN_IDLE_CPU_MILLI
        && rounded_idle_cpus(agent, settings) > idle_milli
}

/// Memory that no guaranteed task has requested and the system does not use now, in thousandths of a
/// MiB. Zero if the node's usage is not measured.
pub(crate) fn unrequested_memory(agent: &Agent, settings: &Settings) -> u64 {
    let Some(used) = agent.report.usage.memory_milli_mib else { return 0 };
    let system = used.saturating_sub(agent.used.memory_milli_mib());
    let requested = agent.held.amounts.memory_milli_mib();
    ceiling(agent.total.amounts, settings).memory_milli_mib().saturating_sub(system + requested)
}

/// What is left of an amount after a margin in thousandths.
fn part(amount: u64, margin_milli: u64) -> u64 {
    amount * (1_000 - margin_milli.min(1_000)) / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_task_counts_in_full_and_unmeasured_resources_are_not_revocable() {
        let settings = Settings { cpu_margin_milli: 100, ..Settings::default() };
        let (total, request) = (Amounts::of(4_000, 1_000_000), Amounts::of(3_000, 500_000));
        let measured = Usage { cpus_milli: Some(100), memory_milli_mib: None };
        let lent = |system_forecast, task| {
            let report = AgentReport { system_forecast, ..AgentReport::default() };
            let (forecast, measured) = forecast(&report, Peaks::of(request, task));
            lendable(total, forecast, measured, &settings)
        };
        assert_eq!(lent(measured, Usage::default()).cpus_milli(), 500);
        let idle = Usage { cpus_milli: Some(200), memory_milli_mib: Some(1_000) };
        assert_eq!(lent(measured, idle), Amounts::of(3_300, 0));
        assert_eq!(lent(Usage::default(), idle), Amounts::ZERO);
        let all = Amounts::of(4_000, 1_000_000).with_disk(50_000).with_gpus(2_000);
        let may = lendable(all, Amounts::ZERO, idle, &settings);
        assert_eq!((may.disk_milli_mib(), may.gpus_milli()), (0, 0), "accounted, never lent");
    }

    #[test]
    fn the_joint_forecast_is_preferred_and_new_tasks_count_in_full() {
        let usage = |cpus, memory| Usage { cpus_milli: cpus, memory_milli_mib: memory };
        let report = AgentReport {
            system_forecast: usage(Some(300), Some(9_000)),
            joint_forecast: usage(Some(2_500), None),
            ..AgentReport::default()
        };
        let request = Amounts::of(3_000, 500_000);
        let known = Peaks::of(request, usage(Some(2_000), Some(400_000)));
        let all = known.plus(known).plus(Peaks::of(request, Usage::default()));
        let (sum, measured) = forecast(&report, all);
        assert_eq!(sum.cpus_milli(), 5_500, "the joint forecast of 2.5, and 3 for the new task");
        assert_eq!(sum.memory_milli_mib(), 1_309_000, "the sum of the separate predictions");
        assert_eq!(measured, usage(Some(2_500), Some(9_000)));
    }
}
