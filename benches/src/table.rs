//! A report as a table for people.

use crate::{
    agent_cost, agent_restart, allocation, criterion, encryption,
    failover::{self, Takeover},
    latency::{Latency, ms},
    lending_off, loopback, mesos,
    outcome::Outcome,
    polling,
    report::Report,
    restart, slow_clients, switch_cost, web_ui,
};
use std::fmt::{Display, Formatter, Result};

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write(self, f)
    }
}

fn write(report: &Report, f: &mut Formatter<'_>) -> Result {
    let machine = &report.machine;
    let load = machine.load_1m.map_or_else(|| "?".to_owned(), |load| format!("{load:.2}"));
    writeln!(
        f,
        "{} x {}, Linux {}, load average {load}",
        machine.cores, machine.cpu, machine.kernel
    )?;
    if report.quick {
        writeln!(f, "quick: too few samples to quote the results")?;
    }
    part(f, "Event to offer inside the core, us", report.allocation.as_ref(), |f, all| {
        allocation(f, all)
    })?;
    part(f, "Status to offer over gRPC on loopback, us", report.loopback.as_ref(), |f, all| {
        loopback(f, all)
    })?;
    part(f, "The same, 10,000 tasks, /state polled, us", report.polling.as_ref(), polling)?;
    part(f, "Placements over gRPC, a second", report.encryption.as_ref(), encryption)?;
    part(f, "Status to offer beside slow clients, us", report.slow_clients.as_ref(), slow_clients)?;
    part(f, "The page of a large cluster", report.page.as_ref(), web_ui::print)?;
    part(
        f,
        "Lending switched off, until the last kill order, us",
        report.lending_off.as_ref(),
        lending_off,
    )?;
    part(f, "Frameworks of Mesos' API (JSON over HTTP), us", report.mesos.as_ref(), mesos)?;
    part(f, "Restart of an allocator, ms", report.restart.as_ref(), restart)?;
    part(f, "Death of the leading allocator, s", report.failover.as_ref(), failover)?;
    part(f, "Restart of an agent, ms", report.agent_restart.as_ref(), agent_restart)?;
    part(f, "Single functions, ns a call", report.criterion.as_ref(), |f, all| criterion(f, all))?;
    part(f, "The scheduler program, ns a context switch", report.switch.as_ref(), switch)?;
    part(f, "The agent", report.agent.as_ref(), agent)
}

