//! Makes a release's folder: a cluster with one of everything that is stored.
//!
//! It uses only what release 0.1.0 has, so that the programs of any release can be recorded:
//! `HEADROOM_TEST_PROGRAMS` is their directory.

use super::said::said;
use headroom_tests::{Cluster, Json, MesosFramework, Settings, wait_until};
use serde_json::json;
use std::{fs, path::Path, process::Command};

pub(crate) const NODE: &str = "node7";
const EXECUTOR: &str = include_str!("../../../releases/executor.py");
const OPERATORS: [&[&str]; 7] = [
    &["role", "set", "web", "--weight", "3", "--opportunistic", "true"],
    &["quota", "set", "web", "--guarantee", "cpus=0.25,memory=64MiB", "--limit", "cpus=8"],
    &["quota", "set", "batch", "--limit", "cpus=4"],
    &["reserve", NODE, "db", "cpus=0.25,memory=64MiB,disk=64MiB"],
    &["reserve", NODE, "db/orders", "disk=32MiB", "--of", "db"],
    &["volume", "create", NODE, "db", "orders-1", "16MiB"],
    &["maintenance", "schedule", "node8", "--in", "1000h", "--for", "1h"],
];

pub(crate) fn record(folder: &Path, settings: &Settings) {
    let mut cluster = Cluster::start_separately(settings);
    for line in OPERATORS {
        let done = cluster.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
    }
    let info =
        json!({"user": "root", "name": "store", "failover_timeout": 1e6, "checkpoint": true});
    let stream = MesosFramework::subscribe(cluster.address(), &info).expect("subscribed");
    launch(&cluster, &stream);
    let mut info = info;
    info["id"] = json!({"value": stream.id()});
    // The framework acknowledges nothing. So all updates wait for it.
    let ended = |name: &str, state: &str| cluster.task(name)["state"] == state;
    wait_until("the tasks end", || {
        ended("done", "finished") && ended("own", "finished") && ended("failed", "failed")
    });
    wait_until("one runs", || ended("long", "running"));
    drop(stream);
    let cluster_said = said(&cluster);
    cluster.kill_agent();
    cluster.kill_allocator();
    let data = "YSByZXN1bHQ=";
    let update = |task: &str, state: &str| json!({"task_id": {"value": task}, "state": state});
    let own = json!({
        "task_id": {"value": "own"}, "state": "TASK_FINISHED", "message": "in my own words", "data": data
    });
    // The node has restarted until somebody opens the directory.
    let updates = [
        update("done", "TASK_FINISHED"),
        update("failed", "TASK_FAILED"),
        update("long", "TASK_LOST"),
        own,
    ];
    let frameworks = json!([{"info": info, "updates": updates}]);
    write(
        folder,
        &cluster,
        &json!({"hostname": NODE, "cluster": cluster_said, "frameworks": frameworks}),
    );
}

fn write(folder: &Path, cluster: &Cluster, said: &Json) {
    fs::create_dir_all(folder).expect("a folder");
    let text = serde_json::to_string_pretty(said).expect("JSON") + "\n";
    fs::write(folder.join("said.json"), text).expect("written");
    let mut pack = Command::new("tar");
    pack.arg("--create").arg("--xz").arg("--file").arg(folder.join("state.tar.xz"));
    // Forecasts are learnt again.
    pack.args(["--exclude", "forecast.json", "--owner", "0", "--group", "0"]);
    pack.arg("--directory").arg(cluster.workspace.state()).args(["allocator", "agent"]);
    assert!(pack.status().expect("tar").success());
}

fn launch(cluster: &Cluster, stream: &MesosFramework) {
    let offer = loop {
        let event = stream.event(headroom_tests::LONG).expect("an offer");
        if let Some(offer) = event["offers"]["offers"].get(0) {
            break offer.clone();
        }
    };
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let resources = |cpus: f64| json!([scalar("cpus", cpus), scalar("mem", 32.0)]);
    let task = |name: &str| {
        let resources = resources(0.05);
        json!({
            "name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"], "resources": resources
        })
    };
    let command = |name: &str, line: &str| {
        let mut task = task(name);
        task["command"] = json!({"value": line});
        task
    };
    let script = cluster.workspace.write("executor.py", EXECUTOR);
    let mut own = task("own");
    own["executor"] = json!({
        "executor_id": {"value": "worker"},
        "command": {"value": format!("exec python3 {}", script.display())},
        "resources": resources(0.05),
    });
    let tasks = [
        command("done", "true"),
        command("failed", "exit 3"),
        command("long", "sleep 100000"),
        own,
    ];
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": tasks}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch], "filters": {}});
    stream.call(json!({"type": "ACCEPT", "accept": accept})).expect("accepted");
}
