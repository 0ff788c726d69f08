//! A server that lends only at some hours.

use super::stop_agent;
use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;
use std::time::{SystemTime, UNIX_EPOCH};

const OPEN_S: u64 = 8;
const CYCLE_S: u64 = 11;

/// Logs the time ten times a second, and saves its sum only when it is told to. It finishes in its third attempt.
const JOB: &str = "import json, os, signal, time
state = json.load(open('state/s')) if os.path.exists('state/s') else {'steps': 0, 'sum': 0, 'times': [], 'runs': 0}
state['runs'] += 1
end = time.time() + (1 if state['runs'] >= 3 else 600)
stop = []
signal.signal(signal.SIGUSR1, lambda *_: stop.append(1))
while not stop and time.time() < end:
    state['steps'] += 1
    state['sum'] += state['steps']
    state['times'].append(time.time())
    time.sleep(0.1)
json.dump(state, open('state/s' if stop else 'result', 'w'))
";

fn period(start_s: u64, length_s: u64) -> String {
    let clock = |s: u64| format!("{}:{:02}:{:02}", s / 3_600 % 24, s / 60 % 60, s % 60);
    format!("{}-{}", clock(start_s), clock(start_s + length_s))
}

fn hours(periods: &[String]) -> String {
    format!("lending_time_zone = 'UTC'\nlending_hours = {periods:?}")
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs()
}

#[test]
fn a_job_goes_on_from_its_checkpoint_in_each_period_and_runs_in_no_other_time() {
    needs!(Python);
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, &hours(&[period(now_s() + 7_200, 60)]));
    cluster.laptop.shell("ann").write_file("job.py", JOB);
    // More than three, because a busy machine may start the job late.
    let starts: Vec<_> = (0..20).map(|number| now_s() + 4 + number * CYCLE_S).collect();
    cluster.laptop.shell("ann").out(
        "headroom run --queue -n nights --checkpoint state --signal USR1 -o result --upload job.py python3 job.py",
    );
    cluster
        .laptop
        .shell("ann")
        .until("headroom why nights | grep 'outside of its lending hours, until'");
    cluster.join(0, &hours(&starts.iter().map(|start| period(*start, OPEN_S)).collect::<Vec<_>>()));
    let ann = cluster.laptop.shell("ann");
    let result = ann
        .run("headroom wait nights >&2; headroom job fetch nights >&2; cat nights/result")
        .json();
    let steps = result["steps"].as_u64().unwrap();
    assert_eq!(result["sum"], steps * (steps + 1) / 2);
    let period_of = |time: &serde_json::Value| {
        let second = time.as_f64().unwrap() as u64;
        starts
            .iter()
            .position(|start| (*start..start + OPEN_S).contains(&second))
            .expect("a time in a period")
    };
    let mut periods: Vec<_> = result["times"].as_array().unwrap().iter().map(period_of).collect();
    periods.dedup();
    assert!(periods.len() >= 3, "{periods:?}");
    ann.out("headroom inspect nights | grep 'lending hours end'");
}

#[test]
fn a_job_prefers_a_node_whose_hours_outlast_it() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    for (node, length_s) in [(0, 1_800), (1, 36_000)] {
        cluster.join(node, &hours(&[period(now_s() - 600, length_s)]));
    }
    let ann = cluster.laptop.shell("ann");
    ann.until("[ $(headroom lending --json | grep -o '\"lending\":true' | wc -l) = 2 ]");
    ann.out("headroom run -n long --array 1-8 --max-time 2h hostname; headroom wait long");
    assert_eq!(ann.out("headroom job logs long | grep -o 'node[12]$' | sort -u"), "node2");
}

#[test]
fn the_hours_end_without_an_agent() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("ann").out("headroom run --queue -n late --grace 0s sleep 600");
    cluster.nodes[0].shell("root").until("headroom ps --local=state -q | grep late");
    cluster.join(0, &hours(&[period(now_s() - 600, 608)]));
    stop_agent(&cluster);
    cluster.nodes[0].shell("root").until("headroom ps --local=state | grep 'no tasks run'");
    cluster.join(0, "");
    cluster.laptop.shell("ann").until("headroom inspect late | grep 'lending hours'");
}

#[test]
fn a_task_that_is_paused_at_the_end_keeps_what_it_had_saved() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    let job = "cat state/saved && exit; echo kept > state/saved; echo ready; sleep 600";
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!("headroom run --queue -n frozen --grace 1s --checkpoint state sh -c '{job}'"));
    ann.until("headroom logs frozen | grep ready");
    cluster.nodes[0].shell("root").out("headroom lending pause --local=state");
    cluster.join(0, &hours(&[period(now_s() - 600, 608)]));
    cluster.laptop.shell("ann").until("headroom inspect frozen | grep 'could not save its work'");
    cluster.join(1, "");
    cluster.laptop.shell("ann").out("headroom wait frozen; headroom logs frozen | grep kept");
}
