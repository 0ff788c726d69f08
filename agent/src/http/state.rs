//! `/state`: the agent and its tasks, with the keys of Mesos' agents.

use super::{
    resources::{less, sum, summary},
    response::{self, Jsonp},
    sources::Sources,
    status::MESOS_VERSION,
};
use crate::tasks::{TaskView, View};
use axum::{
    Router,
    extract::{Extension, State},
    response::Response,
    routing::any,
};
use headroom_agent_cgroups::Class;
use headroom_agent_runtime::containers::Command;
use headroom_authorization::Principal;
use headroom_proto::{
    mesos::{
        json::MesosJson,
        v1::{self as mesos, ExecutorInfo},
    },
    v1 as wire,
};
use headroom_server::users;
use prost::Message as _;
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, sync::Arc};

pub(super) fn router(sources: Sources) -> Router {
    Router::new().route("/state", any(state)).with_state(sources)
}

async fn state(
    State(sources): State<Sources>,
    Extension(principal): Extension<Principal>,
    jsonp: Jsonp,
) -> Response {
    match sources.view().await {
        Some(view) => jsonp.json(&whole(&sources, &seen_by(&principal, view))),
        None => response::unready(),
    }
}

fn whole(sources: &Sources, view: &View) -> Value {
    let about = &sources.about;
    let (hello, place) = (&about.hello, about.place(view));
    let total = hello.total.clone().unwrap_or_default();
    let reserved = by_role(&hello.reserved);
    let unreserved = less(&total, &sum(reserved.values()));
    let held: Vec<_> = view.tasks.iter().flat_map(|task| task.reserved.iter().cloned()).collect();
    let held = by_role(&held);
    let promised = view.tasks.iter().filter(|task| task.class == Class::Guaranteed);
    let free = less(&sum(promised.map(|task| &task.resources)), &sum(held.values()));
    json!({
        "version": MESOS_VERSION,
        "headroom_version": env!("CARGO_PKG_VERSION"),
        "build_date": "", "build_time": 0.0, "build_user": "",
        "start_time": about.start_time,
        "id": view.agent_id,
        "pid": format!("slave(1)@{place}"),
        "hostname": hello.hostname,
        "master_hostname": about.allocator_host,
        "attributes": hello.attributes,
        "capabilities": ["MULTI_ROLE", "HIERARCHICAL_ROLE", "RESERVATION_REFINEMENT"],
        "resources": summary(&total, false),
        "unreserved_resources": summary(&unreserved, false),
        "reserved_resources": summaries(&reserved),
        "reserved_resources_allocated": summaries(&held),
        "unreserved_resources_allocated": summary(&free, false),
        "flags": {
            "hostname": hello.hostname,
            "ip": place.ip().to_string(),
            "port": place.port().to_string(),
            "work_dir": about.layout.state().display().to_string(),
        },
        "frameworks": frameworks(view),
        "completed_frameworks": [],
    })
}

fn by_role(parts: &[wire::Reserved]) -> BTreeMap<String, wire::Resources> {
    let mut roles: BTreeMap<String, wire::Resources> = BTreeMap::new();
    for part in parts {
        if let (Some(innermost), Some(resources)) = (part.reservations.last(), &part.resources) {
            let of_role = roles.entry(innermost.role.clone()).or_default();
            *of_role = sum([&*of_role, resources].into_iter());
        }
    }
    roles
}

fn summaries(roles: &BTreeMap<String, wire::Resources>) -> Value {
    let of_role = |(role, resources): (&String, _)| (role.clone(), summary(resources, false));
    Value::Object(roles.iter().map(of_role).collect())
}

/// Every framework with a running or ended task on this agent.
fn frameworks(view: &View) -> Vec<Value> {
    let mut ids: Vec<&str> = view.tasks.iter().map(|task| task.framework.as_str()).collect();
    ids.extend(view.ended.iter().map(|task| task.framework.as_str()));
    ids.sort_unstable();
    ids.dedup();
    let of = |id: &str| {
        let own = |tasks: &[TaskView], over: bool| -> Vec<Value> {
            // A task in an executor is listed with that.
            let own = tasks.iter().filter(|task| task.framework == id && task.outer.is_none());
            own.map(|task| executor(task, view, over)).collect()
        };
        let any = view.tasks.iter().chain(&view.ended).find(|task| task.framework == id);
        json!({
            "id": id,
            // The agent knows only the framework's id.
            "name": "",
            "user": any.and_then(|task| task.user.clone()).unwrap_or_default(),
            "role": any.map(|task| task.role.clone()).unwrap_or_default(),
            "failover_timeout": 0.0,
            "checkpoint": true,
            "hostname": "",
            "executors": own(&view.tasks, false),
            "completed_executors": own(&view.ended, true),
        })
    };
    ids.into_iter().map(of).collect()
}

