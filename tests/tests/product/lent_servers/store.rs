//! Results and output outlive their nodes, in the allocator's directory or in a bucket.

mod backups;
mod large_arrays;
mod open_databases;
mod ownership;
mod requests;
mod space;

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::{LONG, ReferenceCluster, Started};
use serde_json::json;
use std::{env, fs, path::Path};

const S3_PORT: u16 = 8333;

/// Waits for a line of `/metrics`.
#[track_caller]
fn await_metric(cluster: &ReferenceCluster, line: &str) {
    cluster.operator().until(&format!(
        "curl -s http://{}/metrics | grep -x 'headroom_{line}'",
        cluster.address()
    ));
}

/// Runs a job of Ann whose result is its name, and waits until that is stored.
#[track_caller]
fn store_result(cluster: &ReferenceCluster, name: &str) {
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!("headroom run --queue --wait -n {name} -o r sh -c 'echo {name} > r'"));
    ann.until(&format!("headroom inspect {name} | grep 'in the store'"));
}

/// Runs an array, destroys all nodes, and reads what it has left.
fn outlive_the_nodes(cluster: &mut ReferenceCluster, tasks: u32) {
    let ann = cluster.laptop.shell("ann");
    let run = format!(
        "mkdir app; echo input > app/data
        headroom run -n s --array 1-{tasks} -c 0.1 -m 16MiB --dir app -o out -o '*.csv' --wait sh -c '
        mkdir out; echo $HEADROOM_INDEX | tee out/index a.csv; cp data out; echo failing >&2' >&2"
    );
    let done = ann.spawn(&run).done_within(10 * LONG);
    assert_eq!(done.code, 0, "{done:?}");
    cluster.operator().out("headroom drain node1 --wait; headroom drain node2 --wait");
    (0..2).for_each(|node| cluster.destroy(node));
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    let all = ann.out(&format!("seq {tasks}"));
    ann.out("headroom job fetch s; headroom inspect s | grep 'kept until .* in the store'");
    assert_eq!(ann.out("cat s/*/out/index | sort -n"), all);
    assert_eq!(ann.out("cat s/*/a.csv | sort -n"), all);
    assert_eq!(ann.out("headroom logs s-2 2>&1 | sort"), "2\nfailing");
    assert_eq!(ann.out("headroom job logs s 2>&1 | grep -c failing"), tasks.to_string());
    ann.out("headroom logs --timestamps s-2 | grep '^20.*Z 2$'");

    cluster.join(0, "");
    let sum = "headroom run -n sum --input-from s --wait sh -c 'cat s/*/out/index | sort -n' >&2; headroom logs sum";
    assert_eq!(cluster.laptop.shell("ann").out(sum), all);
}

#[test]
fn results_and_output_outlive_all_nodes() {
    needs!(Curl, Git);
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    outlive_the_nodes(&mut cluster, 20);
    let (ann, bob) = (cluster.laptop.shell("ann"), cluster.laptop.shell("bob"));
    let id = cluster.operator().out("cd state/inputs; grep -la out/index * | head -1");
    bob.fails("headroom run --input-from ann/s true", "no job");
    bob.fails("headroom job fetch ann/s", "no outputs that you may read");
    let token = cluster.operator().run("headroom token create thief --role '*' --user bob").json();
    let secret = token["secret"].as_str().expect("a secret");
    let task = json!({
        "task": {"command": {"shell": "true", "uris": [{"value": format!("input:{id}")}]}},
        "wanted": {"resources": {"cpus": 0.1, "memory_mib": 16}},
    });
    let body = json!({"specification": {"name": "copy", "user": "bob", "job": {"tasks": [task]}}});
    let answer = bob.out(&format!(
        "curl -sk -u 'thief:{secret}' --json '{body}' https://{}/v1/jobs",
        cluster.address()
    ));
    assert!(answer.contains("another user's file"), "{answer}");
    ann.out("headroom job fetch s-1 one --delete");
    ann.fails("headroom job fetch s-1 again", "was deleted");
    cluster.operator().out("sed -i s/input/INPUT/ state/inputs/*");
    ann.fails("headroom job fetch s-2 two -o out", "damaged");
    ann.out("[ ! -e two/out ]");
}