fn part<T>(
    f: &mut Formatter<'_>,
    title: &str,
    found: Option<&Outcome<T>>,
    write: impl Fn(&mut Formatter<'_>, &T) -> Result,
) -> Result {
    let Some(found) = found else { return Ok(()) };
    writeln!(f, "\n{title}")?;
    match found {
        Outcome::Metrics(metrics) => write(f, metrics),
        Outcome::Absent { absent } => writeln!(f, "  not measured: {absent}"),
        Outcome::Failed { failed } => writeln!(f, "  failed: {failed}"),
    }
}

fn head(f: &mut Formatter<'_>) -> Result {
    writeln!(
        f,
        "  {:<21} {:>6} {:>10} {:>9} {:>9} {:>9} {:>9} {:>9} {:>7}",
        "case", "agents", "frameworks", "p50", "p90", "p99", "p99.9", "max", "count"
    )
}

fn row(
    f: &mut Formatter<'_>,
    case: &str,
    agents: usize,
    frameworks: usize,
    of: &Latency,
) -> Result {
    writeln!(
        f,
        "  {case:<21} {agents:>6} {frameworks:>10} {:>9.1} {:>9.1} {:>9.1} {:>9.1} {:>9.1} {:>7}",
        of.p50_us, of.p90_us, of.p99_us, of.p999_us, of.max_us, of.count
    )
}

fn allocation(f: &mut Formatter<'_>, all: &[allocation::Measured]) -> Result {
    head(f)?;
    for one in all {
        let case = match one.case {
            allocation::Case::Freed => "freed",
            allocation::Case::FreedBehindBacklog => "freed, behind backlog",
            allocation::Case::Requested => "requested",
            allocation::Case::Declined => "declined",
            allocation::Case::Joined => "agent joined",
        };
        row(f, case, one.agents, one.frameworks, &one.latency)?;
    }
    Ok(())
}

fn loopback(f: &mut Formatter<'_>, all: &[loopback::Measured]) -> Result {
    head(f)?;
    all.iter().try_for_each(|one| row(f, "freed", one.agents, one.frameworks, &one.latency))
}

fn lending_off(f: &mut Formatter<'_>, of: &lending_off::Measured) -> Result {
    head(f)?;
    row(f, &format!("{} lent tasks", of.tasks), of.agents, 1, &of.latency)
}

fn mesos(f: &mut Formatter<'_>, of: &mesos::Measured) -> Result {
    let mesos::Measured { waiting_times, launches } = of;
    head(f)?;
    row(f, "decline to offer", waiting_times.agents, 1, &waiting_times.declined)?;
    row(f, "accept to launch", waiting_times.agents, 1, &waiting_times.launched)?;
    row(f, "freed to offer", waiting_times.agents, 1, &waiting_times.freed)?;
    row(f, "subscribe at once", 0, waiting_times.frameworks, &waiting_times.subscribed)?;
    writeln!(f, "  all subscribed in {:.1} ms", waiting_times.all_subscribed_ms)?;
    match launches {
        Outcome::Metrics(launches) => {
            launches.iter().try_for_each(|mesos::Launch { tasks, state, seconds }| {
                writeln!(f, "  {tasks} tasks on one agent are {state} after {seconds:.2} s")
            })
        }
        Outcome::Absent { absent: why } | Outcome::Failed { failed: why } => {
            writeln!(f, "  tasks on one agent: {why}")
        }
    }
}

fn polling(f: &mut Formatter<'_>, of: &polling::Measured) -> Result {
    for (case, latency) in
        [("nobody polls", &of.alone), ("all poll", &of.polled), ("a poll", &of.poll)]
    {
        writeln!(
            f,
            "  {case:<13} p50 {:>9.1}, p90 {:>9.1}, p99 {:>9.1}, p99.9 {:>9.1}, max {:>9.1}; {} samples",
            latency.p50_us,
            latency.p90_us,
            latency.p99_us,
            latency.p999_us,
            latency.max_us,
            latency.count
        )?;
    }
    writeln!(
        f,
        "  {} tasks, {} pollers, {:.1} answers a second of {} bytes",
        of.tasks, of.pollers, of.polls_per_s, of.answer_bytes
    )
}

fn encryption(f: &mut Formatter<'_>, of: &encryption::Measured) -> Result {
    let encryption::Measured { rounds, plain, encrypted, ratio, handshakes } = of;
    writeln!(f, "  plain {plain:.0}, encrypted {encrypted:.0}; medians of {rounds} rounds")?;
    writeln!(f, "  encrypted to plain, median of the rounds: {ratio:.2}")?;
    writeln!(f, "  {handshakes:.0} new encrypted connections a second")
}

fn slow_clients(f: &mut Formatter<'_>, of: &slow_clients::Measured) -> Result {
    writeln!(f, "  {} connections that send a byte a minute, half of them encrypted", of.slow)?;
    for slow_clients::Phase { name, latency, memory, streams_per_s } in &of.phases {
        writeln!(
            f,
            "  {name:<19} p50 {:>7.1}, p99 {:>7.1}; {:>5.1} MiB; {streams_per_s:.0} streams reset a second",
            latency.p50_us, latency.p99_us, memory.rss_mib
        )?;
    }
    Ok(())
}

fn restart(f: &mut Formatter<'_>, of: &restart::Measured) -> Result {
    writeln!(f, "  records of {} agents and {} roles", of.agents, of.roles)?;
    let kinds = [("embedded", Some(&of.embedded)), ("ensemble", of.ensemble.as_ref())];
    for (kind, of) in kinds {
        let Some(of) = of else {
            writeln!(f, "  {kind}: not measured: ZooKeeper is not installed")?;
            continue;
        };
        writeln!(
            f,
            "  {kind}: serves after {}; {:.0} durable commands a second; one takes {}, a plain write {}",
            ms(&of.start),
            of.commands_per_s,
            ms(&of.command),
            ms(&of.write)
        )?;
    }
    Ok(())
}

fn failover(f: &mut Formatter<'_>, of: &failover::Measured) -> Result {
    let failover::Measured { agents, tasks, tasks_lost, session_timeout_s, takeovers, .. } = of;
    writeln!(
        f,
        "  {} kills, {agents} agents, {tasks} tasks, {tasks_lost} lost; session timeout {session_timeout_s} s",
        takeovers.len()
    )?;
    let all = |metric: fn(&Takeover) -> f64| takeovers.iter().map(metric).collect::<Vec<_>>();
    let metrics = [
        ("the next leader is elected", all(|of| of.elected_s)),
        ("it serves", all(|of| of.serving_s)),
        ("its first offer is used", all(|of| of.offer_s)),
        ("until all agents are back", all(|of| of.all_agents_s)),
        ("CPU time of the next leader", all(|of| of.cpu_s)),
        ("memory of the next leader, MiB", all(|of| of.memory.rss_mib)),
    ];
    for (what, mut all) in metrics {
        all.sort_by(f64::total_cmp);
        // The nearest rank, as few as the samples are.
        let rank = |percent: usize| all.get((all.len() * percent).div_ceil(100).max(1) - 1);
        let [median, p99] = [50, 99].map(|percent| rank(percent).copied().unwrap_or_default());
        writeln!(f, "  {what:<32} p50 {median:>7.2}, p99 {p99:>7.2}")?;
    }
    writeln!(f, "  the last leader has {:.0} MiB in the end", of.later_rss_mib)
}

fn agent_restart(f: &mut Formatter<'_>, of: &agent_restart::Measured) -> Result {
    writeln!(
        f,
        "  {} containers: serves after {}, linked after {}; {} counters set back",
        of.containers,
        ms(&of.serving),
        ms(&of.linked),
        of.counters_set_back
    )
}

fn criterion(f: &mut Formatter<'_>, all: &[criterion::Measured]) -> Result {
    all.iter().try_for_each(|one| {
        let (low, high) = one.mean_ns_95;
        writeln!(
            f,
            "  {:<32} mean {:>9.0} (95 %: {low:.0} to {high:.0}), median {:.0}",
            one.name, one.mean_ns, one.median_ns
        )
    })
}

fn switch(f: &mut Formatter<'_>, of: &switch_cost::Measured) -> Result {
    writeln!(
        f,
        "  net {:.1} (rounds from {:.1} to {:.1}); empty program {:.1}, ours {:.1}; {} rounds, {} switches",
        of.net_ns, of.net_min_ns, of.net_max_ns, of.empty_ns, of.sched_ns, of.rounds, of.switches
    )
}

fn agent(f: &mut Formatter<'_>, of: &agent_cost::Measured) -> Result {
    let mib = |value: Option<f64>| value.map_or_else(|| "?".to_owned(), |mib| format!("{mib:.1}"));
    for window in &of.windows {
        writeln!(
            f,
            "  {} tasks, {} lent, {} services of others: {:.3} % of a core, RSS {:.1} MiB (anonymous {:.1}, Pss {}); \
             allocator {:.3} %; {:.0} s",
            of.tasks,
            window.lent_tasks,
            window.services,
            window.cpu_percent,
            window.memory.rss_mib,
            window.memory.rss_anon_mib,
            mib(window.memory.pss_mib),
            window.allocator_cpu_percent,
            window.seconds,
        )?;
    }
    writeln!(
        f,
        "  beside it: {} supervisors, RSS {:.1} MiB together (Pss {}); allocator RSS {:.1} MiB; measurement mode {}",
        of.supervisors,
        of.supervisors_memory.rss_mib,
        mib(of.supervisors_memory.pss_mib),
        of.allocator_memory.rss_mib,
        of.measurement_mode
    )
}
