//! Members of a closed cluster, and what brings them back: their keys, the cluster's key, or the allocator's disk
//! is lost. Tasks run on each time.

mod addresses;
mod invitations;
mod names;
mod restore;

use std::{fs, process::Command};

use headroom_test_support::needs;
use headroom_tests::{Allocators, Done, Hosts, Started, can_run, wait_until};

fn ok(done: Done) -> Done {
    assert_eq!(done.code, 0, "{done:?}");
    done
}

/// Asserts that a command has failed with these words.
fn refused(done: &Done, words: &str) {
    assert!(done.code != 0 && done.err.contains(words), "{words}: {done:?}");
}

/// Starts the allocator of host 0, and waits for it.
fn start_allocator(hosts: &Hosts, flags: &[&str]) -> Started {
    let allocator = hosts.start_allocator(0, flags);
    wait_until("it listens", || allocator.err().contains("listening"));
    allocator
}

/// Makes a state directory of host 1 that of a member.
fn join(hosts: &Hosts, state: &str, flags: &[&str], invitation: &str) -> Done {
    let state = hosts.dir(1).join(state).display().to_string();
    hosts.paste(1, &[&["join", "--no-start", "--state-dir", &state], flags].concat(), invitation)
}

/// Changes the network of a host.
fn ip(hosts: &Hosts, host: usize, arguments: &str) {
    let mut command = Command::new("ip");
    ok(hosts.start_on(host, command.args(arguments.split(' ')), "").done());
}

/// The process of the task, which must stay the same.
fn task_process(dir: &std::path::Path) -> Vec<u32> {
    let pids = fs::read_dir("/proc").expect("/proc").flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let works_there = |pid: &u32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(dir))
            && line.starts_with(b"sleep\0")
    };
    pids.filter(works_there).collect()
}

#[test]
fn tasks_run_on_when_an_allocator_loses_its_disk() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let state = hosts.dir(0).join("allocator");
    let [state_dir, saved, backup] =
        [&state, &hosts.dir(0).join("key"), &hosts.dir(0).join("b.jsonl")]
            .map(|path| path.to_string_lossy().into_owned());
    let start = || {
        let allocator = hosts.start_allocator(0, &[]);
        wait_until("it listens", || allocator.err().contains("listening"));
        allocator
    };
    let allocator = start();
    let agent = hosts.join_node(1, &hosts.invite(0, &[]));
    hosts.start_long_task(0);
    let task = task_process(&hosts.dir(1));
    ok(hosts.headroom(0, &["key", "save", &saved, "--state-dir", &state_dir]));
    ok(hosts.headroom(0, &["registry", "save", &backup]));
    assert!(!fs::read_to_string(&backup).expect("a backup").contains("PRIVATE"));

    // With the backup and the key, nothing is to do on the members.
    hosts.kill(allocator);
    fs::remove_dir_all(&state).expect("a lost disk");
    ok(hosts.headroom(0, &["registry", "restore", &backup, &state_dir]));
    ok(hosts.headroom(0, &["key", "restore", &saved, "--state-dir", &state_dir]));
    let allocator = start();
    hosts.wait_for_long_task(0);

    // Without the key, it says so before it changes anything, and an operator decides.
    hosts.kill(allocator);
    fs::remove_dir_all(&state).expect("a lost disk");
    ok(hosts.headroom(0, &["registry", "restore", &backup, &state_dir]));
    let refused = hosts.start_allocator(0, &[]).done();
    assert!(refused.code == 1 && refused.err.contains("headroom key restore"), "{refused:?}");
    ok(hosts.headroom(0, &["secure", "--new-key", "--yes", "--state-dir", &state_dir]));
    let allocator = start();
    wait_until("the agent refuses it", || agent.err().contains("does not prove the cluster's key"));
    let joined = hosts.join_node(1, &hosts.invite(0, &[])).done();
    assert!(joined.err.contains("follows the new membership"), "{joined:?}");
    hosts.wait_for_long_task(0);

    // Without anything, there is a new cluster, which the member joins while its task runs.
    hosts.kill(allocator);
    fs::remove_dir_all(&state).expect("a lost disk");
    let _allocator = start();
    ok(hosts.join_node(1, &hosts.invite(0, &[])).done());
    hosts.wait_for_long_task(0);
    assert_eq!(task_process(&hosts.dir(1)), task, "the task was started again");
}

#[test]
fn a_member_that_has_lost_its_key_gets_another_one() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(3);
    let allocator = hosts.start_allocator(0, &[]);
    wait_until("it listens", || allocator.err().contains("listening"));
    let invitation = hosts.invite(0, &[]);
    let agent = hosts.join_node(1, &invitation);
    hosts.start_long_task(0);
    let task = task_process(&hosts.dir(1));

    // The same line again: on the member, whose answer may have been lost, and on another machine.
    ok(hosts.join_node(1, &invitation).done());
    let used = hosts.join_node(2, &invitation).done();
    assert!(used.code != 0 && used.err.contains("`headroom invite` makes a new one"), "{used:?}");
    for (line, fault) in [
        (&invitation[..invitation.len() - 2], "cut off or mistyped"),
        ("hello", "this is not an invitation"),
        ("", "there is no invitation"),
    ] {
        let refused = hosts.join_node(2, line).done();
        assert!(refused.code != 0 && refused.err.contains(fault), "{line:?}: {refused:?}");
    }

    hosts.kill(agent);
    fs::remove_file(hosts.dir(1).join("agent/meta/member.key")).expect("a key");
    let agent = hosts.start_agent(1, &[]);
    wait_until("it is refused", || agent.err().contains("headroom invite"));
    ok(hosts.join_node(1, &hosts.invite(0, &[])).done());
    hosts.wait_for_long_task(0);
    assert_eq!(task_process(&hosts.dir(1)), task, "the task was started again");
    let members = ok(hosts.headroom(0, &["members", "--json"])).json();
    let nodes = members["members"].as_array().expect("a list");
    assert_eq!(nodes.iter().filter(|member| member["kind"] == "node").count(), 1, "{members}");
}