#[test]
fn results_wait_on_their_node_while_the_store_is_full() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.allocator_settings = "store_user_mib = 4".into();
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    let make = |name: &str, mib: u32| {
        ann.out(&format!(
            "headroom run --queue --wait -n {name} -o r sh -c 'head -c {mib}M /dev/urandom > r'"
        ))
    };
    make("first", 3);
    ann.until("headroom inspect first | grep 'in the store'");
    make("second", 3);
    make("huge", 5);
    ann.until("headroom inspect second | grep 'only on node1'; headroom inspect huge | grep 'only on node1'");
    cluster
        .laptop
        .shell("bob")
        .out("headroom run --queue --wait -n own -o r sh -c 'head -c 3M /dev/urandom > r'");
    cluster.laptop.shell("bob").until("headroom inspect own | grep 'in the store'");
    let named = cluster.operator().out("headroom drain node1 --wait 2>&1");
    assert!(
        named.contains("second: ") && named.contains("huge: ") && !named.contains("first: "),
        "{named}"
    );
    assert_eq!(ann.out("headroom job fetch huge >&2; wc -c < huge/r"), (5 << 20).to_string());
    ann.out("headroom job fetch first --delete");
    ann.until("headroom inspect second | grep 'in the store'");
}

#[test]
fn a_node_uploads_again_what_the_store_has_lost() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue --wait -n lost -o out sh -c 'mkdir out; echo a > out/a; echo b > out/b'");
    ann.until("headroom inspect lost | grep 'in the store'");
    let id = cluster.operator().out("ls state/inputs; rm state/inputs/*");
    cluster.start_allocator();
    cluster.operator().until(&format!("[ -e state/inputs/{id} ]"));
    // The file is in the directory a moment before the upload is complete.
    cluster.laptop.shell("ann").until("headroom inspect lost | grep 'in the store'");
    cluster.destroy(0);
    assert_eq!(
        cluster.laptop.shell("ann").out("headroom job fetch lost >&2; cat lost/out/*"),
        "a\nb"
    );
}

#[test]
fn a_full_disk_costs_only_the_input_files_of_finished_jobs() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    // Beside the 256 MiB that stay free, it has space for two of the files.
    cluster
        .operator()
        .out("mkdir -p state/inputs; mount -t tmpfs -o size=267m,mode=700 small state/inputs");
    let submit = |flags: &str| {
        format!(
            "head -c 4M /dev/urandom > data; headroom run --queue --upload data {flags} test -s data"
        )
    };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue -n gate sleep 600");
    ann.out(&submit("-n waits --after-any gate"));
    ann.out(&submit("-n done --wait"));
    // A file that was just sent is not evicted.
    cluster.operator().out("touch -d '10 minutes ago' state/inputs/*");
    cluster.start_allocator();
    cluster.operator().out("headroom status 2>&1 | grep 'too full for the store'");
    let (ann, bob) = (cluster.laptop.shell("ann"), cluster.laptop.shell("bob"));
    bob.out("headroom run --queue -n own-gate sleep 600");
    bob.out(&submit("--after-any own-gate"));
    bob.fails(&submit(""), "disk is too full");
    ann.out("headroom kill gate; headroom wait waits");
}

#[test]
fn a_backup_has_the_files_and_a_restore_repeats_no_work_unasked() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "headroom run --queue --wait -n done -o r sh -c 'echo result > r'; headroom run --queue -n gate sleep 600
        echo input > data; headroom run -n waits --after-any gate --upload data cat data",
    );
    ann.until("headroom inspect done | grep 'in the store'");
    cluster.operator().out("headroom registry save backup.jsonl | grep 'files: 2'");
    let later = ann.run("headroom run --queue --json -n later sleep 600").json()["number"].as_u64();
    ann.until("headroom inspect later | grep '^later .*running'");
    cluster.kill_allocator();
    let restored = cluster
        .operator()
        .out("rm -r state/inputs; headroom registry restore backup.jsonl state --replace");
    assert!(restored.contains("ann/waits") && !restored.contains("ann/done"), "{restored}");
    cluster.start_allocator();

    let ann = cluster.laptop.shell("ann");
    ann.until("headroom inspect later | grep running");
    assert!(ann.run("headroom run --queue --json true").json()["number"].as_u64() > later);
    ann.out("headroom kill later; headroom kill gate; headroom inspect waits | grep paused; headroom job resume waits");
    assert_eq!(ann.out("headroom wait waits >&2; headroom logs waits"), "input");
    cluster.destroy(0);
    assert_eq!(
        cluster.laptop.shell("ann").out("headroom job fetch done >&2; cat done/r"),
        "result"
    );
}

