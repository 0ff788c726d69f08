//! Reserved but idle resources are offered as revocable, and reclaimed when their owner needs them.

use headroom_test_support::skip;
use std::{
    fs,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use headroom_tests::{Cluster, Json, Settings, Started, can_run, wait_for, wait_until};
use nix::sys::signal::Signal;

/// The node reports more CPUs than the machine has, so that some are idle even while other programs
/// run.
const AGENT: &str =
    "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";
/// Keeps every CPU busy as long as the file `busy` is in its sandbox.
const SERVICE: &str = "echo ready; burn() { while [ -e busy ]; do :; done; }; \
    while :; do if [ -e busy ]; then \
    for cpu in $(seq $(nproc)); do burn & done; wait; fi; sleep 0.02; done";
const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster with a service that reserves most of the node and sleeps. The agent knows it long
/// enough to forecast its usage.
struct Idle {
    cluster: Cluster,
    service: Option<Started>,
    busy: PathBuf,
}

impl Idle {
    fn start(settings: Settings) -> Self {
        let cluster = Cluster::up(&settings.agent(AGENT));
        let line = ["--cpus", "63", "--role", "web", "--", "sh", "-c", SERVICE];
        let service = cluster.run_named("service", &line);
        let output = wait_for("the sandbox", || cluster.sandbox_file("stdout"));
        wait_until("the task is ready", || service.out().contains("ready"));
        let busy = output.with_file_name("busy");
        wait_until("idle resources are available as revocable", || {
            cluster.node()["lendable"]["cpus"].as_f64() > Some(4.0)
        });
        Self { cluster, service: Some(service), busy }
    }

    /// Waits until a lent task uses a CPU. Returns false, and prints the reason, if other programs
    /// keep the machine too busy.
    fn is_used_by(&self, lent: &str) -> bool {
        let until = Instant::now() + TIMEOUT;
        let mut elsewhere = Vec::new();
        while self.cluster.task(lent)["used"]["cpus"].as_f64() < Some(0.3) {
            elsewhere.push(self.used_elsewhere());
            if Instant::now() > until {
                let mean = elsewhere.iter().sum::<f64>() / elsewhere.len() as f64;
                assert!(mean > 0.3, "{lent} got no CPU, and {mean} CPUs were used elsewhere");
                skip!("{mean:.1} CPUs are busy with other work: nothing to lend");
                return false;
            }
            sleep(Duration::from_millis(200));
        }
        true
    }

    /// CPUs used by programs other than the test's tasks.
    fn used_elsewhere(&self) -> f64 {
        let node = self.cluster.node();
        let ours = |name| self.cluster.task(name)["used"]["cpus"].as_f64().unwrap_or(0.0);
        node["used"]["cpus"].as_f64().unwrap_or(0.0) - ours("service") - ours("batch")
    }

    fn end(&mut self, batch: Started) {
        for run in [batch, self.service.take().expect("a service")] {
            run.signal(Signal::SIGINT);
            let _ = run.done();
        }
        self.cluster.wait_until_empty();
    }
}

/// Checks the quality metrics of forecasts. Those for 3 s ahead have been judged by now, those for
/// an hour ahead have not.
fn check_forecast_quality(cluster: &Cluster) {
    let of = |resource: &str, horizon_ms: u64| {
        let node = cluster.node();
        let all = node["forecast_quality"].as_array().cloned().unwrap_or_default();
        let one = |q: &Json| q["resource"] == resource && q["horizon_ms"] == horizon_ms;
        all.into_iter().find(one).unwrap_or_default()
    };
    wait_until("forecasts of CPU are judged", || of("cpus", 3_000)["forecasts"].is_number());
    let cpus = of("cpus", 3_000);
    for metric in ["violation_rate", "severity", "savings", "held_per_used", "peak"] {
        assert!(cpus[metric].is_number(), "{metric}: {cpus}");
    }
    assert_eq!((&cpus["target"], &cpus["reason"]), (&0.01.into(), &Json::Null), "{cpus}");
    let memory = of("memory", 3_600_000);
    assert!(memory["violation_rate"].is_null() && memory["savings"].is_null(), "{memory}");
    assert!(memory["reason"].as_str().is_some_and(|why| !why.is_empty()), "{memory}");
    let page = cluster.headroom(&["lending"]).out;
    assert!(page.contains("(aim 1.00%)"), "{page}");
}

#[test]
fn idle_resources_are_offered_and_reclaimed_under_pressure() {
    if !can_run() {
        return;
    }
    let mut idle = Idle::start(Settings::quick());
    let set = idle.cluster.headroom(&["role", "set", "batch", "--opportunistic", "true"]);
    assert_eq!(set.code, 0, "{set:?}");
    // The framework does not accept revocable offers, and its task needs more than is unreserved.
    let line = ["--cpus", "2", "--role", "batch", "--", "sh", "-c", "while :; do :; done"];
    let batch = idle.cluster.run_named("batch", &line);
    let task = idle.cluster.task("batch");
    assert_eq!(task["revocable"], true, "{task}");
    assert_eq!(idle.cluster.task("service")["revocable"], false);
    let node = idle.cluster.node();
    assert_eq!(node["lent"]["cpus"], 2.0, "{node}");
    assert_eq!(node["requested"]["cpus"], 63.0, "{node}");

    if !idle.is_used_by("batch") {
        return idle.end(batch);
    }
    fs::write(&idle.busy, "").expect("busy");
    wait_until("the owner has its CPUs", || {
        let owner = idle.cluster.task("service")["used"]["cpus"].as_f64();
        let lent = idle.cluster.task("batch")["used"]["cpus"].as_f64();
        owner.zip(lent).is_some_and(|(owner, lent)| owner > 5.0 * lent)
    });
    wait_until("revocable offers stop", || idle.cluster.node()["lending"] == false);
    assert_eq!(idle.cluster.task("batch")["state"], "running", "the task waits and is not killed");

    fs::remove_file(&idle.busy).expect("calm");
    check_forecast_quality(&idle.cluster);
    if idle.is_used_by("batch") {
        wait_until("revocable offers resume", || idle.cluster.node()["lending"] == true);
    }
    idle.end(batch);
}

#[test]
fn only_eligible_frameworks_get_revocable_offers_and_why_explains_it() {
    if !can_run() {
        return;
    }
    // Other tests may keep the real CPUs busy, and the node must lend all the same.
    let mut idle = Idle::start(Settings::quick().agent("reclaim = \"off\"\n"));
    let line = ["--cpus", "2", "--name", "plain", "--", "true"];
    let plain = idle.cluster.start(&[&["run", "--memory", "64MiB"], &line[..]].concat());
    let why = wait_for("headroom why knows the task", || {
        let why = idle.cluster.headroom(&["why", "plain", "--json"]);
        (why.code == 5).then(|| why.json())
    });
    assert_eq!((&why["waiting"], &why["impossible"]), (&true.into(), &false.into()), "{why}");
    let reason = why["agents"][0]["reason"].as_str().unwrap_or_default();
    assert!(reason.contains("CPU"), "{why}");
    assert_eq!(idle.cluster.headroom(&["why", "service"]).code, 0, "the task runs");
    // The task starts once its role gets revocable resources.
    let set = idle.cluster.headroom(&["role", "set", "*", "--opportunistic", "true"]);
    assert_eq!(set.code, 0, "{set:?}");
    let done = plain.done();
    assert_eq!(done.code, 0, "{done:?}");
    // A framework that accepts only revocable resources gets them.
    let lent = idle.cluster.run(&["--revocable", "--cpus", "3", "--name", "lent", "--", "true"]);
    assert_eq!(lent.code, 0, "{lent:?}");
    assert_eq!(idle.cluster.task("lent")["revocable"], true);
    let batch = idle.cluster.run_named("batch", &["--revocable", "--", "sleep", "1000"]);
    idle.end(batch);
}
