//! Metrics and JSON fields, as a cluster with one of everything answers them.

use super::Surface;
use headroom_tests::{Cluster, Json, Settings, get, get_json, wait_or};

const METRIC: &str = "metric ";
const FIELD: &str = "json ";
/// These hold an object or null, depending on the machine and the time.
const OPTIONAL: [&str; 3] = ["cpu_day_peak", "drain", "attributes"];
const OPERATORS: [&[&str]; 4] = [
    &["role", "set", "web", "--weight", "3"],
    &["quota", "set", "web", "--limit", "cpus=8"],
    &["reserve", "node7", "db", "cpus=0.25,memory=64MiB"],
    &["maintenance", "schedule", "node8", "--in", "1000h", "--for", "1h"],
];
const RUN: [&str; 6] = ["run", "--detach", "--cpus", "0.1", "--memory", "32MiB"];
const COMMANDS: [&[&str]; 12] = [
    &["status"],
    &["ps"],
    &["roles"],
    &["quota", "list"],
    &["reservations"],
    &["agents"],
    &["maintenance"],
    &["frameworks"],
    &["lending"],
    &["version"],
    &["why", "long"],
    &["kill", "short"],
];
const OF_ALLOCATOR: [&str; 6] =
    ["/state", "/slaves", "/frameworks", "/tasks", "/roles", "/version"];
const OF_AGENT: [&str; 3] = ["/state", "/containers", "/version"];

pub(crate) fn is_one(line: &str) -> bool {
    line.starts_with(METRIC) || line.starts_with(FIELD)
}

/// Asks until all of `known` has come: some metrics need a few steps.
pub(crate) fn all(known: &Surface) -> Surface {
    let cluster = Cluster::start_separately(&Settings::quick().agent("hostname = \"node7\"\n"));
    for line in OPERATORS {
        let done = cluster.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
    }
    // One stays while the other one is killed. They use a little CPU: some metrics are ratios of that.
    let busy = "while :; do sleep 0.01; done";
    for name in ["long", "short"] {
        let line = [&RUN[..], &["--name", name, "--", "sh", "-c", busy]].concat();
        let done = cluster.headroom(&line);
        assert_eq!(done.code, 0, "{done:?}");
        let _ = cluster.wait_for_state(name, "running");
    }
    let mut found = Surface::new();
    // The caller says what is missing.
    let _ = wait_or(|| {
        found.extend(ask(&cluster));
        known.is_subset(&found)
    });
    found
}

fn ask(cluster: &Cluster) -> Surface {
    let mut found = Surface::new();
    for command in COMMANDS {
        let done = cluster.headroom(&[command, &["--json"]].concat());
        // The task is ended only once.
        let Some(first) = done.out.lines().next().filter(|_| done.code == 0) else { continue };
        let answer = serde_json::from_str(&done.out).or_else(|_| serde_json::from_str(first));
        fields(&command[..1].join(" "), &answer.expect("JSON"), 0, &mut found);
    }
    let agent = cluster.agent_address();
    for (name, address, paths) in
        [("allocator", cluster.address(), &OF_ALLOCATOR[..]), ("agent", &agent, &OF_AGENT[..])]
    {
        for path in paths {
            fields(&format!("{name}{path}"), &get_json(address, path), 0, &mut found);
        }
        let metrics = get_json(address, "/metrics/snapshot");
        let names = metrics.as_object().expect("metrics").keys();
        // Those of single frameworks have their names.
        let names = names.filter(|name| !name.contains("/frameworks/"));
        found.extend(names.map(|metric| format!("{METRIC}{name} {metric}")));
    }
    let (_, text) = get(cluster.address(), "/metrics");
    let text = String::from_utf8(text).expect("a text");
    // Programs of others are there or not; tests/tests/idle/main.rs brings one and looks for these.
    let kinds = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    // So are limits on lent work, and tasks with I/O.
    let optional = ["headroom_owner_", "headroom_guard_", "headroom_tasks_"];
    let kinds = kinds.filter(|kind| !optional.iter().any(|prefix| kind.starts_with(prefix)));
    found.extend(kinds.map(|kind| format!("{METRIC}{kind}")));
    found
}

/// Adds the fields of a record, of the records in its lists, and of the objects in those.
fn fields(place: &str, value: &Json, depth: usize, found: &mut Surface) {
    match value {
        Json::Object(all) if depth <= 2 => {
            for (name, value) in all {
                let place = format!("{place}.{name}");
                found.insert(format!("{FIELD}{place}"));
                if !OPTIONAL.contains(&name.as_str()) {
                    fields(&place, value, depth + 1, found);
                }
            }
        }
        Json::Array(all) if depth <= 1 => {
            all.iter().for_each(|one| fields(&format!("{place}[]"), one, depth, found));
        }
        _ => {}
    }
}
