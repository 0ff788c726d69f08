//! What a framework with a token can't launch, over Mesos' API.

use super::{callers::Answer, world::World};
use headroom_tests::{Cluster, Daemon, Json, LONG, MesosFramework, free_port, program, wait_until};
use serde_json::json;
use std::{collections::BTreeMap, net::TcpStream};

/// What is wrong with a task, the part of its description, and words of the refusal.
fn launches() -> Vec<(&'static str, Json, &'static str)> {
    let command = |user: &str| json!({"value": "id", "user": user});
    let docker = |info: Json| json!({"type": "DOCKER", "docker": info});
    let mount = |path: &str| json!([{"container_path": "/x", "host_path": path, "mode": "RW"}]);
    let executor = json!({"executor_id": {"value": "e"}, "command": command("root")});
    let check = json!({"type": "COMMAND", "command": {"command": command("root")}});
    let health = json!({"type": "COMMAND", "command": command("root")});
    let root = "spark may not run tasks as root";
    let docker_right = "spark may not use Docker";
    let privileged = json!({"image": "busybox", "privileged": true});
    let socket = json!({"type": "DOCKER", "docker": {"image": "busybox"}, "volumes": mount("/run/docker.sock")});
    vec![
        ("a command of root", json!({"command": command("root")}), root),
        ("a command of user 0", json!({"command": command("0")}), "spark may not run tasks as 0"),
        ("an executor of root", json!({"executor": executor}), root),
        ("a check of root", json!({"command": command("nobody"), "check": check}), root),
        (
            "a health check of root",
            json!({"command": command("nobody"), "health_check": health}),
            root,
        ),
        (
            "a container",
            json!({"command": command(""), "container": docker(json!({"image": "busybox"}))}),
            docker_right,
        ),
        (
            "a privileged container",
            json!({"command": command(""), "container": docker(privileged)}),
            docker_right,
        ),
        (
            "a container with Docker's socket",
            json!({"command": command(""), "container": socket}),
            docker_right,
        ),
        (
            "a mount of the node's /etc",
            json!({"command": command(""), "container": {"type": "MESOS", "volumes": mount("/etc")}}),
            docker_right,
        ),
    ]
}

/// Launches all of them, with the words that each refusal should have.
pub(crate) fn try_all(world: &World) -> Vec<(String, &'static str, Answer)> {
    world.elsewhere(|| {
        let address = format!("127.0.0.1:{}", free_port());
        let _proxy = proxy(&world.cluster, &address);
        let mut tried = Vec::new();
        let mut subscribes = |what: &str, info: Json, words| {
            let refused = MesosFramework::subscribe(&address, &info);
            let is_refused = refused.is_err();
            let said = refused.err().unwrap_or_default();
            tried.push((what.to_owned(), words, Answer { is_refused, said }));
        };
        let framework = |role: &str, user: &str| json!({"name": "f", "user": user, "role": role});
        subscribes(
            "a framework in another role",
            framework("ops", ""),
            "spark may not use the role ops",
        );
        subscribes(
            "a framework of root",
            framework("eng", "root"),
            "spark may not run tasks as root",
        );
        let id = json!({"value": world.named("{framework}")});
        let mut taken = framework("eng", "");
        taken["id"] = id;
        subscribes("a framework of somebody else", taken, "only its owner and operators");
        tried.extend(launch(&address, &framework("eng", "")));
        tried
    })
}

fn launch(address: &str, info: &Json) -> Vec<(String, &'static str, Answer)> {
    let framework = MesosFramework::subscribe(address, info).expect("subscribed");
    let (offer, launches) = (offer_of(&framework), launches());
    let tasks = launches.iter().enumerate().map(|(number, (name, part, _))| {
        let id = json!({"value": number.to_string()});
        let mut task = json!({"name": name, "task_id": id, "agent_id": offer["agent_id"]});
        task["resources"] = resources();
        part.as_object().into_iter().flatten().for_each(|(key, value)| task[key] = value.clone());
        if let Some(executor) = task.get_mut("executor") {
            executor["resources"] = resources();
        }
        task
    });
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": tasks.collect::<Vec<_>>()}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch]});
    framework.call(json!({"type": "ACCEPT", "accept": accept})).expect("accepted");
    let mut ends = BTreeMap::new();
    while ends.len() < launches.len() {
        let event = framework.event(LONG).expect("an update");
        let status = &event["update"]["status"];
        if let Some(task) = status["task_id"]["value"].as_str() {
            ends.entry(task.to_owned()).or_insert_with(|| status.clone());
        }
    }
    let reported = launches.into_iter().enumerate().map(|(number, (name, _, words))| {
        let status = &ends[&number.to_string()];
        let said = status["message"].as_str().unwrap_or_default().to_owned();
        let is_refused = status["state"] == "TASK_ERROR";
        (format!("launches {name}"), words, Answer { is_refused, said })
    });
    reported.collect()
}

/// The first offer.
pub(crate) fn offer_of(framework: &MesosFramework) -> Json {
    loop {
        let event = framework.event(LONG).expect("an offer");
        if let Some(offer) = event["offers"]["offers"].get(0) {
            return offer.clone();
        }
    }
}

/// Those of a small task.
pub(crate) fn resources() -> Json {
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    json!([scalar("cpus", 0.01), scalar("mem", 32.0)])
}

/// It speaks to the cluster with the token `spark`, and to the test as Mesos would.
pub(crate) fn proxy(cluster: &Cluster, address: &str) -> Daemon {
    let place = |name| cluster.workspace.path().join(name);
    let mut command = program("headroom");
    command.args(["--address", cluster.address(), "proxy", "--listen", address]);
    command.env("HEADROOM_CREDENTIAL", place("spark")).env("HEADROOM_CA", place("ca.pem"));
    let proxy = Daemon::start(command, &place("proxy.log"));
    wait_until("the proxy listens", || TcpStream::connect(address).is_ok());
    proxy
}
