//! Runs the projects in `tests/compose` under Docker Compose and under Headroom, on one Docker daemon, and compares
//! what `docker inspect` says of containers, networks and volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use headroom_tests::{Cluster, Docker, Settings, Started, can_run, wait_until};
use serde_json::{Value, json};

/// Names the `docker-compose` binary.
const COMPOSE: &str = "HEADROOM_COMPOSE";
const PROJECTS: [&str; 5] = ["process", "limits", "networks", "storage", "merging"];
/// A reason, and below it the fields that differ for it.
const INTENDED: &str = include_str!("../../../compose/differences.txt");
/// The subnets that the projects choose begin so.
const OWN_SUBNETS: &str = "10.215.";
/// Prints the files that secrets, configs and hooks write.
const FILES: &str = "for file in /run/secrets/* /tmp/*; do [ -f $file ] && \
    busybox stat -c '%n %a %u %g' $file && cat $file; done; true";

/// Values by their paths, such as `web-1 HostConfig.Dns.10.0.0.53`.
type Fields = BTreeMap<String, String>;

#[test]
#[ignore = "cargo xtask test compose"]
fn containers_differ_from_those_of_docker_compose_only_as_intended() {
    assert!(can_run(), "the test needs root and cgroups");
    let docker = Docker::start_bridged(&[]).expect("a Docker daemon");
    let cluster = Cluster::start_separately(&docker.settings(Settings::quick()));
    let mut unused: BTreeSet<_> = INTENDED.lines().filter_map(|it| it.strip_prefix("  ")).collect();
    let (intended, mut unintended, mut equal) = (unused.clone(), Vec::new(), 0);
    for project in PROJECTS {
        let [theirs, ours] = run_both(&docker, &cluster, project);
        for path in theirs.keys().chain(ours.keys()).collect::<BTreeSet<_>>() {
            let (theirs, ours) = (theirs.get(path), ours.get(path));
            if theirs == ours {
                equal += 1;
            } else if let Some(pattern) =
                intended.iter().find(|it| matches(it, path, [theirs, ours]))
            {
                unused.remove(pattern);
            } else {
                unintended
                    .push(format!("{project}: {path}: Compose {theirs:?}, Headroom {ours:?}"));
            }
        }
    }
    println!("{equal} fields are equal");
    assert!(unintended.is_empty(), "{}", unintended.join("\n"));
    assert!(unused.is_empty(), "these no longer differ: {unused:?}");
}

/// A pattern is the start of a field's path. With ` = VALUE`, Compose must have that value; with ` -> START`,
/// Headroom's value must start so.
fn matches(pattern: &str, path: &str, [theirs, ours]: [Option<&String>; 2]) -> bool {
    let field = path.split_once(' ').map_or(path, |(_, field)| field);
    if let Some((start, value)) = pattern.split_once(" = ") {
        return field.starts_with(start) && theirs.map_or("unset", String::as_str) == value;
    }
    match pattern.split_once(" -> ") {
        Some((start, value)) => {
            field.starts_with(start) && ours.is_some_and(|it| it.starts_with(value))
        }
        None => field.starts_with(pattern),
    }
}

fn run_both(docker: &Docker, cluster: &Cluster, project: &str) -> [Fields; 2] {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("compose").join(project);
    let run = |mut command: Command| {
        command.current_dir(&directory).env("PWD", &directory);
        command.env("DOCKER_HOST", format!("unix://{}", docker.socket().display()));
        let done = Started::new(command, cluster.workspace.path()).done();
        assert_eq!(done.code, 0, "{project}: {done:?}");
        done.out
    };
    let compose = |line: &[&str]| {
        let mut command = Command::new(std::env::var_os(COMPOSE).expect(COMPOSE));
        command.args(line);
        run(command)
    };
    compose(&["up", "--detach"]);
    let theirs = snapshot(docker, project);
    compose(&["down", "--volumes", "--timeout", "0"]);
    run(cluster.command(&["job", "run", "--strict"]));
    let ours = snapshot(docker, project);
    assert_eq!(compose(&["ps", "--quiet"]), "", "Compose must not take our containers for its own");
    run(cluster.command(&["job", "stop", project]));
    wait_until("its containers are gone", || docker.containers().is_empty());
    wait_until("its networks are gone", || !docker.run(&["network", "ls"]).contains(project));
    [theirs, ours]
}

