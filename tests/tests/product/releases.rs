//! What an earlier release stored opens whole today.
//!
//! `tests/releases` has a folder for each stored format that was ever released: `state.tar.xz` is the state directory
//! of an allocator and its agent, written by that release's own programs, and `said.json` is what that release said
//! of it. `HEADROOM_RECORD=FOLDER` makes these two from the present programs instead (`releases/record.rs`).
//! Some folders also have an allocator's state with jobs (`releases/jobs.rs`).

mod earlier_binary;
mod jobs;
mod record;
mod said;
mod stored;

use headroom_tests::{Cluster, Daemon, Json, Settings, Workspace, can_run, program, wait_or};
use said::{last_updates, missing, said};
use std::{env, fs, path::Path, thread};
use stored::{all, unpack};

/// What to do when a release's directory no longer opens.
const ADVICE: &str =
    "What a release stored must open for ever: convert it in `migrate` (CONTRIBUTING.md, Releases)";

fn settings(hostname: &str) -> Settings {
    Settings::quick().agent(&format!("hostname = \"{hostname}\"\n"))
}

#[test]
fn what_each_release_stored_opens_whole() {
    if !can_run() {
        return;
    }
    if let Some(folder) = env::var_os("HEADROOM_RECORD") {
        return record::record(&stored::releases().join(folder), &settings(record::NODE));
    }
    let folders = all();
    assert!(!folders.is_empty());
    thread::scope(|scope| {
        let opened: Vec<_> = folders.iter().map(|folder| scope.spawn(|| opens(folder))).collect();
        for (folder, opened) in folders.iter().zip(opened) {
            assert!(opened.join().is_ok(), "{}: {ADVICE}", folder.display());
        }
    });
}

fn opens(folder: &Path) {
    let workspace = Workspace::new();
    unpack(&folder.join("state.tar.xz"), &workspace.state());
    let text = fs::read_to_string(folder.join("said.json")).expect("what the release said");
    let then: Json = serde_json::from_str(&text).expect("JSON");
    let settings = settings(then["hostname"].as_str().expect("a node's name"));
    let cluster = Cluster::start_separately_in(&settings, workspace);
    let mut lacks = Vec::new();
    let _ = wait_or(|| {
        lacks = missing(&then["cluster"], &said(&cluster));
        lacks.is_empty()
    });
    assert!(lacks.is_empty(), "{lacks:#?}\nare missing in {:#}", said(&cluster));
    for framework in then["frameworks"].as_array().expect("frameworks") {
        let updates = last_updates(cluster.address(), framework);
        let lacks = missing(&framework["updates"], &updates);
        assert!(lacks.is_empty(), "{lacks:#?}\nare missing in {updates:#}");
    }
    let log = cluster.agent().log();
    assert!(!log.contains("quarantined") && !log.contains("cannot recover"), "{log}");
}

/// Starts a daemon that refuses the state directory. Returns what it says.
fn refused(name: &str, state: &Path, workspace: &Workspace) -> String {
    let mut command = program(name);
    command.arg("--state-dir").arg(state).args(["--listen", "127.0.0.1:0"]);
    let mut daemon = Daemon::start(command, &workspace.path().join("refused.log"));
    assert_ne!(daemon.wait(), 0, "{}", daemon.log());
    daemon.log()
}

