//! Lent tasks hold what they use.

use headroom_test_support::needs;
use headroom_tests::{LONG, ReferenceCluster, Shell};
use serde_json::Value;

use super::with_one_node;

/// `grow MIB SECONDS [WAIT]` waits for a file or some seconds, takes the memory in steps, and keeps it.
const GROW: &str = r#"#!/usr/bin/perl
my ($mib, $seconds, $wait) = @ARGV;
$wait =~ /^[\d.]*$/ ? select undef, undef, undef, $wait // 0 : do { sleep 1 until -e $wait };
for my $step (1 .. $mib / 10) { $held[$step] = "x"; $held[$step] x= 10 << 20; select undef, undef, undef, $ENV{PAUSE} // 0 }
select undef, undef, undef, $seconds;
"#;

fn user_with_program(cluster: &ReferenceCluster) -> Shell<'_> {
    let ann = cluster.laptop.shell("ann");
    ann.write_file("grow", GROW);
    ann.out("chmod +x grow");
    ann
}

/// What makes a node lend so much memory while the machine is idle. A tenth of a node's memory is its margin.
fn lending(mib: u64) -> String {
    let text = std::fs::read_to_string("/proc/meminfo").expect("the machine's memory");
    let kib = |name: &str| {
        let value = text.split_whitespace().skip_while(|word| *word != name).nth(1);
        value.and_then(|it| it.parse::<u64>().ok()).expect("an amount")
    };
    format!("memory_mib = {}", (mib + (kib("MemTotal:") - kib("MemAvailable:")) / 1_024) * 10 / 9)
}

/// Other tests change what a node lends, but not what a user may hold.
fn limit_memory(cluster: &ReferenceCluster) {
    cluster.operator().out("headroom limit set --user ann --resources memory=900MiB");
}

fn attempts(user: Shell<'_>, job: &str) -> Vec<Value> {
    user.run(&format!("headroom job history {job} --json")).json()["tasks"]
        .as_array()
        .expect("a list of attempts")
        .clone()
}

#[test]
fn a_task_without_a_size_grows_and_a_stated_size_is_its_limit() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = user_with_program(&cluster);
    ann.out("headroom run --queue --wait -n large ./grow 2050 0");
    let [attempt] = &attempts(ann, "large")[..] else { panic!("several attempts") };
    assert!(
        (2_048.0..2_200.0).contains(&attempt["peak_memory_mib"].as_f64().unwrap()),
        "{attempt}"
    );
    ann.out("headroom run ./grow 300 0");
    for flag in ["--memory", "--limit-memory"] {
        ann.fails(&format!("headroom run {flag} 200MiB ./grow 300 0"), "memory");
    }
    ann.out("headroom run -n cached -- dd if=/dev/zero of=file bs=1M count=300 conv=fsync");
    assert!(attempts(ann, "cached")[0]["peak_memory_mib"].as_f64().unwrap() < 64.0);
}

#[track_caller]
fn leak_fails(cluster: &ReferenceCluster, cause: &str) -> Vec<Value> {
    let ann = user_with_program(cluster);
    ann.fails("headroom run --queue --wait -n leak --retries 5 -e PAUSE=0.05 ./grow 9000 0", cause);
    attempts(ann, "leak")
}

#[test]
fn a_leak_fails_at_the_limit_of_its_user() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    limit_memory(&cluster);
    assert_eq!(leak_fails(&cluster, "a limit of its user or role allows 900 MiB").len(), 1);
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_move_a_leak_to_the_largest_one_where_it_fails() {
    let Some(mut cluster) = ReferenceCluster::new(3, &[]) else { return };
    [800, 2_400, 800]
        .into_iter()
        .enumerate()
        .for_each(|(node, mib)| cluster.join(node, &lending(mib)));
    let attempts = leak_fails(&cluster, "no node lends it more than");
    assert!(attempts.len() <= 2 && attempts[0]["hostname"] == "node2", "{attempts:#?}");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_let_a_task_wait_for_the_end_of_an_owners_peak() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, &lending(2_400));
    let ann = user_with_program(&cluster);
    ann.out("headroom run true");
    let owner = cluster.nodes[0].shell("root");
    owner.write_file("grow", GROW);
    let _peak = owner.spawn("exec perl grow 1200 25");
    ann.out("sleep 5; headroom run --queue --wait -n patient -e PAUSE=0.05 ./grow 1700 1");
    assert_eq!(attempts(ann, "patient")[1]["reason"], "preempted");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_let_no_task_time_out_for_other_work() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = user_with_program(&cluster);
    let work = "perl -e '$ENV{HEADROOM_INDEX} <= 4 ? sleep 3 : do { 1 while (times)[0] + (times)[1] < 2 }'";
    ann.out(&format!("headroom run --wait --array 1-$((4 + 6 * $(nproc))) -n mixed -c 1 -m 64MiB --max-time 6s -- {work}"));
    assert!(attempts(ann, "mixed").iter().all(|it| it["state"] == "finished"));

    ann.out("headroom run --queue -n starved --max-time 8s -- perl -e '1 while (times)[0] + (times)[1] < 4'");
    let busy = "for _ in $(seq $(nproc)); do timeout 10 sha256sum /dev/zero & done; wait";
    ann.until("headroom ps | grep 'starved.* lent '");
    cluster.nodes[0].shell("root").out(busy);
    ann.out("headroom wait starved; headroom inspect starved | grep 'time limit while other work'");
}

