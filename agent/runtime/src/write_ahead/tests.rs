use super::*;
use headroom_agent_state::checkpoint::load;
use std::fs;
use tempfile::TempDir;

const UPDATES: &str = "status_updates.json";

struct Node {
    layout: Layout,
    ahead: WriteAhead,
    _state: TempDir,
}

impl Node {
    /// Without the thread, so that the logs stay as they are however long the test takes.
    fn new() -> Self {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        fs::create_dir_all(layout.containers()).unwrap();
        LOGS.iter().for_each(|name| fs::write(layout.meta().join(name), "").unwrap());
        let (log, (wake, _)) = (Log { turn: 1, ..Log::default() }, sync_channel(1));
        let ahead = WriteAhead { layout: layout.clone(), log: Arc::new(log.into()), wake };
        Self { layout, ahead, _state: state }
    }

    fn save(&self, id: &str, file: &str, text: &str) {
        fs::create_dir_all(self.layout.container(id)).unwrap();
        self.ahead.save_all(&[(self.layout.container(id).join(file), text)]).remove(0).unwrap();
    }

    fn read(&self, id: &str, file: &str) -> Option<String> {
        load(&self.layout.container(id).join(file)).unwrap()
    }

    fn reboot(&self) {
        self.try_reboot().unwrap();
    }

    fn try_reboot(&self) -> Result<(), CheckpointError> {
        for log in LOGS.map(|name| self.layout.meta().join(name)) {
            let text = fs::read_to_string(&log).unwrap_or_default();
            fs::write(log, text.replace(&boot_id().unwrap(), "an earlier boot")).unwrap();
        }
        replay(&self.layout)
    }

    fn logged_bytes(&self) -> u64 {
        let logs = LOGS.iter().filter_map(|name| fs::metadata(self.layout.meta().join(name)).ok());
        logs.map(|log| log.len()).sum()
    }
}

#[test]
fn a_power_cut_loses_no_document_that_was_saved() {
    let node = Node::new();
    for id in ["gone", "torn", "older"] {
        [SPEC_FILE, UPDATES].iter().for_each(|file| node.save(id, file, "first"));
    }
    lock(&node.ahead.log).turn = 0;
    node.save("older", UPDATES, "2nd");
    assert_eq!(node.read("older", UPDATES).unwrap(), "2nd");
    fs::remove_dir_all(node.layout.container("gone")).unwrap();
    fs::write(node.layout.container("torn").join(UPDATES), "\"fi").unwrap();
    fs::write(node.layout.container("older").join(UPDATES), "\"first\"").unwrap();
    node.reboot();
    for (id, updates) in [("gone", "first"), ("torn", "first"), ("older", "2nd")] {
        assert_eq!(node.read(id, SPEC_FILE).unwrap(), "first", "{id}");
        assert_eq!(node.read(id, UPDATES).unwrap(), updates, "{id}");
    }
    assert_eq!(node.logged_bytes(), 0);
}

#[test]
fn a_torn_line_costs_no_other_one() {
    let node = Node::new();
    node.save("before", SPEC_FILE, "whole");
    let mut log = File::options().append(true).open(node.layout.meta().join(LOGS[1])).unwrap();
    log.write_all(b"\n{\"boot_id\":\"\0\0").unwrap();
    node.save("after", SPEC_FILE, "whole");
    fs::remove_dir_all(node.layout.containers()).unwrap();
    node.reboot();
    assert_eq!(["before", "after"].map(|id| node.read(id, SPEC_FILE).unwrap()), ["whole"; 2]);
}

#[test]
fn a_forgotten_container_does_not_return_with_the_next_agent_or_in_part() {
    let node = Node::new();
    node.save("short", SPEC_FILE, "whole");
    node.layout.remove(&node.layout.container("short")).unwrap();
    replay(&node.layout).unwrap();
    assert_eq!(node.logged_bytes(), 0);
    node.save("long", UPDATES, "its specification is in no log any more");
    node.layout.remove(&node.layout.container("long")).unwrap();
    node.reboot();
    assert_eq!(fs::read_dir(node.layout.containers()).unwrap().count(), 0);
}