/// The arguments of `curl` for the bucket. They end in its URL.
fn bucket_for_curl(cluster: &ReferenceCluster) -> String {
    let address = cluster.login.address;
    format!(
        "--aws-sigv4 aws:amz:us-east-1:s3 -u key:secret -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' http://{address}:{S3_PORT}/jobs"
    )
}

/// Starts SeaweedFS on the login machine, which has no route out, and has the allocator use it.
fn use_bucket(cluster: &mut ReferenceCluster) -> Started {
    let (root, address) = (cluster.login.shell("root"), cluster.login.address);
    root.out(
        r#"mkdir -p weed; echo '{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
        "credentials": [{"accessKey": "key", "secretKey": "secret"}]}]}' > s3.json"#,
    );
    let server = root.spawn(&format!(
        "exec /mnt/seaweedfs/bin/weed server -dir=weed -ip={address} -master.telemetry=false -master.volumeSizeLimitMB=1024 -volume.max=32 \
         -s3 -s3.port={S3_PORT} -s3.config=s3.json"
    ));
    let bucket = bucket_for_curl(cluster);
    root.until(&format!(
        "curl -sf -X PUT {bucket} || true; head -c 1M /dev/zero | curl -sf -X PUT --data-binary @- {bucket}/probe"
    ));
    cluster.operator().out("printf 'AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret\n' > keys");
    cluster.allocator_settings = format!(
        "store = 's3://jobs/headroom'\nstore_endpoint = 'http://{address}:{S3_PORT}'\nstore_credentials = '/srv/keys'"
    );
    cluster.start_allocator();
    // In its first seconds, SeaweedFS takes one write and holds the next.
    cluster.login.shell("root").until(&format!("curl -sf {bucket}/headroom/cluster"));
    server
}

