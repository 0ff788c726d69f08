//! Large arrays lose no result with the default settings. The tests print their times and the allocator's memory.

use super::{status_mib, use_bucket, with_seaweedfs};
use headroom_tests::{ReferenceCluster, Shell};
use std::time::{Duration, Instant};
use std::{env, thread};

const TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
const CHECKPOINTED_TASK: &str = include_str!("checkpointed_task.sh");

fn variable(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// Runs `test` on a new cluster for each of `sizes`, which are separated by commas.
fn for_each_size(sizes: &str, has_bucket: bool, test: fn(&ReferenceCluster, u32)) {
    for size in sizes.split(',') {
        let tasks = size.parse().expect("a number of tasks");
        let run = move || {
            let mut cluster = with_seaweedfs();
            let _server = has_bucket.then(|| use_bucket(&mut cluster));
            println!("{tasks} tasks, in a {}", if has_bucket { "bucket" } else { "directory" });
            test(&cluster, tasks);
            let allocator = cluster.daemon_pids().pop().expect("an allocator");
            let peak_mib = status_mib(allocator, "VmHWM:").expect("it runs");
            println!("  the allocator's peak memory: {peak_mib} MiB");
        };
        // Each cluster needs a thread with a network of its own.
        thread::spawn(run).join().expect("the test");
    }
}

#[track_caller]
fn timed(what: &str, shell: Shell<'_>, line: &str) {
    let began = Instant::now();
    let done = shell.spawn(line).done_within(TIMEOUT);
    assert_eq!(done.code, 0, "{line}\n{:.4000}\n{:.4000}", done.out, done.err);
    println!("  {what}: {:.1} s", began.elapsed().as_secs_f64());
}

/// Afterwards only the store can serve a result.
fn remove_nodes(cluster: &ReferenceCluster) {
    let line = "for node in node1 node2; do headroom drain $node --wait; headroom gone $node; done";
    timed("remaining uploads", cluster.operator(), line);
}

fn checkpoints_failures_and_a_consumer(cluster: &ReferenceCluster, tasks: u32) {
    let seed = variable("HEADROOM_TEST_SEED", "1");
    let ann = cluster.laptop.shell("ann");
    ann.write_file("task.sh", CHECKPOINTED_TASK);
    let local = format!(
        "mkdir state; for index in $(seq {tasks}); do
            rm -f state/*; attempt=1
            until HEADROOM_INDEX=$index HEADROOM_ATTEMPT=$attempt sh task.sh {seed}; do ((++attempt < 30)); done
            echo sweep/$index/result:$(< result)
        done | sort > expected; [ $(wc -l < expected) = {tasks} ]"
    );
    timed("local run", ann, &local);
    let first = format!(
        "headroom run -n sweep --array 1-{tasks} -c 0.1 -m 16MiB --retries 1 --upload task.sh --checkpoint state \
         -o result sh task.sh {seed}; ! headroom wait sweep"
    );
    timed("run", ann, &first);
    timed("retry", ann, "headroom job retry sweep --failed; headroom wait sweep");
    let consumer =
        "headroom run -n sum --input-from sweep -o all --wait sh -c 'grep -H . sweep/*/* > all'";
    timed("consumer", ann, consumer);
    remove_nodes(cluster);
    timed("fetch", ann, "headroom job fetch sweep; headroom job fetch sum");
    ann.out("grep -H . sweep/*/* | sort | diff expected -; sort sum/all | diff expected -");
}

fn three_small_outputs(cluster: &ReferenceCluster, tasks: u32) {
    let ann = cluster.laptop.shell("ann");
    let run = format!(
        "headroom run -n many --array 1-{tasks} -c 0.1 -m 16MiB -o a -o b -o c --wait sh -c '
        for name in a b c; do echo $name$HEADROOM_INDEX > $name; done'"
    );
    timed("run", ann, &run);
    remove_nodes(cluster);
    timed("fetch", ann, "headroom job fetch many");
    let check = format!(
        r"for name in a b c; do seq {tasks} | sed s,.\*,many/\&/$name:$name\&,; done | sort > expected
        grep -r --exclude=.headroom-fetched.json '' many | sort | diff expected -"
    );
    timed("check", ann, &check);
}

fn checkpoints(has_bucket: bool) {
    let sizes = variable("HEADROOM_CHECKPOINT_TASKS", "2000");
    for_each_size(&sizes, has_bucket, checkpoints_failures_and_a_consumer);
}

fn outputs(has_bucket: bool) {
    let sizes = variable("HEADROOM_OUTPUT_TASKS", "10000,100000");
    for_each_size(&sizes, has_bucket, three_small_outputs);
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_checkpoints_in_a_directory() {
    checkpoints(false);
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_checkpoints_in_a_bucket() {
    checkpoints(true);
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_outputs_in_a_directory() {
    outputs(false);
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_outputs_in_a_bucket() {
    outputs(true);
}