#[test]
fn a_reboot_brings_no_forgotten_container_back() {
    let node = Node::new();
    for id in ["removed", "still-on-disk", "unacknowledged"] {
        [SPEC_FILE, UPDATES].iter().for_each(|file| node.save(id, file, "ended"));
    }
    node.layout.remove(&node.layout.container("removed")).unwrap();
    lock(&node.ahead.log).turn = 0;
    ["removed", "still-on-disk"].iter().for_each(|id| node.ahead.forget(id));
    node.reboot();
    let left = fs::read_dir(node.layout.containers()).unwrap().map(|it| it.unwrap().file_name());
    assert_eq!(left.collect::<Vec<_>>(), ["unacknowledged"]);
}

#[test]
fn the_logs_are_emptied_and_documents_are_saved_without_them() {
    let mut node = Node::new();
    node.ahead = WriteAhead::start(&node.layout).unwrap();
    node.save("one", SPEC_FILE, "logged");
    let is_empty = |_| {
        thread::sleep(Duration::from_millis(100));
        node.logged_bytes() == 0
    };
    assert!((0..600).any(is_empty));
    assert_eq!(node.read("one", SPEC_FILE).unwrap(), "logged");
    node.save("one", SPEC_FILE, &"long".repeat(MAX_LOGGED_BYTES));
    assert_eq!(node.logged_bytes(), 0);
    LOGS.iter().for_each(|name| fs::remove_file(node.layout.meta().join(name)).unwrap());
    node.save("one", SPEC_FILE, "synced");
    assert_eq!((node.read("one", SPEC_FILE).unwrap().as_str(), node.logged_bytes()), ("synced", 0));
}

#[test]
fn a_replay_that_cannot_write_keeps_the_log() {
    let node = Node::new();
    node.save("one", SPEC_FILE, "only in the log");
    let dir = node.layout.container("one");
    fs::write(dir.join(SPEC_FILE), "").unwrap();
    // The new copy is written to this name first.
    std::os::unix::fs::symlink("/dev/full", dir.join("spec.json.new")).unwrap();
    let refusal = node.try_reboot().unwrap_err().to_string();
    assert!(refusal.contains("no space left") && refusal.contains("one/spec.json"), "{refusal}");
    node.reboot();
    assert_eq!(node.read("one", SPEC_FILE).unwrap(), "only in the log");
}

#[test]
fn logs_that_were_kept_undo_no_later_entry() {
    let mut node = Node::new();
    ["first", "second"].iter().for_each(|text| node.save("one", SPEC_FILE, text));
    node.save("stuck", UPDATES, "ended");
    // Nothing can be opened or created in a file.
    let stuck = node.layout.container("stuck");
    fs::remove_dir_all(&stuck).and_then(|()| fs::write(&stuck, "")).unwrap();
    node.ahead.log = Arc::new(replay_logs(&node.layout).unwrap().into());
    assert!(lock(&node.ahead.log).is_kept && node.logged_bytes() > 0);
    node.save("one", SPEC_FILE, "third");
    fs::remove_file(&stuck).and_then(|()| fs::create_dir(&stuck)).unwrap();
    node.reboot();
    assert_eq!(node.read("one", SPEC_FILE).unwrap(), "third");
    assert_eq!(node.read("stuck", UPDATES).unwrap(), "ended");
}

#[test]
fn a_replay_does_not_undo_a_document_that_is_too_long_for_the_log() {
    let node = Node::new();
    let long = "long".repeat(MAX_LOGGED_BYTES);
    ["short", &long].iter().for_each(|text| node.save("one", SPEC_FILE, text));
    node.reboot();
    assert!(node.read("one", SPEC_FILE).unwrap() == long);
}