#[track_caller]
fn all_grow_at_once_and_succeed(cluster: &ReferenceCluster) {
    let ann = user_with_program(cluster);
    ann.out("headroom run --array 1-6 -c 0.1 --wait -n all -e PAUSE=0.05 ./grow 300 3 4");
    let attempts = attempts(ann, "all");
    let count = |name: &str, value: &str| attempts.iter().filter(|it| it[name] == value).count();
    assert_eq!((count("state", "finished"), count("state", "failed")), (6, 0), "{attempts:#?}");
    assert!(count("reason", "preempted") > 0, "{attempts:#?}");
}

#[test]
fn an_array_that_grows_beyond_the_limit_of_its_user_finishes() {
    let Some(cluster) = with_one_node("", "") else { return };
    limit_memory(&cluster);
    all_grow_at_once_and_succeed(&cluster);
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_finish_an_array_that_grows_beyond_them() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, &lending(900));
    all_grow_at_once_and_succeed(&cluster);
}

#[test]
fn an_idle_request_is_lent_again_and_wins_when_it_is_needed() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.allocator_settings = "lending.idle_after = '2s'".into();
    cluster.start_allocator();
    cluster.join(0, "");
    limit_memory(&cluster);
    let ann = user_with_program(&cluster);
    ann.out("headroom run -d -n first -m 800MiB -e PAUSE=0.05 ./grow 600 3 go");
    ann.out("headroom run --queue -n later -m 600MiB ./grow 500 600");
    ann.until("headroom inspect later --json | grep -E '\"peak_memory_mib\": ?5'");
    ann.out("headroom exec first touch go; headroom wait first");
    assert_eq!(attempts(ann, "first").len(), 1);
    ann.until("headroom inspect later | grep 'lent tasks have grown'");
}

#[test]
fn a_jvm_without_a_size_gets_a_heap_by_its_node() {
    needs!(Java);
    let Some(cluster) = with_one_node("", "") else { return };
    let line = "headroom run -- java -XX:+PrintFlagsFinal -version | awk '$2 == \"MaxHeapSize\" { print int($4 / 2^20) }'";
    let heap_mib: u32 = cluster.laptop.shell("ann").out(line).parse().unwrap();
    assert!(heap_mib >= 900, "{heap_mib}");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_run_a_task_on_each_cpu() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --array 1-$(nproc) -c 1 -m 16MiB -n all -- sha256sum /dev/zero");
    ann.until("[ $(headroom ps | grep -c ' lent ') = $(nproc) ]");
}

/// Prints both times. The tasks compute little, so that memory is what they wait for.
#[test]
#[ignore = "cargo xtask test mixed-sizes"]
fn mixed_tasks_without_sizes_all_succeed() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.has_default_nodes = true;
    // A second node would take the tasks of the first for its owners.
    cluster.join(0, &lending(4_096));
    let ann = user_with_program(&cluster);
    // Their logarithms are evenly spread, in a fixed order without a trend.
    let size_mib =
        |task: u32| (50.0 * 30_f64.powf(f64::from(task * 77 % 200) / 199.0) / 10.0).round() * 10.0;
    ann.write_file(
        "sizes",
        &String::from_iter((0..200).map(|task| format!("{}\n", size_mib(task)))),
    );
    let exact = "for mib in $(cat sizes); do
            headroom run --queue -n exact$((++count)) -c 0.1 -m $((mib + 30))MiB ./grow $mib 8
        done | xargs headroom wait";
    let without = "headroom run --wait -n without -c 0.1 --upload grow --each-line sizes -- sh -c './grow $HEADROOM_LINE 8'";
    let [exact_s, without_s] = [exact, without].map(|line| {
        let started = std::time::Instant::now();
        let done = ann.spawn(line).done_within(LONG);
        assert_eq!(done.code, 0, "{}", done.err);
        started.elapsed().as_secs_f64()
    });
    let attempts = attempts(ann, "without").len();
    println!(
        "exact sizes {exact_s:.0} s, none {without_s:.0} s in {attempts} attempts: {:.2}",
        without_s / exact_s
    );
}