#[test]
fn a_cut_or_later_file_is_refused_by_name_and_stays() {
    let workspace = Workspace::new();
    let state = workspace.state();
    unpack(&stored::releases().join("format-1-agent/state.tar.xz"), &state);
    let agent = state.join("agent");
    let tasks = agent.join("meta/containers/e15ec25e-1088-4a11-9cdd-e60b386b3eb6/tasks");
    let identity = agent.join("meta/agent.json");
    for (name, file, content, reason) in [
        ("headroom agent", tasks.join("4398046511108/updates.json"), None, "is damaged"),
        ("headroom agent", tasks.join("4398046511108/task.json"), None, "is damaged"),
        ("headroom agent", identity.clone(), None, "is damaged"),
        ("headroom agent", identity, Some("{\"format\":99}"), "has format 99"),
        ("headroom allocator", state.join("allocator/registry.redb"), None, "is damaged"),
    ] {
        let whole = fs::read(&file).expect("a file");
        let changed = content.map_or(&whole[..whole.len() / 2], str::as_bytes);
        fs::write(&file, changed).expect("written");
        let dir = if name == "headroom agent" { &agent } else { &state.join("allocator") };
        let said = refused(name, dir, &workspace);
        let path = file.display().to_string();
        assert!(said.contains(&path) && said.contains(reason), "{said}");
        assert!(said.contains("restore a copy"), "no way back: {said}");
        assert!(fs::read(&file).is_ok_and(|now| now == changed), "{path} was quarantined");
        fs::write(&file, whole).expect("restored");
    }
}

/// Release 0.1.0 recorded the roles of the settings file, which then had no effect any more.
#[test]
fn the_settings_file_counts_at_the_first_start_on_an_old_registry() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    unpack(&stored::releases().join("format-1/state.tar.xz"), &workspace.state());
    let settings = settings("node1").allocator("[roles.web]\nweight = 7\n");
    let mut cluster = Cluster::start_separately_in(&settings, workspace);
    let weight = |cluster: &Cluster| {
        let roles = said(cluster)["roles"].clone();
        let mut roles = roles.as_array().expect("roles").iter();
        roles.find(|role| role["name"] == "web").expect("the role")["weight"].clone()
    };
    assert_eq!(weight(&cluster), 7.0);
    // What operators set later stays.
    assert_eq!(cluster.headroom(&["role", "set", "web", "--weight", "2"]).code, 0);
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    assert_eq!(weight(&cluster), 2.0);
}

#[test]
fn a_backup_of_format_1_is_restored() {
    if !can_run() {
        return;
    }
    let folder = stored::releases().join("format-1");
    let workspace = Workspace::new();
    // That release had no other backup than a copy of the state directory.
    let copy = workspace.path().join("copy");
    unpack(&folder.join("state.tar.xz"), &copy);
    let mut restore = program("headroom registry restore");
    let restored =
        restore.arg(copy.join("allocator")).arg(workspace.state().join("allocator")).output();
    let restored = restored.expect("it runs");
    assert!(restored.status.success(), "{restored:?}");
    let cluster = Cluster::without_agent(&settings("node1"), workspace);
    let then: Json =
        serde_json::from_slice(&fs::read(folder.join("said.json")).expect("a file")).expect("JSON");
    let now = said(&cluster);
    for list in ["roles", "quotas", "machines", "frameworks"] {
        assert_eq!(missing(&then["cluster"][list], &now[list]), [""; 0], "{now:#}");
    }
}

#[test]
fn an_agent_does_not_start_beside_a_task_of_the_first_release() {
    if !can_run() {
        return;
    }
    let settings = settings("node1");
    let mut cluster = Cluster::start_separately(&settings);
    cluster.expect_success(&[
        "run", "--detach", "--name", "old", "--cpus", "0.01", "--", "sleep", "1000",
    ]);
    cluster.kill_agent();
    let state = cluster.workspace.state().join("agent");
    let container = fs::read_dir(state.join("meta/containers")).expect("a folder").flatten().next();
    let spec = container.expect("a container").path().join("spec.json");
    let present = fs::read(&spec).expect("a document");
    let mut old: Json = serde_json::from_slice(&present).expect("JSON");
    old.as_object_mut().expect("an object").remove("format").expect("a format");
    fs::write(&spec, old.to_string()).expect("written");
    fs::remove_file(state.join("meta/format.json")).expect("the directory's format");

    let said = refused("headroom agent", &state, &cluster.workspace);
    assert!(said.contains("release 0.1.0") && said.contains("drain this node"), "{said}");
    fs::write(&spec, present).expect("written");
    cluster.start_agent(&settings, &[]);
    headroom_tests::wait_until("it runs on", || {
        cluster.headroom(&["exec", "old", "true"]).code == 0
    });
}