fn executor(own: &TaskView, view: &View, over: bool) -> Value {
    let inner = |tasks: &'_ [TaskView]| -> Vec<TaskView> {
        let inner = tasks.iter().filter(|task| task.outer.as_ref() == Some(&own.container));
        inner.cloned().collect()
    };
    let (tasks, completed) = match (own.is_executor, over) {
        (true, _) => (inner(&view.tasks), inner(&view.ended)),
        (false, false) => (vec![own.clone()], Vec::new()),
        (false, true) => (Vec::new(), vec![own.clone()]),
    };
    let mut held = own.resources.clone();
    if own.is_executor {
        held = sum(std::iter::once(&held).chain(tasks.iter().map(|task| &task.resources)));
    }
    let about = about_executor(own);
    let all = |tasks: &[TaskView]| -> Vec<Value> {
        tasks.iter().map(|one| task(one, &view.agent_id)).collect()
    };
    let mut executor = json!({
        "id": own.executor,
        "name": about.name(),
        "source": about.source(),
        "container": own.container,
        "directory": own.sandbox.display().to_string(),
        "resources": summary(&held, own.class == Class::Revocable),
        "role": own.role,
        "tasks": all(&tasks),
        "queued_tasks": [],
        "completed_tasks": all(&completed),
    });
    if let Some(executor) = executor.as_object_mut() {
        executor.extend(about.labels.as_ref().map(labels));
        let kind = about.r#type.map(|_| about.r#type().as_str_name());
        let kind = if own.is_outer { Some("DEFAULT") } else { kind };
        executor.extend(kind.map(|kind| ("type".to_owned(), json!(kind))));
    }
    executor
}

/// What the framework said of its executor, or what Mesos says of its own.
fn about_executor(own: &TaskView) -> ExecutorInfo {
    match own.is_executor {
        true => ExecutorInfo::decode(&own.about[..]).unwrap_or_default(),
        false => ExecutorInfo {
            name: Some(format!(
                "Command Executor (Task: {}) ({})",
                own.task,
                program(&own.command)
            )),
            source: Some(own.task.clone()),
            ..ExecutorInfo::default()
        },
    }
}

fn task(view: &TaskView, agent: &str) -> Value {
    let statuses: Vec<Value> = view.told.iter().map(status).collect();
    let about = mesos::Task::decode(&view.about[..]).unwrap_or_default();
    let mut task = json!({
        "id": view.task,
        "name": if about.name.is_empty() { &view.task } else { &about.name },
        "framework_id": view.framework,
        // As in Mesos, a command task has an empty executor id.
        "executor_id": if view.outer.is_none() { "" } else { &view.executor },
        "slave_id": agent,
        "state": state_name(view.state.into()),
        "resources": summary(&view.resources, view.class == Class::Revocable),
        "role": view.role,
        "statuses": statuses,
    });
    if let Some(task) = task.as_object_mut() {
        task.extend(view.user.as_ref().map(|user| ("user".to_owned(), json!(user))));
        task.extend(about.labels.as_ref().map(labels));
        task.extend(about.discovery.map(|it| ("discovery".to_owned(), json!(MesosJson(it)))));
    }
    task
}

fn labels(labels: &mesos::Labels) -> (String, Value) {
    let label = |label: &mesos::Label| json!({ "key": label.key, "value": label.value });
    ("labels".to_owned(), labels.labels.iter().map(label).collect())
}

fn status(told: &wire::TaskStatus) -> Value {
    let mut status = Map::new();
    status.insert("state".into(), json!(state_name(told.state)));
    status.insert("timestamp".into(), json!(told.timestamp_ms as f64 / 1e3));
    if let Some(healthy) = told.healthy {
        status.insert("healthy".into(), json!(healthy));
    }
    Value::Object(status)
}

/// The state's name in Mesos, such as TASK_RUNNING.
fn state_name(state: i32) -> String {
    let state = wire::TaskState::try_from(state).unwrap_or_default();
    state.as_str_name().replacen("TASK_STATE_", "TASK_", 1)
}

fn program(command: &Command) -> String {
    match command {
        Command::Shell(line) => format!("Command: sh -c '{line}'"),
        Command::Argv(words) => format!("Command: {}", words.join(" ")),
    }
}

pub(super) fn seen_by(principal: &Principal, view: Arc<View>) -> Arc<View> {
    if *principal == Principal::Operator {
        return view;
    }
    let uid = principal.own_user().map(|user| user.uid);
    let mut seen = View::clone(&view);
    // Many tasks have the same user, and looking one up may be slow.
    let mut known = BTreeMap::new();
    for task in seen.tasks.iter_mut().chain(&mut seen.ended) {
        let user = task.user.clone().unwrap_or_default();
        let is_own = known
            .entry(user)
            .or_insert_with_key(|user| uid.is_some() && users::uid_of(user) == uid);
        if !*is_own {
            task.command = Command::Argv(Vec::new());
        }
    }
    Arc::new(seen)
}
