//! A lost allocator comes back on another machine.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown},
    path::Path,
    process::Command,
};

use headroom_test_support::needs;
use headroom_tests::{Allocators, Hosts, Started, Workspace, can_run, program, wait_until};

use super::{ip, join, ok, start_allocator, task_process};

const DOCUMENT: &str = include_str!("../../../../docs/guides/backups-and-failures.md");
const ADDRESS: &str = "10.215.2.2";

/// The first block of commands below a heading of the document.
fn commands(heading: &str) -> &'static str {
    let (_, section) = DOCUMENT.split_once(&format!("# {heading}\n")).expect(heading);
    section.split("```").nth(1).and_then(|block| block.split_once('\n')).expect("a block").1
}

/// Runs a script on a host that has its own `/var/lib`. Its last command replaces the shell, so that it can be
/// killed. `own` has the cgroups of the host's agent.
fn shell(hosts: &Hosts, host: usize, own: &Workspace, script: &str) -> Started {
    let (first, last) = script.trim_end().rsplit_once('\n').unwrap_or(("", script));
    let script = format!(
        "mount --bind \"$1\" /var/lib\nsudo() {{ \"$@\"; }}\n{first}\nexec {}",
        last.trim_start_matches("sudo ")
    );
    let headroom = program("headroom");
    let programs = Path::new(headroom.get_program()).parent().expect("a directory");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").expect("a path"));
    fs::create_dir_all(hosts.dir(host)).expect("a directory");
    let script = format!("cd {:?}\n{script}", hosts.workspace.path());
    let mut command = Command::new("unshare");
    command.args(["--mount", "bash", "-ec", &script, "bash"]).arg(hosts.dir(host));
    command.env("PATH", path).env("HEADROOM_CGROUP_PARENT", own.cgroups.parent());
    hosts.start_on(host, &command, "")
}

#[test]
fn the_documented_commands_restore_a_lost_allocator_on_a_new_machine() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let (old, new, hosts) = (Workspace::new(), Workspace::new(), Allocators::hosts_of_one(3));
    let run = |host, own, script: &str| ok(shell(&hosts, host, own, script).done()).out;
    let up = shell(&hosts, 0, &old, "headroom up");
    wait_until("it is ready", || up.out().contains("Ready"));
    run(0, &old, "headroom deactivate $(hostname)");
    let invited = run(0, &old, &format!("headroom invite --listen {ADDRESS}:6000"));
    let invitation = invited.split(' ').find(|word| word.starts_with(ADDRESS));
    let agent = hosts.join_node(1, invitation.expect("an invitation"));
    wait_until("the node connects", || agent.err().contains("connected to"));
    run(0, &old, "headroom run --detach --name long -- sleep 1000");
    wait_until("the task runs", || !task_process(&hosts.dir(1)).is_empty());
    let task = task_process(&hosts.dir(1));
    run(0, &old, commands("Saving"));

    hosts.kill(up);
    ip(&hosts, 0, "link set agents down");
    ip(&hosts, 2, &format!("address add {ADDRESS}/24 dev agents"));
    ip(&hosts, 1, "neighbour flush all");
    let up = shell(&hosts, 2, &new, commands("Restoring on a new machine"));
    wait_until("it is ready", || up.out().contains("Ready"));
    assert!(up.out().contains(&format!("for members at {ADDRESS}:6000")), "{}", up.out());
    wait_until("the task is back", || run(2, &new, "headroom ps").contains("running"));
    assert_eq!(task_process(&hosts.dir(1)), task, "the task was started again");
    let stranger = hosts.headroom(1, &["--address", &format!("{ADDRESS}:6000"), "members"]);
    assert!(stranger.err.contains("lets in only whom it knows"), "{stranger:?}");
}

/// The owners of everything below a directory.
fn owners(directory: &Path) -> Vec<(u32, u32)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let found = entries.flat_map(|entry| {
        let found = entry.metadata().expect("an entry");
        [(found.uid(), found.gid())].into_iter().chain(owners(&entry.path()))
    });
    found.collect()
}

#[test]
fn what_root_writes_into_a_state_directory_belongs_to_its_owner() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let hosts = Allocators::hosts_of_one(2);
    let _allocator = start_allocator(&hosts, &[]);
    let [first, key, backup] =
        ["allocator", "key", "b.jsonl"].map(|name| hosts.dir(0).join(name).display().to_string());
    let [node, next] = ["node", "next"].map(|name| hosts.dir(1).join(name));
    for directory in [&node, &next] {
        fs::create_dir_all(directory).expect("a directory");
        chown(directory, Some(4_321), Some(4_322)).expect("an owner");
    }
    ok(join(&hosts, "node", &["--lend-only"], &hosts.invite(0, &[])));
    let state = next.to_string_lossy();
    for line in [
        &["key", "save", &key, "--state-dir", &first][..],
        &["registry", "save", &backup],
        &["key", "restore", &key, "--state-dir", &state],
        &["registry", "restore", &backup, &state],
        &["registry", "restore", &backup, &state, "--replace"],
        &["secure", "--new-key", "--yes", "--state-dir", &state],
    ] {
        ok(hosts.headroom(0, line));
    }
    assert_eq!(owners(&node), [(4_321, 4_322); 4], "meta, key, membership and flags");
    assert_eq!(owners(&next), [(4_321, 4_322); 5], "key, new key, lock, registry and port");
}
