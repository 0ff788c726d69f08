//! Files that a queued job takes along.

use super::{SMALL, exit_code, in_workspace, submit, try_submit};
use headroom_test_support::needs;
use headroom_tests::{Allocators, Cluster, Settings, Started, Workspace, can_run, wait_until};
use std::{fs, os::unix::fs::PermissionsExt as _};

fn stored_files(cluster: &Cluster) -> usize {
    fs::read_dir(cluster.workspace.state().join("allocator/inputs")).map_or(0, Iterator::count)
}

#[test]
fn an_array_gets_its_folder_once_and_keeps_only_what_it_changed() {
    needs!(Git);
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let cluster = Cluster::start_separately(&settings);
    fs::create_dir_all(cluster.workspace.path().join("in/data")).expect("a folder");
    for name in ["data/unchanged", "changed", "wanted"] {
        let _ = cluster.workspace.write(&format!("in/{name}"), "sent\n");
    }
    for name in ["first", "second"] {
        let flags = "--array 1-8 --dir in --output wanted --output changed";
        submit(&cluster, name, flags, "cat data/unchanged changed; echo more >> changed");
        assert_eq!(exit_code(&cluster, name), 0);
    }
    assert_eq!(cluster.expect_success(&["logs", "second-8"]), "sent\nsent\n");
    let stored =
        fs::read_dir(cluster.workspace.state().join("allocator/inputs")).expect("the store");
    let contents = stored.flatten().filter_map(|file| fs::read(file.path()).ok());
    assert_eq!(contents.filter(|it| String::from_utf8_lossy(it).contains("unchanged")).count(), 1);
    assert_eq!(cluster.allocator().log().matches("sending an input file").count(), 1);
    assert_eq!(cluster.sandbox_file("unchanged"), None);
    assert_eq!(in_workspace(&cluster, &["job", "fetch", "second"]).code, 0);
    let read = |name| fs::read_to_string(cluster.workspace.path().join("second/3").join(name));
    assert_eq!(
        ["wanted", "changed"].map(|name| read(name).expect(name)),
        ["sent\n", "sent\nmore\n"]
    );
}

#[test]
fn an_ordinary_user_gets_the_files_of_a_read_only_directory() {
    needs!(Git);
    let Some(cluster) = Cluster::quick() else { return };
    let data = cluster.workspace.path().join("in/data");
    fs::create_dir_all(&data).expect("a folder");
    let _ = cluster.workspace.write("in/data/file", "sent\n");
    fs::set_permissions(&data, fs::Permissions::from_mode(0o555)).expect("a folder");
    let done = try_submit(&cluster, "reader", "--user nobody --dir in", "cat data/file");
    assert_eq!((done.code, &*done.out), (0, "sent\n"), "{done:?}");
}

#[test]
fn a_script_and_its_input_outlast_their_sender_and_the_allocator() {
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let mut cluster = Cluster::without_agent(&settings, Workspace::new());
    let script = cluster.workspace.write("count.sh", "#!/bin/sh\nwc -l; cat extra\n");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).expect("a script");
    let input = cluster.workspace.write("extra", "a\nb\n");
    let flags = ["--queue", "--stdin", "--upload", "extra", "--user", "nobody", "./count.sh"];
    let mut command = cluster.command(&[&["run", "--name", "later"], &SMALL[..], &flags].concat());
    command.current_dir(cluster.workspace.path()).stdin(fs::File::open(&input).expect("a file"));
    let done = Started::new(command, cluster.workspace.path()).done();
    assert_eq!(done.code, 0, "{done:?}");
    [script, input].iter().for_each(|file| fs::remove_file(file).expect("removed"));
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.start_agent(&settings, &[]);
    assert_eq!(exit_code(&cluster, "later"), 0);
    assert_eq!(cluster.expect_success(&["logs", "later"]), "2\na\nb\n");
}

#[test]
fn a_folder_above_the_limit_is_refused_and_a_lost_file_is_named() {
    needs!(Git);
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let mut cluster = Cluster::without_agent(&settings, Workspace::new());
    let dir = cluster.workspace.path().to_owned();
    fs::create_dir(dir.join("huge")).expect("a folder");
    fs::File::create(dir.join("huge/sparse")).and_then(|it| it.set_len(1 << 40)).expect("a file");
    let refused = try_submit(&cluster, "huge", "--queue --dir huge", "true");
    assert!(refused.code == 2 && refused.err.contains("can take 16 GiB"), "{refused:?}");
    assert_eq!(stored_files(&cluster), 0);

    let _ = cluster.workspace.write("data", "");
    submit(&cluster, "lost", "--queue --upload data", "true");
    fs::remove_dir_all(cluster.workspace.state().join("allocator/inputs")).expect("removed");
    cluster.start_agent(&settings, &[]);
    for line in [&["wait", "lost"][..], &["job", "retry", "lost"]] {
        let done = cluster.headroom(line);
        assert!(
            done.code != 0 && (done.out + &done.err).contains("submit the job again"),
            "{line:?}"
        );
    }
}

