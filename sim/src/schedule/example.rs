//! The built-in example of `headroom simulate schedule`: services that are mostly idle, and a stream of batch jobs.

use super::{
    output::new_table,
    summary::Summary,
    workload::{Job, Profile, Workload},
};

pub(super) const NODES: usize = 4;
const MINUTE_MS: u64 = 60_000;
const WORKLOAD: &str = "\
For 8 hours, 3 services each reserve 16 CPUs. Each uses 3, except for 20 minutes in which it needs all.
Meanwhile a batch job arrives every 2 minutes, 200 in all. Each computes on 4 CPUs for 15 minutes.";

pub(super) fn workload() -> Workload {
    let services = (0..3).map(|number| {
        let peak_minute = 240 + 70 * number;
        job(
            format!("service-{number}"),
            0,
            16,
            &[(peak_minute, 3), (20, 16), (460 - peak_minute, 3)],
        )
    });
    let batch =
        (0..200).map(|number| job(format!("batch-{number}"), 20 + 2 * number, 4, &[(15, 4)]));
    Workload { jobs: services.chain(batch).collect(), ..Workload::default() }
}

/// `usage`: periods, each with its minutes and CPUs.
fn job(name: String, minute: u64, cpus: u64, usage: &[(u64, u64)]) -> Job {
    let mut profile = Profile::default();
    for (minutes, cpus) in usage {
        profile.push(minutes * MINUTE_MS, cpus * 1_000);
    }
    Job {
        name,
        submitted_ms: minute * MINUTE_MS,
        request_cpus_milli: cpus * 1_000,
        profile,
        memory: None,
    }
}

pub(super) fn compare(off: &Summary, on: &Summary, as_json: bool) -> String {
    if as_json {
        return format!("{}\n", serde_json::json!({ "lending_off": off, "lending_on": on }));
    }
    let delay =
        |of: &Summary| of.delay.map_or("-".into(), |it| format!("{:.0} min", it.mean_s / 60.0));
    let mut table = new_table(&["SIMULATED", "LENDING OFF", "LENDING ON"]);
    let mut row = |name: &str, value: &dyn Fn(&Summary) -> String| {
        table.add_row([name.to_owned(), value(off), value(on)]);
    };
    row("mean delay of a job", &delay);
    row("CPU-hours lent", &|of| format!("{:.0}", of.lent_cpu_hours));
    row("CPUs held / CPUs used", &|of| {
        of.held_over_used.map_or("-".into(), |it| format!("{it:.2}"))
    });
    row("lent jobs preempted or moved", &|of| (of.evictions + of.moves).to_string());
    row("work lost by that", &|of| format!("{:.1} %", of.lost_share * 100.0));
    format!(
        "The built-in example has {} nodes of {} CPUs; --trace replays your own jobs.\n{WORKLOAD}\n\n{table}\n\n\
         In this simulation, a job is delayed by {} on average without lending, and by {} with it.\n",
        on.nodes,
        on.node_cpus,
        delay(off),
        delay(on)
    )
}
