//! A directory comes back as it was left, as an input, a result or a checkpoint (docs/reference/files.md).

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::{Cluster, Docker, IMAGE, Settings, Shell, can_run, wait_until};

#[test]
fn random_trees_arrive_as_cp_copies_them() {
    needs!(Python);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.write_file("trees.py", include_str!("files/trees.py"));
    let run = "headroom run --upload trees.py";
    let make = "python3 trees.py make";
    let describe = "python3 trees.py describe";
    let expected = ann.out(&format!("{make} source; cp -a source copy; {describe} copy"));
    let check = |user: Shell<'_>, line: &str, expected: &str| {
        let found = user.out(line);
        for (found, expected) in found.lines().zip(expected.lines()) {
            assert_eq!(found, expected, "{line}");
        }
        assert_eq!(found.len(), expected.len(), "{line}");
    };
    let writable = expected.replace("'dr-x", "'drwx");
    check(ann, &format!("{run} --upload source {describe} source"), &writable);

    ann.out(&format!("{run} --queue --wait -n stored -o out {make} out"));
    ann.until("headroom inspect stored | grep 'in the store'");
    let operator = cluster.operator();
    operator.write_file("trees.py", include_str!("files/trees.py"));
    for (tar, flag) in [("tar -xf", ""), ("python3 -m tarfile -e", "--no-link-times")] {
        let line = format!(
            "rm -rf out; {tar} $(grep -la out/11/ state/inputs/*-*); {describe} out {flag}"
        );
        check(operator, &line, &ann.out(&format!("{describe} copy {flag}")));
    }
    for line in [
        format!("for _ in 1 2; do {run} -o out {make} out; done; {describe} out"),
        format!("for _ in 1 2; do headroom job fetch stored >&2; done; {describe} stored/out"),
        format!(
            "{run} -n next --input-from stored --wait {describe} stored/out >&2; headroom logs next"
        ),
        format!(
            "{run} --checkpoint state sh -c '[ ! -e state/0 ] || exec {describe} state; {make} state; exit 85'"
        ),
    ] {
        check(ann, &line, &expected);
    }
    assert_eq!(ann.out("find -name '.headroom-fetch-*'"), "");
}

#[test]
fn links_in_results_work_without_their_sandbox() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let task = "--upload data -o out -o f -o '*.pt' sh -c 'mkdir out scratch; echo m > scratch/m; echo real > out/real
        ln -s ../scratch/m out/rel; ln -s $PWD/out/real out/abs; ln -s ~/out/real out/home; ln -s ../data out/input
        echo o > o; ln -s $PWD/o f; ln -s o best.pt; ln o z.pt; truncate -s 17G out/holes'";
    ann.out(&format!("echo data > data; headroom run {task}"));
    ann.out(&format!("headroom run --queue --wait -n links {task}"));
    ann.until("headroom inspect links | grep 'in the store'");
    let read =
        "echo $(readlink out/abs out/home; cat out/rel out/input f best.pt z.pt; du out/holes)";
    for line in [
        read.to_owned(),
        format!("headroom job fetch links >&2; cd links; {read}"),
        format!(
            "headroom run -n next --input-from links --wait sh -c 'cd links; {read}' >&2; headroom logs next"
        ),
    ] {
        assert_eq!(ann.out(&line), "real real m data o o o 0 out/holes", "{line}");
    }
    let input =
        "mkdir app; touch app/a; ln -s $PWD/app/a app/b; headroom run --dir app readlink b 2>&1";
    assert_eq!(ann.out(input), "a");
    ann.out("touch other; headroom run --dir app --upload other:a true 2>&1 | grep 'another upload replaces: a$'");
}

#[test]
fn single_input_files_keep_their_times() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let time = "1000000000.123456789";
    ann.out(&format!("touch -d @{time} a"));
    assert_eq!(ann.out("headroom run --upload a -o b sh -c 'cp -p a b'; stat -c %.9Y b"), time);
    let array =
        "headroom run -n two --array 1-2 --wait --upload a stat -c %.9Y a >&2; headroom logs two-2";
    assert_eq!(ann.out(array), time);
    cluster.nodes[0].shell("root").until("! find state/slaves -path '*/two-*' -name a | grep .");
}

