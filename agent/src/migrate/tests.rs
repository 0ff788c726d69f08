//! State directories of format 1.

use super::*;
use headroom_agent_core::update_queue::UpdateQueue;
use headroom_types::task_status::TaskState;
use serde_json::json;

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// The first run ends before it has written the format, as after a crash.
fn migrate_twice(layout: &Layout) {
    drop(begin(layout).unwrap().expect("it has format 1"));
    begin(layout).unwrap().expect("it still has format 1").finish();
    assert!(begin(layout).unwrap().is_none());
}

fn updates(task: &Path) -> UpdateQueue {
    checkpoint::load(&task.join("status_updates.json")).unwrap().unwrap()
}

#[test]
fn the_first_layout_is_moved() {
    let state = tempfile::tempdir().unwrap();
    let at = |path: &str| state.path().join(path);
    write(&at("agent.json"), r#"{"agent_id":"A1","epoch":1}"#);
    write(
        &at("containers/c1/spec.json"),
        &json!({ "sandbox": at("sandboxes/f1/t1/c1") }).to_string(),
    );
    write(&at("sandboxes/f1/t1/c1/stdout"), "one\n");
    let layout = Layout::new(state.path());
    migrate_twice(&layout);
    let sandbox = at("slaves/A1/frameworks/f1/executors/t1/runs/c1");
    assert_eq!(layout.newest_sandbox("f1", "t1"), Some(sandbox.clone()));
    assert_eq!(fs::read_to_string(sandbox.join("stdout")).unwrap(), "one\n");
    let spec: Value = checkpoint::load(&at("meta/containers/c1/spec.json")).unwrap().unwrap();
    assert_eq!(spec["sandbox"], json!(sandbox));
    assert!(!at("sandboxes").exists() && !at("containers").exists() && !at("agent.json").exists());
}

#[test]
fn updates_that_wait_for_their_framework_keep_all_data() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::new(state.path());
    let [finished, running, unknown] =
        [1, 2, 3].map(|task| layout.container("c1").join(format!("tasks/{task}")));
    let payload = r#"{"state":4,"reason":0,"message":"","exit_code":null,"signal":null,
        "timestamp_ms":5,"mesos":"AQID","healthy":null,"check":null}"#;
    let update = json!([{ "uuid": "24ef8259-0e58-453e-b4b5-348d71316977", "payload": payload }]);
    write(&finished.join("updates.json"), &update.to_string());
    write(&running.join("updates.json"), "[]");
    write(&running.join("known"), "");
    write(&unknown.join("updates.json"), "[]");
    migrate_twice(&layout);
    let queue = updates(&finished);
    let waiting: Vec<_> =
        queue.iter().map(|it| (it.update.state, &it.update.executor_status[..])).collect();
    assert_eq!(waiting, [(TaskState::Finished, &[1, 2, 3][..])]);
    // Otherwise its executor would start it again.
    assert_eq!(updates(&running).newest().map(|update| update.state), Some(TaskState::Running));
    assert!(updates(&unknown).newest().is_none());
}

#[test]
fn what_the_guard_has_learned_gets_its_present_fields() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::new(state.path());
    let path = layout.state().join("guard.json");
    let disks = json!({ "sda": { "limit": { "iops": 7.0 } }, "sdb": { "limit": { "iops": 7.0, "read_iops": 9.0 } } });
    write(&path, &json!({ "disks": disks }).to_string());
    migrate_twice(&layout);
    let guard: Value = checkpoint::load(&path).unwrap().unwrap();
    assert_eq!(
        ["sda", "sdb"].map(|disk| guard["disks"][disk]["limit"]["read_iops"].clone()),
        [7.0, 9.0]
    );
}

#[test]
fn a_later_format_is_refused() {
    let state = tempfile::tempdir().unwrap();
    let layout = Layout::new(state.path());
    write(&layout.meta().join(FORMAT_FILE), "3");
    let refusal = begin(&layout).unwrap_err().to_string();
    assert!(refusal.contains("format.json has format 3"), "{refusal}");
}
