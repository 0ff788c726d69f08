//! The only allocator has a full disk.

use std::{collections::BTreeSet, path::Path};

use headroom_test_support::needs;
use headroom_tests::{FaultyCluster, Host, Json, LONG, wait_until};

#[test]
fn owners_stay_known_and_can_cancel_and_jobs_go_on_when_space_returns() {
    let Some(cluster) = FaultyCluster::start(1, 64, "", "", &[]) else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.base.laptop.shell(user));
    let operator = cluster.operator();
    ann.out("headroom run --queue --wait -n old true");
    ann.out("headroom run --array 1-3 --max-running 1 -n unwanted sleep 1h");
    bob.out(
        "headroom run --array 1-2 --max-running 1 -n wanted -o out sh -c '
        echo ready; until [ -e /usr/local/src/go ]; do sleep 0.2; done; echo $HEADROOM_INDEX > out'",
    );
    bob.until("headroom logs wanted-1 | grep ready");

    cluster.fill_disk(Host::Allocator(0));
    // The registry's file has free pages, which a small job would fit into.
    let make_read_only =
        || ann.fails("seq -f %0100g 70000 | headroom run --each-line - echo", "is full");
    make_read_only();
    cluster.base.login.shell("root").out("touch /usr/local/src/go");
    bob.until("headroom why wanted-2 | grep 'starts no task.*/srv/state is full'");
    bob.out("headroom queue | grep 'starts no task.*/srv/state is full'");
    let users = |command: &str| {
        let answer = operator.out(&format!("headroom {command} --json"));
        let answer: Json = serde_json::from_str(&answer).expect("JSON");
        let rows = answer["users"].as_array().expect("users").iter();
        BTreeSet::from_iter(rows.map(|row| row["user"].as_str().expect("a name").to_owned()))
    };
    let owners = BTreeSet::from(["ann", "bob"].map(str::to_owned));
    assert_eq!(users("queue"), owners);
    wait_until("usage has a sample", || !users("usage").is_empty());
    assert!(users("usage").is_subset(&owners));
    operator.out("headroom lending report");

    make_read_only();
    ann.out("headroom job cancel unwanted");
    make_read_only();
    ann.out("headroom job delete old");

    cluster.free_disk(Host::Allocator(0));
    assert_eq!(
        bob.out(
            "headroom wait wanted >&2; headroom job fetch wanted >&2; cat wanted/*/out | xargs"
        ),
        "1 2"
    );
    // Both changes were durable.
    cluster.kill_daemon(Host::Allocator(0));
    cluster.start_daemon(Host::Allocator(0));
    ann.until("headroom inspect unwanted | grep cancelled");
    ann.fails("headroom inspect old", "old");
}

#[test]
fn an_executor_that_finishes_on_a_full_disk_leaves_no_job_after_a_crash() {
    needs!(Cloudpickle, Packaging, Python);
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integrations/python");
    let Some(cluster) = FaultyCluster::start(1, 64, "", "", &[(&client, "/usr/local/src/client")])
    else {
        return;
    };
    let ann = cluster.base.laptop.shell("ann");
    let program = "import os, time, headroom_cluster
with headroom_cluster.Executor(1, name='calls') as executor:
    print('result', executor.submit(abs, -1).result())
    while not os.path.exists('go'): time.sleep(0.1)
    print('closes')
";
    ann.write_file("calls.py", program);
    let mut calls = ann.spawn("PYTHONPATH=/usr/local/src/client exec python3 -u calls.py");
    calls.wait_for_output("result 1", LONG);
    cluster.fill_disk(Host::Allocator(0));
    ann.fails("seq -f %0100g 70000 | headroom run --each-line - echo", "is full");
    ann.out("touch go");
    calls.wait_for_output("closes", LONG);
    ann.until("headroom job list --all | grep calls; sleep 1");
    cluster.kill_daemon(Host::Allocator(0));
    cluster.free_disk(Host::Allocator(0));
    cluster.start_daemon(Host::Allocator(0));
    assert_eq!(calls.done_within(LONG).code, 0);
    ann.out("headroom wait calls");
}