#[test]
fn links_into_the_own_tmp_of_a_task_bring_their_content() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let task = "-o out -o top sh -c 'mkdir out /var/tmp/d; echo a$HEADROOM_INDEX > /tmp/a; echo b > /var/tmp/d/b
        ln -s /tmp/a out/a; ln -s /var/tmp/d top'";
    assert_eq!(ann.out(&format!("headroom run {task}; cat out/a top/b | xargs")), "a b");
    ann.out(&format!("headroom run -n many --array 1-20%1 --wait {task}"));
    let fetched = ann.out("headroom job fetch many --delete >&2; cat many/{1..20}/out/a | xargs");
    assert_eq!(fetched, ann.out("echo a{1..20}"));

    ann.out(
        "headroom run --queue -n saved --checkpoint state --checkpoint-interval 1s sh -c '
        echo step > /tmp/n; ln -s /tmp/n state/n; sleep 600'",
    );
    ann.until("headroom job fetch saved --checkpoint; grep step saved/state/n");
}

#[test]
fn a_result_without_the_target_of_a_link_is_an_error_and_is_not_deleted() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    let task =
        "-o out sh -c 'mkdir out; echo r > out/r; echo s > /dev/shm/s; ln -s /dev/shm/s out/s'";
    let done = ann.run(&format!("headroom run {task}"));
    assert!(done.code == 125 && done.err.contains("out/s -> /dev/shm/s"), "{done:?}");
    ann.out(&format!("headroom run --queue -n short {task}"));
    ann.until("headroom inspect short | grep 'in the store'");
    for _ in 0..2 {
        ann.fails("rm -rf short; headroom job fetch short --delete", "out/s -> /dev/shm/s");
        assert_eq!(ann.out("cat short/out*/r"), "r");
    }
}

#[test]
fn the_inputs_of_a_sweep_can_be_fetched_and_their_rest_in_a_sandbox_is_no_copy() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "mkdir -p app/src; echo code > app/src/main.py; echo 1 > conf; touch -r app/src app/src/main.py
        headroom run -n sweep --array 1-2 --wait --dir app --upload conf:etc/conf touch src/main.pyc",
    );
    cluster.nodes[0].shell("root").until("! find state/slaves -name main.py | grep .");
    ann.fails("headroom job fetch sweep-1 rest -o src", "--inputs");
    ann.fails("headroom cp sweep-1:src rest", "--inputs");
    ann.out(
        "headroom job fetch sweep old --inputs; diff -r app/src old/src; cmp conf old/etc/conf",
    );
    ann.fails("headroom job fetch sweep app --inputs", "app is not empty");
    cluster
        .laptop
        .shell("bob")
        .fails("headroom job fetch ann/sweep --inputs", "another user's job");
}