fn snapshot(docker: &Docker, project: &str) -> Fields {
    let inspect = |kind: &str, name: &str| {
        let text = docker.run(&[kind, "inspect", name]);
        serde_json::from_str::<Value>(&text).expect("JSON")[0].take()
    };
    let (mut fields, mut ids) = (Fields::new(), Vec::new());
    for id in docker.run(&["ps", "--all", "--quiet", "--no-trunc"]).lines() {
        let found = inspect("container", id);
        let label = |name: &str| found["Config"]["Labels"][name].as_str();
        let number = label("com.docker.compose.container-number").or(label("headroom.number"));
        let service = label("com.docker.compose.service").expect("its service");
        let name = format!("{service}-{}", number.expect("its number"));
        let mut compared = container(&found);
        compared["Files"] = docker.run(&["exec", id, "sh", "-c", FILES]).into();
        flatten(&format!("{name} "), &compared, &mut fields);
        ids.push((id.to_owned(), name));
    }
    assert!(!ids.is_empty(), "{project} has no containers");
    for kind in ["network", "volume"] {
        let names = docker.run(&[kind, "ls", "--format", "{{.Name}}"]);
        for name in names.lines().filter(|name| name.starts_with(project)) {
            let mut found = inspect(kind, name);
            let unique = ["Id", "Created", "CreatedAt", "Containers"];
            unique.iter().for_each(|key| found[key] = Value::Null);
            let pool = &found["IPAM"]["Config"][0];
            if pool["Subnet"].as_str().is_some_and(|subnet| !subnet.starts_with(OWN_SUBNETS)) {
                found["IPAM"]["Config"] =
                    json!({ "ChosenByDocker": true, "HasRange": pool["IPRange"].is_string() });
            }
            flatten(&format!("{name} {kind}."), &found, &mut fields);
        }
    }
    let without_ids = |text: String| {
        ids.iter().fold(text, |text, (id, name)| text.replace(id, name).replace(&id[..12], name))
    };
    fields.into_iter().map(|(path, value)| (without_ids(path), without_ids(value))).collect()
}

/// The parts that describe a container, and not its present state.
fn container(found: &Value) -> Value {
    let mounts = found["Mounts"].as_array().into_iter().flatten();
    let mounts =
        mounts.map(|it| (it["Destination"].as_str().expect("a path").to_owned(), it.clone()));
    let mut compared = json!({
        "Name": found["Name"], "Path": found["Path"], "Args": found["Args"].to_string(),
        "Running": found["State"]["Running"], "Config": found["Config"], "HostConfig": found["HostConfig"],
        "Mounts": Value::Object(mounts.collect()),
    });
    for (name, joined) in found["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
        compared["Networks"][name] = json!({ "Aliases": joined["Aliases"] });
        compared["Addresses"][name] = joined["IPAMConfig"].clone();
        compared["Links"][name] = joined["Links"].clone();
    }
    for key in ["Cmd", "Entrypoint"] {
        compared["Config"][key] = found["Config"][key].to_string().into();
    }
    compared
}

/// Lists count as sets. Null, false and 0 count as absent, as they do for Docker.
fn flatten(prefix: &str, value: &Value, fields: &mut Fields) {
    let path = prefix.trim_end_matches('.').to_owned();
    match value {
        Value::Object(map) if map.is_empty() && path.contains("ExposedPorts.") => {
            fields.insert(path, "exposed".into());
        }
        Value::Object(map) => {
            map.iter().for_each(|(key, it)| flatten(&format!("{prefix}{key}."), it, fields))
        }
        Value::Array(items) => {
            let text = |item: &Value| item.as_str().map_or_else(|| item.to_string(), str::to_owned);
            fields.extend(
                items.iter().map(|item| (format!("{prefix}{}", text(item)), "listed".into())),
            );
        }
        Value::Null | Value::Bool(false) => {}
        Value::String(text) if text.is_empty() && !path.contains("Labels.") => {}
        Value::String(text) => _ = fields.insert(path, text.clone()),
        number if *number == 0 => {}
        other => _ = fields.insert(path, other.to_string()),
    }
}
