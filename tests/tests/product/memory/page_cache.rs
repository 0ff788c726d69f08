//! A lent task reads more than the node has free, beside a service that lives on its page cache.

use super::meminfo_mib;
use headroom_test_support::skip;
use headroom_tests::{Cluster, Program, Settings, can_run, wait_until};
use std::{env, fs, path::Path, time::Duration};

/// Makes it run on any machine.
const FORCE: &str = "HEADROOM_TEST_FILL_MEMORY";
const HOT_MIB: u64 = 200;
const PAGES_PER_MIB: u64 = 256;
const SERVICE: &str = "cache-owner";

/// A value of the service's `memory.stat`.
fn of_service(key: &str) -> u64 {
    let read = |mount| fs::read_to_string(format!("{mount}/{SERVICE}.service/memory.stat")).ok();
    let text = ["/sys/fs/cgroup", "/sys/fs/cgroup/memory"].into_iter().find_map(read);
    let text = text.expect("the service's memory cgroup");
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
    value.and_then(|value| value.parse().ok()).expect("a number")
}

/// A command that reads a file of holes. They fill the page cache without the disk.
fn reader(path: &Path, mib: u64) -> String {
    fs::File::create(path).and_then(|file| file.set_len(mib << 20)).expect("a file");
    format!("dd if={} of=/dev/null bs=1M 2> /dev/null", path.display())
}

#[test]
fn a_service_keeps_its_hot_cache_beside_a_lent_task_that_reads_more_than_is_free() {
    if !can_run() {
        return;
    }
    if env::var_os(FORCE).is_none() {
        return skip!("it fills all memory; set {FORCE}=1, or run `cargo xtask vm`");
    }
    let cluster = Cluster::up(&Settings::quick().agent("lend_only = true\nmemory_mib = 1000000\n"));
    let files = tempfile::tempdir_in("/var/tmp").expect("a directory");
    let hot = reader(&files.path().join("hot"), HOT_MIB);
    let script = format!("while sleep 0.5; do {hot}; done");
    let service = Program::start(SERVICE, &["sh", "-c", &script]);
    let cached = || of_service("active_file") + of_service("inactive_file");
    wait_until("the service has read its file", || cached() >= HOT_MIB << 20);
    let before = of_service("workingset_refault_file");

    // It would just fit in place of the service's cache. Pages that are read again push out active ones.
    let mib = meminfo_mib("MemAvailable") - HOT_MIB / 2;
    let large = reader(&files.path().join("large"), mib);
    let (memory, script) = (format!("{}MiB", 2 * mib), format!("{large} && {large} && {large}"));
    let line = ["--revocable", "--cpus", "0.1", "--memory", &memory, "--", "sh", "-c", &script];
    let lent = cluster.run_named("lent", &line);
    let done = lent.done_within(Duration::from_secs(600));
    let lost_mib = (of_service("workingset_refault_file") - before) / PAGES_PER_MIB;
    println!("beside 3 reads of {mib} MiB the service read {lost_mib} of {HOT_MIB} MiB again");
    assert_eq!(done.code, 0, "{done:?}");
    assert!(lost_mib <= HOT_MIB / 20, "the service lost {lost_mib} of {HOT_MIB} MiB");
    drop(service);
    cluster.wait_until_empty();
}