#[test]
fn the_next_attempt_finds_what_the_last_one_has_left() {
    needs!(Git);
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "mkdir -p w/state/todo; touch w/state/todo/{1,2,3}
        headroom run -n sw --array 1-2 --wait --dir w --checkpoint state -o rows sh -ec '[ $HEADROOM_ATTEMPT -lt 5 ]
        cd state/todo; for item in $(ls); do rm $item; echo $item >> ../../rows; exit 85; done'",
    );
    let stale = "mkdir -p old/sw/3; echo old > old/sw/3/rows
        headroom run -n sum --dir old --input-from sw --wait sh -c 'cat sw/*/rows' >&2; headroom logs sum | xargs";
    assert_eq!(ann.out(stale), "1 2 3 1 2 3");

    let renamed = "mkdir -p in/{out,run1}; touch in/out/before in/run1/input
        headroom run -n renamed --queue --wait --dir in --checkpoint state -o out -o 'run*' sh -c '
        [ -e state/n ] || { mv out/before out/after; touch state/n; exit 85; }; echo out/* run1/*' >&2";
    ann.out(renamed);
    assert_eq!(ann.out("headroom logs renamed"), "out/after run1/input");

    let linked = "headroom run --checkpoint state -o kept sh -c 'cat state/latest kept && exit
        echo n | tee kept > state/n; ln -s $PWD/state/n state/latest; exit 85'";
    assert_eq!(ann.out(linked), "n\nn");

    let unstorable =
        "headroom run --queue --wait --checkpoint state -o deep sh -c '[ ! -e state/n ] || exit 0
        touch state/n; mkdir -p deep/$(seq -s / 300); exit 85'";
    ann.fails(unstorable, "cannot be saved: with deep it has more than");

    ann.out(
        "headroom run --queue -n warned --checkpoint state --signal USR1 sh -c '
        trap \"echo saving; touch state/n; exit 85\" USR1; echo ready; sleep 600 & wait'",
    );
    ann.until("headroom logs warned | grep ready");
    ann.out("headroom job retry warned -m 32MiB");
    cluster.nodes[0].shell("root").until("grep -r saving state/slaves");
}

#[test]
fn a_task_that_is_preempted_for_disk_space_keeps_its_checkpoint() {
    needs!(E2fsprogs);
    let disk = "truncate -s 1G disk; mkfs.ext4 -q -m 0 disk; mkdir state; mount -o loop,noinit_itable disk state";
    let Some(cluster) = with_one_node(disk, "lent_disk_floor_mib = 400") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    ann.out(
        "headroom run --queue -n long --checkpoint state sh -c '[ $HEADROOM_ATTEMPT = 1 ] || exec cat state/step
        echo 42 > state/step; fallocate -l 30M scratch; echo ready; sleep 600'",
    );
    ann.until("headroom logs long | grep ready");
    root.out("fallocate -l 700M state/backup");
    root.until("! find state/slaves -name scratch | grep .");
    root.out("rm state/backup");
    assert_eq!(ann.out("headroom wait long >&2; headroom logs long | tail -1"), "42");
}

#[test]
fn a_task_resumes_beside_others_whose_checkpoints_are_always_due() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run -n busy --array 1-3 -c 0.1 -m 16MiB --checkpoint state --checkpoint-interval 1s sh -c '
        [ $HEADROOM_ATTEMPT = 1 ] || exec cat state/last
        until [ -e stop ]; do echo; sleep 0.1; done > state/log; echo saved > state/last; exit 85'",
    );
    ann.until("headroom inspect busy-3 | grep ', saved'");
    ann.out("touch stop; headroom cp stop busy-3:; headroom wait busy-3");
    assert_eq!(ann.out("headroom logs busy-3"), "saved");
}

#[test]
fn a_docker_container_is_saved_while_it_writes() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    // Its log is too long to be copied between two writes.
    let script =
        "(head -c 20000000 /dev/zero; while :; do echo; done) > /mnt/mesos/sandbox/state/log";
    let flags = "run --queue -n boxed --checkpoint state --checkpoint-interval 1s --docker";
    cluster
        .expect_success(&Vec::from_iter(flags.split(' ').chain([IMAGE, "--", "sh", "-c", script])));
    wait_until("it is saved", || {
        cluster.expect_success(&["inspect", "boxed"]).contains("MiB, saved")
    });
    cluster.expect_success(&["kill", "boxed"]);
    cluster.wait_until_empty();
}

/// The test takes the place of an uploader, which holds a freeze only for milliseconds.
#[test]
fn no_task_stays_frozen_for_an_uploader_or_agent_that_has_died() {
    needs!(Python);
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue -n long sh -c 'while :; do touch alive; sleep 0.05; done'");
    let alive = "state/slaves/*/frameworks/*/executors/long/runs/latest/alive";
    let freeze = format!(
        r#"exec python3 -c 'import os, socket, time
agent = socket.socket(socket.AF_UNIX); agent.connect("state/meta/inputs.sock")
agent.sendall(b"freeze:%s\n" % os.listdir(b"state/meta/containers")[0]); assert agent.recv(1)
os.system("mv {alive} frozen"); time.sleep(600)'"#
    );
    for agent_dies in [false, true] {
        let root = cluster.nodes[0].shell("root");
        root.until(&format!("ls {alive}"));
        let uploader = root.spawn(&freeze);
        root.until("rm frozen");
        if agent_dies {
            cluster.join(0, "");
        }
        drop(uploader);
    }
    cluster.nodes[0].shell("root").until(&format!("ls {alive}"));
}
