//! Tests the trial's verdicts with made-up windows.

use std::collections::BTreeMap;
use std::time::Duration;

use headroom_proto::v1::Cluster;

use super::report::Report;
use super::resources::{Resource, Resources, clearly_harmed};
use super::window::{Activity, Answers, Pair, Window};
use crate::output::Output;

/// A database in a window of 5 s.
const QUIET: Activity = Activity {
    cpu_s: 0.5,
    wait_s: Some(0.005),
    disk_wait_s: Some(0.3),
    disk_requests: Some(1_000.0),
    fsync_wait_s: Some(0.5),
    fsyncs: Some(500.0),
    refaults: Some(0.0),
    network_bytes: Some(5e6),
};

fn window(activity: Activity) -> Window {
    let wait_s = activity.wait_s.unwrap_or_default();
    Window {
        waited: BTreeMap::from([("db".to_owned(), wait_s / (wait_s + activity.cpu_s))]),
        activity: BTreeMap::from([("db".to_owned(), activity)]),
        ..Window::default()
    }
}

/// `beside` gets a factor that differs between the pairs.
fn pairs(beside: impl Fn(f64) -> Activity) -> Vec<Pair> {
    let pair = |noise| Pair { beside_lent: window(beside(noise)), alone: window(QUIET) };
    [1.0, 0.8, 1.3, 0.9, 1.1, 1.2].map(pair).to_vec()
}

fn cause(pairs: &[Pair], is_probe_harmed: bool) -> Option<(Resource, bool)> {
    let cause = Resources::of(pairs, 5.0).cause(pairs, is_probe_harmed)?;
    Some((cause.resource, cause.is_proven))
}

#[test]
fn the_resource_that_costs_most_time_is_named() {
    assert_eq!(cause(&pairs(|_| QUIET), false), None);
    let cpu = pairs(|noise| Activity { wait_s: Some(0.3 * noise), ..QUIET });
    assert_eq!(cause(&cpu, false), Some((Resource::Cpu, true)));

    let slow = |noise: f64| Activity {
        cpu_s: 0.05,
        wait_s: Some(0.03 * noise),
        fsync_wait_s: Some(4.5),
        fsyncs: Some(40.0 * noise),
        ..QUIET
    };
    assert_eq!(
        cause(&pairs(slow), false),
        Some((Resource::Disk, true)),
        "though it waits for CPUs"
    );
    let only_disk = pairs(|noise| Activity { wait_s: Some(0.0), ..slow(noise) });
    assert_eq!(clearly_harmed(&only_disk).as_deref(), Some("db"));

    let evicted = pairs(|noise| Activity {
        refaults: Some(20_000.0 * noise),
        disk_requests: Some(9_000.0),
        disk_wait_s: Some(3.5),
        ..QUIET
    });
    assert_eq!(cause(&evicted, false), Some((Resource::PageCache, true)));
}

#[test]
fn the_network_is_suspected_only_if_lent_tasks_use_it() {
    let mut slowed = pairs(|noise| Activity { network_bytes: Some(2e6 * noise), ..QUIET });
    assert_eq!(cause(&slowed, false), None);
    assert_eq!(cause(&slowed, true), Some((Resource::Cpu, false)));
    slowed[0].beside_lent.lent_network_bytes_per_s = 5e7;
    assert_eq!(cause(&slowed, false), Some((Resource::Network, false)));
}

#[test]
fn a_probe_is_reported_without_any_owner() {
    let window = |ms| Window {
        answers: Some(Answers { count: 80, failed: 0, p50_ms: Some(ms), p95_ms: Some(ms) }),
        lent_disk_bytes_per_s: 2e8,
        ..Window::default()
    };
    let pairs = [9.0, 9.5, 9.2].map(|ms| Pair { beside_lent: window(ms), alone: window(1.0) });
    let output = Output { json: false, color: false, color_errors: false };
    let page = Report::of("node7", Duration::from_secs(5), &pairs, None).page(output);
    assert!(page.contains("RESPONSE") && page.contains("probably the disk"), "{page}");
}

#[test]
fn a_step_of_a_second_allows_a_trial_of_30_seconds() {
    for (step, uptime_ms) in [(0, 900), (3, 3_950), (1_000, 1_001_700)] {
        let step = super::step_of(&Cluster { step, uptime_ms, ..Cluster::default() });
        assert!(step * super::STEPS <= super::SHORTEST && step.as_millis() >= 700, "{step:?}");
    }
}
