//! SQLite databases and a log stay open in the checkpoint directory, and their node is destroyed.

use super::{use_bucket, with_one_node, with_seaweedfs};
use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

const LEDGER: &str = include_str!("../files/ledger.py");
const SAVED_MS: &str =
    "headroom inspect ledger --json | grep -o 'saved_ms.: *[0-9]\\+' | grep -o '[0-9]*'";

fn lose_the_node(cluster: &mut ReferenceCluster, losses: usize) {
    let ann = cluster.laptop.shell("ann");
    ann.write_file("ledger.py", LEDGER);
    ann.out(
        "headroom run --queue -n ledger --upload ledger.py --checkpoint state --checkpoint-interval 1s -o steps \
         python3 ledger.py",
    );
    let mut steps = None;
    for attempt in 1..=losses + 1 {
        let ann = cluster.laptop.shell("ann");
        let resumed =
            format!("headroom logs ledger | grep -oP 'attempt {attempt} resumes at \\K.*'");
        ann.until(&resumed);
        let found = Some(ann.out(&resumed).parse::<u64>().expect("a number"));
        assert!(found > steps, "attempt {attempt} has gone from step {steps:?} to {found:?}");
        steps = found;
        if attempt > losses {
            break;
        }
        // The first one may have been taken before this attempt's first step.
        for _ in 0..2 {
            let now_ms = ann.out("date +%s%3N");
            ann.until(&format!("[ \"$({SAVED_MS})\" -gt {now_ms} ]"));
        }
        cluster.destroy(0);
        cluster.join(0, "");
    }
}

#[test]
fn open_databases_and_a_log_outlive_their_node() {
    needs!(Python);
    let Some(mut cluster) = with_one_node("", "") else { return };
    lose_the_node(&mut cluster, 1);
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_are_lost_20_times_under_open_databases() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    lose_the_node(&mut cluster, 20);
}

#[test]
#[ignore = "cargo xtask test store-sizes"]
fn sizes_20_nodes_are_lost_under_open_databases_with_a_bucket() {
    let mut cluster = with_seaweedfs();
    cluster.destroy(1);
    let _server = use_bucket(&mut cluster);
    lose_the_node(&mut cluster, 20);
}
