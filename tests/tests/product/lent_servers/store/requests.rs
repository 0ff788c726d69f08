//! An S3 server that is far away or busy, and keys that expire.

use super::{S3_PORT, await_metric, bucket_for_curl, store_result, use_bucket, with_seaweedfs};
use headroom_tests::{LONG, ReferenceCluster, Started};
use std::time::Instant;

const PROXY_PORT: u16 = 8334;

/// Has the allocator and the nodes reach the bucket through `s3_proxy.py`.
fn use_proxy(cluster: &mut ReferenceCluster, arguments: &str) -> Started {
    let root = cluster.login.shell("root");
    let address = cluster.login.address;
    root.write_file("proxy.py", include_str!("s3_proxy.py"));
    let proxy =
        root.spawn(&format!("exec python3 proxy.py {address} {PROXY_PORT} {S3_PORT} {arguments}"));
    root.until(&format!("curl -s http://{address}:{PROXY_PORT}/"));
    cluster.allocator_settings =
        cluster.allocator_settings.replace(&format!(":{S3_PORT}"), &format!(":{PROXY_PORT}"));
    cluster.start_allocator();
    proxy
}

/// How many requests for files of the store the proxy has seen that also match this pattern.
fn count_requests(cluster: &ReferenceCluster, pattern: &str) -> String {
    cluster.login.shell("root").out(&format!(
        "grep -E '[0-9a-f]{{16}}-[0-9a-f]{{64}}' requests.log | grep '{pattern}' | wc -l"
    ))
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_requests_are_repeated_singly_and_keys_are_read_again() {
    let mut cluster = with_seaweedfs();
    let _server = use_bucket(&mut cluster);
    let _proxy = use_proxy(&mut cluster, "0 flaky");
    store_result(&cluster, "small");
    assert_eq!(count_requests(&cluster, "."), "2", "one request, and its repetition");

    let ann = cluster.login.shell("ann");
    let sum = ann.out("head -c 65M /dev/urandom > large; cksum < large");
    assert_eq!(ann.out("headroom run --upload large sh -c 'cksum < large'"), sum);
    for pattern in ["partNumber=1", "partNumber=2", "^HEAD", "^GET"] {
        assert_eq!(count_requests(&cluster, pattern), "2", "{pattern}");
    }

    cluster.operator().out("sed -i s/=secret/=expired/ keys");
    cluster.start_allocator();
    await_metric(&cluster, "store_ok 0.0");
    cluster.operator().out("sed -i s/=expired/=secret/ keys");
    await_metric(&cluster, "store_ok 1.0");
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_may_answer_403_for_a_missing_key() {
    let mut cluster = with_seaweedfs();
    let _server = use_bucket(&mut cluster);
    cluster.allocator_settings = cluster.allocator_settings.replace("jobs/headroom", "jobs/new");
    let _proxy = use_proxy(&mut cluster, "0 secretive");
    store_result(&cluster, "first");

    cluster.operator().out("headroom drain node1 --wait; headroom drain node2 --wait");
    (0..2).for_each(|node| cluster.destroy(node));
    cluster.login.shell("root").out(&format!(
        "for key in $(grep -oE '/new/[0-9a-f]{{16}}-[0-9a-f]{{64}}' requests.log); do curl -sf -X DELETE {}$key; done",
        bucket_for_curl(&cluster)
    ));
    assert_ne!(cluster.laptop.shell("ann").run("headroom job fetch first").code, 0);
    cluster.operator().until("headroom status | grep 'the store has lost'");
    await_metric(&cluster, "store_ok 1.0");
}

/// The results gather on one node while the store is away, so that the rate is not that at which tasks start.
#[test]
#[ignore = "cargo xtask test store-latency"]
fn latency_small_results_with_50_ms_for_each_request() {
    const TASKS: usize = 1_000;
    const RESULTS: usize = 3 * TASKS;
    let mut cluster = with_seaweedfs();
    cluster.destroy(1);
    let _server = use_bucket(&mut cluster);
    drop(use_proxy(&mut cluster, "50"));
    let run = format!(
        "headroom run -n s --array 1-{TASKS} -c 1 -m 16MiB -o a -o b -o c --wait sh -c 'echo $HEADROOM_INDEX | tee a b > c'"
    );
    let done = cluster.login.shell("ann").spawn(&run).done_within(10 * LONG);
    assert_eq!(done.code, 0, "{done:?}");

    cluster.kill_allocator();
    let _proxy = use_proxy(&mut cluster, "50");
    cluster.operator().until("headroom slurm sinfo -h -n node1 -o %t | grep -v down");
    let began = Instant::now();
    let wait = format!(
        "until curl -s http://{}/metrics | grep -x 'headroom_store_files {RESULTS}.0'; do sleep 0.2; done",
        cluster.address()
    );
    assert_eq!(cluster.operator().spawn(&wait).done_within(3 * LONG).code, 0);
    let seconds = began.elapsed().as_secs_f64();
    let requests = count_requests(&cluster, ".");
    println!(
        "{RESULTS} results in {seconds:.1} s, with {requests} requests: {:.0} a second",
        RESULTS as f64 / seconds
    );

    cluster.operator().out("headroom drain node1 --wait");
    cluster.destroy(0);
    let ann = cluster.login.shell("ann");
    let fetched = ann.spawn("headroom job fetch s").done_within(3 * LONG);
    assert_eq!(fetched.code, 0, "{fetched:?}");
    ann.out(&format!("for output in a b c; do sort -n s/*/$output | cmp - <(seq {TASKS}); done"));
}