#[test]
fn the_next_leader_has_the_files() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    cluster.kill_agent();
    let file = cluster.workspace.write("data", "after the failover\n");
    let flags = ["--queue", "--upload", &file.to_string_lossy(), "cat", "data"];
    let done = cluster.headroom(&[&["run", "--name", "later"], &SMALL[..], &flags].concat());
    assert_eq!(done.code, 0, "{done:?}");
    let _ = cluster.kill_leader();
    cluster.start_agent();
    assert_eq!(cluster.headroom(&["wait", "later"]).code, 0);
    assert_eq!(cluster.headroom(&["logs", "later"]).out, "after the failover\n");
}

#[test]
fn a_former_leader_returns_the_files_that_only_it_has() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let former = cluster.wait_for_leader(None);
    let standbys = [(former + 1) % 3, (former + 2) % 3];
    standbys.into_iter().for_each(|number| cluster.kill(number));
    let run = |cluster: &Allocators, flags: &[&str]| {
        let done = cluster.headroom(&[&["run", "--queue"], &SMALL[..], flags].concat());
        assert_eq!(done.code, 0, "{done:?}");
    };
    run(&cluster, &["--name", "first", "--output", "result", "sh", "-c", "echo result > result"]);
    wait_until("it is stored", || {
        cluster.headroom(&["inspect", "first"]).out.contains("in the store")
    });
    cluster.kill_agent();
    // So only the former leader can bring it back.
    let result = cluster.sandbox_file("result").expect("the result");
    fs::remove_file(result).expect("removed");
    let file = cluster.workspace.write("data", "input\n");
    run(
        &cluster,
        &[
            "--name",
            "later",
            "--input-from",
            "first",
            "--upload",
            &file.to_string_lossy(),
            "cat",
            "data",
            "first/result",
        ],
    );
    run(&cluster, &["--name", "plain", "--upload", &file.to_string_lossy(), "cat", "data"]);
    cluster.kill(former);
    standbys.into_iter().for_each(|number| cluster.start_allocator(number));
    let leader = cluster.wait_for_leader(Some(former));
    cluster.start_agent();
    wait_until("the node has asked in vain", || {
        cluster.log(leader).matches("sending an input file").count() > 2
    });
    let why = cluster.headroom(&["why", "later"]);
    assert!(why.out.contains("the store has lost result of first"), "{why:?}");
    cluster.start_allocator(former);
    let done = cluster.headroom(&["wait", "later"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(cluster.headroom(&["logs", "later"]).out, "input\nresult\n");
    assert_eq!(cluster.headroom(&["wait", "plain"]).code, 0);
}

#[test]
fn a_task_gets_the_unchanged_files_of_the_one_before_and_none_of_its_changes() {
    needs!(Git);
    let Some(settings) = can_run().then(|| Settings::quick().agent("lent_disk_floor_mib = 1\n"))
    else {
        return;
    };
    let cluster = Cluster::start_separately(&settings);
    let names = ["data/deep/same", "edited/file", "added/file", "linked", "moved", "result.csv"];
    for path in names.map(|name| cluster.workspace.path().join("in").join(name)) {
        fs::create_dir_all(path.parent().expect("a folder"))
            .and_then(|()| fs::write(path, "sent\n"))
            .expect("a file");
    }
    let script = "stat -c '%i %w' data/deep/same; cat */file linked moved added/* | xargs
        cp -p edited/file old; echo lost > edited/file; touch -r old edited/file
        echo new > added/new; ln linked link; mv moved other";
    submit(
        &cluster,
        "each",
        "--array 1-3 --max-running 1 --user nobody --dir in --output result.csv",
        script,
    );
    assert_eq!(exit_code(&cluster, "each"), 0);
    let outputs =
        [1, 2, 3].map(|index| cluster.expect_success(&["logs", &format!("each-{index}")]));
    assert!(outputs.iter().all(|it| it.ends_with("\nsent sent sent sent sent\n")), "{outputs:?}");
    let kind =
        nix::sys::statfs::statfs(cluster.workspace.path()).expect("a disk").filesystem_type();
    if kind == nix::sys::statfs::EXT4_SUPER_MAGIC {
        assert!(outputs.iter().all(|it| *it == outputs[0]), "{outputs:?}");
    }
    for (file, text) in [("result.csv", "sent\n"), ("added/new", "new\n")] {
        assert_eq!(cluster.expect_success(&["logs", "each-1", "--file", file]), text);
    }
}
