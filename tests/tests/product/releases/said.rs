//! What a release says of its cluster, and what of it another one lacks.

use headroom_tests::{Cluster, Json, LONG, MesosFramework};
use serde_json::{Map, json};

/// Commands, the name of their list, and the fields that a restart does not change.
const COMMANDS: [(&[&str], &str, &[&str]); 6] = [
    (&["roles"], "roles", &["name", "weight", "opportunistic"]),
    (&["quota", "list"], "quotas", &["role", "guarantee", "limit"]),
    (
        &["reservations"],
        "reservations",
        &["agent_id", "hostname", "roles", "fixed", "volume", "resources"],
    ),
    (&["agents"], "agents", &["agent_id", "hostname", "standing", "drain"]),
    (&["maintenance"], "machines", &["hostname", "ip", "state", "start_unix_ms", "duration_ms"]),
    (&["frameworks"], "frameworks", &["framework_id", "name", "role"]),
];
/// What an update says of a task, whatever the agent's address.
const STATUS: [&str; 4] = ["task_id", "state", "message", "data"];

fn only(record: &Json, fields: &[&str]) -> Json {
    let found =
        fields.iter().filter_map(|name| Some(((*name).to_owned(), record.get(*name)?.clone())));
    Json::Object(found.collect())
}

/// Roles, quotas, reservations with volumes, agents, maintenance and frameworks.
pub(crate) fn said(cluster: &Cluster) -> Json {
    let lists = COMMANDS.iter().map(|(command, name, fields)| {
        let done = cluster.headroom(&[*command, &["--json"]].concat());
        assert_eq!(done.code, 0, "{done:?}");
        let listing = done.json();
        let records = listing[*name].as_array().expect("a list").iter();
        ((*name).to_owned(), records.map(|record| only(record, fields)).collect())
    });
    Json::Object(lists.collect::<Map<_, _>>())
}

/// What `then` has and `now` lacks, each with its place. `now` may have more.
pub(crate) fn missing(then: &Json, now: &Json) -> Vec<String> {
    match (then, now) {
        (Json::Object(then), Json::Object(now)) => {
            let inner = then.iter().flat_map(|(name, value)| {
                let lacks = missing(value, now.get(name).unwrap_or(&Json::Null));
                lacks.into_iter().map(move |one| format!("{name}: {one}"))
            });
            inner.collect()
        }
        (Json::Array(then), Json::Array(now)) => {
            let is_there = |one: &&Json| now.iter().any(|other| missing(one, other).is_empty());
            then.iter().filter(|one| !is_there(one)).map(Json::to_string).collect()
        }
        _ if then == now => Vec::new(),
        _ => vec![then.to_string()],
    }
}

/// Subscribes as the framework, and acknowledges all updates that wait for it. Returns the last one of each task.
pub(crate) fn last_updates(address: &str, framework: &Json) -> Json {
    let stream = MesosFramework::subscribe(address, &framework["info"]).expect("subscribed");
    let tasks = framework["updates"].as_array().expect("updates").len();
    let mut last = Map::new();
    let has_ended = |update: &Json| {
        let state = update["state"].as_str().unwrap_or_default();
        !["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"].contains(&state)
    };
    while last.values().filter(|update| has_ended(update)).count() < tasks {
        let event = stream.event(LONG).unwrap_or_else(|why| panic!("{why:?} after {last:#?}"));
        let status = &event["update"]["status"];
        let Some(name) = status["task_id"]["value"].as_str() else { continue };
        last.insert(name.to_owned(), only(status, &STATUS));
        if let Some(uuid) = status.get("uuid") {
            let acknowledge = json!({
                "agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": uuid
            });
            let call = json!({"type": "ACKNOWLEDGE", "acknowledge": acknowledge});
            stream.call(call).expect("acknowledged");
        }
    }
    last.into_iter().map(|(_, update)| update).collect()
}