fn with_seaweedfs() -> ReferenceCluster {
    let installed = env::var_os("HEADROOM_SEAWEEDFS").expect("cargo xtask test s3 sets it");
    let mut cluster = ReferenceCluster::without_nodes(&[(Path::new(&installed), "/mnt/seaweedfs")])
        .expect("these tests need root");
    cluster.join_both("");
    cluster
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_takes_over_the_directory_and_may_be_away() {
    let mut cluster = with_seaweedfs();
    cluster
        .laptop
        .shell("ann")
        .out("headroom run --queue --wait -n before -o r sh -c 'echo before > r'");
    cluster.laptop.shell("ann").until("headroom inspect before | grep 'in the store'");
    drop(use_bucket(&mut cluster));
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue --wait -n away -o r sh -c 'head -c 70M /dev/zero > r'");
    ann.until("headroom inspect away | grep 'only on node'");
    let _server = use_bucket(&mut cluster);
    cluster.laptop.shell("ann").until("headroom inspect away | grep 'in the store'");
    outlive_the_nodes(&mut cluster, 20);
    cluster.operator().until("[ -z \"$(ls state/inputs)\" ]");
    let fetched =
        "headroom job fetch before >&2; headroom job fetch away >&2; cat before/r; wc -c < away/r";
    // The laptop cannot reach the S3 server, and the login machine can.
    for machine in [&cluster.laptop, &cluster.login] {
        assert_eq!(machine.shell("ann").out(fetched), format!("before\n{}", 70 << 20));
    }
}

#[test]
#[ignore = "cargo xtask test s3"]
fn s3_may_be_slow() {
    let mut cluster = with_seaweedfs();
    let _server = use_bucket(&mut cluster);
    // At this rate the large result would take nine minutes.
    cluster.limit_rate("login", "500kbit");
    let ann = cluster.laptop.shell("ann");
    let sum = ann.out("headroom run --queue --wait -n large -o r sh -c 'head -c 32M /dev/urandom | tee r | cksum' >&2; headroom logs large");
    ann.out("headroom run --queue --wait -n small -o r sh -c 'echo small > r'");
    ann.until("headroom inspect small | grep 'in the store'");
    assert_eq!(ann.out("headroom job fetch large early >&2; cksum < early/r"), sum);
    ann.out("! headroom inspect large | grep 'in the store'");

    let mut drain =
        cluster.operator().spawn("headroom drain node1 --wait; headroom drain node2 --wait");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(!drain.has_ended(), "a drain waits for the upload");
    cluster.limit_rate("login", "1gbit");
    assert_eq!(drain.done().code, 0);
    (0..2).for_each(|node| cluster.destroy(node));
    assert_eq!(
        cluster.login.shell("ann").out("headroom job fetch large >&2; cksum < large/r"),
        sum
    );
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_1000_results_outlive_all_nodes() {
    for has_bucket in [false, true] {
        let test = move || {
            let mut cluster = with_seaweedfs();
            let _server = has_bucket.then(|| use_bucket(&mut cluster));
            outlive_the_nodes(&mut cluster, 1_000);
        };
        // Each cluster needs a thread with a network of its own.
        std::thread::spawn(test).join().expect("the test");
    }
}

/// A field of `/proc/PID/status`.
fn status_mib(pid: i32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib =
        status.lines().find_map(|line| line.strip_prefix(field))?.trim().trim_end_matches(" kB");
    kib.parse::<u64>().ok().map(|kib| kib >> 10)
}

/// Runs a line, and returns the most anonymous memory that an uploader or `job fetch` has had meanwhile.
fn watch_helpers(cluster: &ReferenceCluster, line: &str) -> u64 {
    let (mut running, mut peak) = (cluster.login.shell("ann").spawn(line), 0);
    while !running.has_ended() {
        let pids = fs::read_dir("/proc")
            .expect("processes")
            .flatten()
            .filter_map(|it| it.file_name().to_str()?.parse().ok());
        let is_ours = |pid: &i32| {
            let words = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            words.starts_with("headroom-uploader") || words.starts_with("headroom\0job\0fetch")
        };
        peak =
            pids.filter(is_ours).filter_map(|pid| status_mib(pid, "RssAnon:")).fold(peak, u64::max);
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    let done = running.done();
    assert!(done.code == 0 && peak > 0, "{done:?}");
    peak
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_a_result_of_5_gib_takes_little_memory() {
    for has_bucket in [false, true] {
        let test = move || {
            let mut cluster = with_seaweedfs();
            let _server = has_bucket.then(|| use_bucket(&mut cluster));
            let pids = cluster.daemon_pids();
            let peaks = || {
                pids.iter()
                    .map(|pid| status_mib(*pid, "VmHWM:").expect("a daemon"))
                    .collect::<Vec<_>>()
            };
            let before = peaks();
            let uploader = watch_helpers(
                &cluster,
                "headroom run --queue --wait -n big -o r sh -c 'head -c 5G /dev/zero > r; echo end >> r'
                timeout 900 sh -c \"until headroom inspect big | grep 'in the store'; do sleep 2; done\"",
            );
            cluster
                .nodes
                .iter()
                .for_each(|node| _ = node.shell("root").out("find state/slaves -name r -delete"));
            let fetch = watch_helpers(
                &cluster,
                "headroom job fetch big; [ $(wc -c < big/r) = $((5 * 2**30 + 4)) ]; rm -r big",
            );
            let grown: Vec<_> =
                peaks().iter().zip(before).map(|(after, before)| after - before).collect();
            println!(
                "bucket {has_bucket}: MiB that agents and allocator have grown {grown:?}; peaks of uploader {uploader}, fetch {fetch}"
            );
            assert!(grown.into_iter().chain([uploader, fetch]).all(|mib| mib < 64));
        };
        std::thread::spawn(test).join().expect("the test");
    }
}
