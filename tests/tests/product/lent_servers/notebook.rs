//! scikit-learn, Dask, Jupyter and CPython's own tests with the Python client, on nodes with their default settings.

use headroom_tests::{LONG, ReferenceCluster, Shell, Started};
use std::{env, path::Path, time::Duration};

const SCRIPTS: &str = "/usr/local/src/tests/python/notebook";

/// With the index of packages that its nodes use.
fn start() -> (ReferenceCluster, Started) {
    let dirs = [
        ("PYTHON_CLIENT", "/usr/local/src/client"),
        ("NOTEBOOK", "/usr/local/src/notebook"),
        ("CPYTHON_TESTS", "/usr/local/src/cpython"),
    ];
    let dirs = dirs.map(|(name, path)| {
        (env::var(format!("HEADROOM_{name}")).expect("cargo xtask test notebook sets it"), path)
    });
    let mut installed = Vec::from_iter(dirs.iter().map(|(dir, path)| (Path::new(dir), *path)));
    installed.push((Path::new(env!("CARGO_MANIFEST_DIR")), "/usr/local/src/tests"));
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("these tests need root");
    cluster.has_default_nodes = true;
    // A second node would take the tasks of the first for its owners.
    cluster.join(
        0,
        "task_environment = { PIP_FIND_LINKS = 'http://allocator:8000', PIP_NO_INDEX = '1' }",
    );
    let index = cluster
        .operator()
        .spawn("exec python3 -m http.server -d /usr/local/src/notebook/wheels 8000 2> /dev/null");
    cluster.operator().until("curl -f allocator:8000");
    for machine in [&cluster.laptop, &cluster.login] {
        machine.shell("ann").out(
            "mkdir project; echo 'cd ~/project; PATH=/usr/local/src/notebook/venv/bin:$PATH' >> .profile",
        );
    }
    (cluster, index)
}

#[track_caller]
fn run(user: Shell<'_>, line: &str) {
    let done = user.spawn(line).done_within(5 * LONG);
    assert_eq!(done.code, 0, "{}{}", done.out, done.err);
    println!("{}", done.out);
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn a_grid_search_has_the_scores_of_loky_also_after_preemptions() {
    let (cluster, _index) = start();
    let ann = cluster.laptop.shell("ann");
    let mut search = ann.spawn(&format!(
        "echo scikit-learn > requirements.txt; exec python -u {SCRIPTS}/grid_search.py"
    ));
    search.wait_for_output("preempt now", 5 * LONG);
    for preemptions in 1..=3 {
        let operator = cluster.operator();
        operator.until("headroom ps -q | grep .");
        operator.out("sleep 4; headroom lending off");
        operator.until(&format!(
            "test $(headroom job history 1 | grep -c -- '-0 .*preempted') = {preemptions}"
        ));
        operator.out("headroom lending on");
    }
    let done = search.done_within(LONG);
    assert_eq!(done.code, 0, "{done:?}");
    println!("{}", done.out);
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn single_calls_are_one_job() {
    let (cluster, _index) = start();
    run(cluster.laptop.shell("ann"), &format!("python {SCRIPTS}/single_calls.py"));
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn calls_of_joblib_share_large_arguments() {
    let (cluster, _index) = start();
    let line =
        format!("echo scikit-learn > requirements.txt; python {SCRIPTS}/shared_arguments.py");
    run(cluster.laptop.shell("ann"), &line);
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn the_generic_tests_of_cpython_pass() {
    let (cluster, _index) = start();
    run(
        cluster.laptop.shell("ann"),
        &format!("python {SCRIPTS}/cpython.py /usr/local/src/cpython/usr/lib/python3.11/test"),
    );
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn a_cell_of_jupyter_runs_in_a_browser() {
    let (cluster, _index) = start();
    // The laptop can connect to no port but the allocator's, even on itself.
    let ann = cluster.login.shell("ann");
    ann.out("echo jupyterlab > requirements.txt
        headroom run -d -n lab -e JUPYTER_TOKEN=secret --requirements requirements.txt jupyter lab --port 8888");
    let _forward = ann.spawn("exec headroom forward lab 8888");
    ann.until("curl -f 127.0.0.1:8888/api");
    run(
        ann,
        &format!(
            "python {SCRIPTS}/browser.py 'http://127.0.0.1:8888/lab?token=secret' | grep '42 on node1'"
        ),
    );
}

#[test]
#[ignore = "cargo xtask test notebook"]
fn a_map_survives_a_laptop_that_is_offline_for_15_minutes() {
    let (cluster, _index) = start();
    let program = "import time, headroom_cluster as h
with h.Executor() as it: print('sum', sum(it.map(lambda n: print('at', n) or time.sleep(5) or n, range(100))))";
    let mut map = cluster.laptop.shell("ann").spawn(&format!("exec python -uc \"{program}\""));
    map.wait_for_output("at 3", LONG);
    cluster.set_laptop_online(false);
    std::thread::sleep(Duration::from_secs(900));
    // The calls have gone on, and the workers have left.
    cluster.operator().out("headroom job logs 1 | grep 'at 99'; ! headroom ps -q | grep .");
    cluster.set_laptop_online(true);
    let done = map.done_within(LONG);
    assert!(done.out.contains("sum 4950"), "{done:?}");
}
