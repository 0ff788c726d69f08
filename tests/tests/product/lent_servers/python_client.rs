//! The package in `integrations/python`, on a laptop that has no `headroom`.

use super::incomplete::{self, Planted};
use headroom_tests::{Allocators, LONG, ReferenceCluster, Started, wait_until};
use nix::sys::signal::Signal;
use std::{env, path::Path, process::Command};

fn start() -> ReferenceCluster {
    start_with("")
}

fn start_with(agent_settings: &str) -> ReferenceCluster {
    let mut cluster = start_without_nodes();
    cluster.join_both(agent_settings);
    cluster
}

fn start_without_nodes() -> ReferenceCluster {
    let client = env::var("HEADROOM_PYTHON_CLIENT").expect("cargo xtask test python sets it");
    let installed = [
        (Path::new(&client), "/usr/local/src/client"),
        (Path::new(env!("CARGO_MANIFEST_DIR")), "/usr/local/src/tests"),
    ];
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("these tests need root");
    cluster.claimed_cpus = 5;
    let invitation = cluster.operator().out("headroom invite --person ann");
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!("rm -r .config; echo PATH=/usr/local/src/client/venv/bin:/usr/bin >> .profile; cat > invitation <<'END'\n{invitation}\nEND"));
    assert_eq!(ann.out("python -m headroom_cluster sign-in < invitation"), "signed in as ann");
    cluster
}

#[test]
#[ignore = "cargo xtask test python"]
fn the_python_client_passes_its_tests() {
    let cluster = start();
    let token = cluster.operator().out("headroom token create script --role '*' --user bob");
    let ca = cluster.operator().out("headroom ca");
    let line = format!(
        "echo '{token}' > token; echo '{ca}' > ca; ADDRESS={} python /usr/local/src/tests/python/client.py -v",
        cluster.address()
    );
    let client = cluster.laptop.shell("ann").spawn(&line);
    // Bob has both clients.
    let invitation = cluster.operator().out("headroom invite --person bob");
    let files = cluster.laptop.shell("bob").spawn(&format!(
        "PATH=/usr/local/src/client/venv/bin:$PATH; python -m headroom_cluster sign-in <<'END'\n{invitation}\nEND
        python /usr/local/src/tests/python/files.py"
    ));
    let client = client.done_within(2 * LONG);
    let files = files.done_within(2 * LONG);
    assert_eq!((client.code, files.code), (0, 0), "{}\n{}", client.err, files.err);
}

#[test]
#[ignore = "cargo xtask test python"]
fn python_names_the_cause_of_each_incomplete_pipeline() {
    let cluster = start();
    // Bob has both clients.
    let bob = cluster.laptop.shell("bob");
    incomplete::submit_pipelines(bob);
    for Planted { name, words, .. } in incomplete::PLANTED {
        for job in [name.to_owned(), format!("{name}-third")] {
            let wait = format!("import headroom_cluster as h; h.Client().job(\"{job}\").wait()");
            let done = bob.run(&format!("/usr/local/src/client/venv/bin/python -c '{wait}'"));
            let error = done.err.split_once("JobFailed: ").unwrap_or_default().1;
            assert!(error.contains(words), "{job}: {done:?}");
        }
    }
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_map_is_right_after_three_preemptions_and_an_outage_of_the_allocator() {
    let mut cluster = start();
    let mut map = cluster
        .laptop
        .shell("ann")
        .spawn("exec python -u /usr/local/src/tests/python/preempted_map.py");
    for attempt in 1..=3 {
        map.wait_for_output(&format!("attempt {attempt} waits"), LONG);
        cluster.operator().out("headroom lending off; headroom lending on");
    }
    cluster.kill_allocator();
    map.wait_for_output("still waiting for", LONG);
    cluster.start_allocator();
    let done = map.done_within(LONG);
    assert!(done.out.contains("10000 results are right"), "{done:?}");
}

#[test]
#[ignore = "cargo xtask test python"]
fn the_executor_passes_its_tests() {
    let cluster = start();
    let serve = "exec python3 -u -m http.server 7001 --bind 127.0.0.1";
    let mut services: Vec<_> =
        cluster.nodes.iter().map(|node| node.shell("root").spawn(serve)).collect();
    for service in &mut services {
        service.wait_for_output("Serving", LONG);
    }
    let done =
        cluster.laptop.shell("ann").spawn("python /usr/local/src/tests/python/executor.py -v");
    let done = done.done_within(3 * LONG);
    assert_eq!(done.code, 0, "{}", done.err);
    // The worker of an executor whose calls fail has succeeded, which says nothing of its job.
    let jobs = cluster.operator().out("headroom job list --all");
    assert!(jobs.contains("calls have failed") && !jobs.contains("it succeeded"), "{jobs}");
}

#[test]
#[ignore = "cargo xtask test python"]
fn the_files_that_calls_write_reach_the_laptop() {
    let cluster = start();
    let ann = cluster.laptop.shell("ann");
    let files = ["call_files", "shared_files"];
    for tests in
        files.map(|file| ann.spawn(&format!("python /usr/local/src/tests/python/{file}.py -v")))
    {
        let done = tests.done_within(3 * LONG);
        assert_eq!(done.code, 0, "{}", done.err);
    }
}

/// The calls take until a file on the nodes is there.
const SLOW_MAP: &str = "
import os, time, headroom_cluster
def wait(number):
    print('waits', number)
    while not os.path.exists('/usr/local/src/go'): time.sleep(0.1)
    return bytes(number * 100_000)
with headroom_cluster.Executor(2, name='slow') as executor:
    print('sizes', *map(len, executor.map(wait, range(4))))
";

#[test]
#[ignore = "cargo xtask test python"]
fn calls_survive_the_loss_of_their_queue_and_only_their_owner_reads_them() {
    let mut cluster = start();
    let ann = cluster.laptop.shell("ann");
    ann.write_file("slow.py", SLOW_MAP);
    let mut map = ann.spawn("exec python -u slow.py");
    map.wait_for_output("waits 1", LONG);
    // Bob has only signed in with `headroom join`.
    let attach =
        "/usr/local/src/client/venv/bin/python -c 'import headroom_cluster as h; h.attach(1)'";
    cluster.laptop.shell("bob").fails(attach, "the calls of slow are ann's");
    cluster.operator().fails("headroom job retry 1", "Python executor");
    cluster.kill_allocator();
    // Another leader would not have it.
    cluster.operator().out("rm /srv/state/calls/1-*");
    cluster.start_allocator();
    cluster.nodes[0].shell("root").out("touch /usr/local/src/go");
    let done = map.done_within(LONG);
    assert!(done.out.contains("sizes 0 100000 200000 300000"), "{done:?}");
    cluster.operator().out("headroom wait 1");
    cluster.operator().until("test -z \"$(ls /srv/state/calls)\"");
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_call_moves_away_from_a_node_whose_disk_is_full() {
    let mut cluster = start_without_nodes();
    cluster.nodes[0]
        .shell("root")
        .out("mkdir /srv/state; mount -t tmpfs -o size=600m,mode=711 small /srv/state");
    // Otherwise the node may preempt the workers before they write.
    cluster.join(0, "lent_disk_floor_mib = 0");
    // Their workers get ENOSPC for a result, for an argument, and in the function itself.
    let mut calls = cluster
        .laptop
        .shell("ann")
        .spawn("exec python -u /usr/local/src/tests/python/full_disk.py");
    calls.wait_for_output("all wait", LONG);
    cluster.join(1, "");
    cluster.nodes[0].shell("root").out(
        "free_kib=$(df --output=avail /srv/state | tail -1); fallocate -l $((free_kib - 100))K /srv/state/filler
         touch /usr/local/src/go",
    );
    let done = calls.done_within(LONG);
    assert!(done.out.contains("sizes 3000000 3000000 3000000\non node2 node2 node2"), "{done:?}");
    cluster.operator().out("headroom wait 1; headroom wait 2; headroom wait 3");
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_call_runs_again_if_the_store_loses_its_argument_or_its_result() {
    let cluster = start();
    let program = "import os, time, headroom_cluster
def produce():
    print('waits')
    while not os.path.exists('/usr/local/src/go'): time.sleep(0.1)
    return bytes(7_000_000)
with headroom_cluster.Executor(1) as executor:
    futures = executor.submit(produce), executor.submit(len, bytes(5_000_000))
    print('sizes', len(futures[0].result()), futures[1].result())
";
    let ann = cluster.laptop.shell("ann");
    ann.write_file("lost.py", program);
    let mut calls = ann.spawn("exec python -u lost.py");
    calls.wait_for_output("waits", LONG);
    let operator = cluster.operator();
    let remove_large = "rm $(find /srv/state/inputs -type f -size +4M)";
    operator.until("test $(cat /srv/state/calls/* | grep -c submit) = 2");
    calls.signal(Signal::SIGSTOP);
    operator.out(remove_large);
    cluster.nodes[0].shell("root").out("touch /usr/local/src/go");
    operator.until("test $(cat /srv/state/calls/* | grep -c finish) = 2");
    operator.out(remove_large);
    calls.signal(Signal::SIGCONT);
    let done = calls.done_within(LONG);
    assert!(done.out.contains("sizes 7000000 5000000"), "{done:?}");
    operator.out("headroom wait 1");
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_fetch_waits_for_a_task_whose_node_is_removed_with_its_result() {
    let mut cluster = start_without_nodes();
    cluster.allocator_settings = "store_user_mib = 1".into();
    cluster.start_allocator();
    cluster.join(0, "");
    // The store has space for only one of the results of node1.
    let program = "import headroom_cluster
command = 'hostname > name; [ $(hostname) = node2 ] || head -c 700K /dev/urandom >> name'
job = headroom_cluster.Client().submit(command, array=2, outputs=['name'])
job.wait()
print('fetches')
print(*sorted(path.read_bytes()[:5].decode() for path in job.fetch('results')))
";
    let ann = cluster.laptop.shell("ann");
    ann.write_file("fetch.py", program);
    let mut fetch = ann.spawn("exec python -u fetch.py");
    fetch.wait_for_output("fetches", LONG);
    cluster
        .operator()
        .until("{ headroom inspect 1-0; headroom inspect 1-1; } | grep 'in the store'");
    cluster.operator().out("headroom gone node1 --force");
    cluster.join(1, "");
    let done = fetch.done_within(LONG);
    assert!(done.out.contains("node1 node2"), "{done:?}");
}

#[test]
#[ignore = "cargo xtask test python"]
fn logs_raise_if_a_part_of_the_output_cannot_be_read() {
    let mut cluster = start_without_nodes();
    cluster.join(0, "log_file_mib = 1\nlog_files = 2");
    let last_line = |job: &str| {
        format!(
            "python -c 'import headroom_cluster as h
try: print(\"whole\", h.Client().job(\"{job}\").logs().split()[-1])
except h.IncompleteLog as error: print(\"part\", error.text.split()[-1])'"
        )
    };
    let ann = cluster.laptop.shell("ann");
    cluster.login.shell("ann").out(
        "headroom run --queue -n short seq 100000; headroom run --queue -n long seq 1000000
         headroom wait short; headroom wait long",
    );
    assert_eq!(ann.out(&last_line("short")), "whole 100000");
    assert_eq!(ann.out(&last_line("long")), "part 1000000");
    cluster.operator().until("grep -rq 99999 /srv/state/inputs");
    cluster.destroy(0);
    assert_eq!(cluster.laptop.shell("ann").out(&last_line("short")), "part 100000");
}

/// The cluster has no route to PyPI, so its operator names an index.
fn start_with_index(agent_settings: &str) -> (ReferenceCluster, Started) {
    let index =
        "task_environment = { PIP_FIND_LINKS = 'http://allocator:8000', PIP_NO_INDEX = '1' }";
    let cluster = start_with(&format!("{index}\n{agent_settings}"));
    let index = cluster
        .operator()
        .spawn("exec python3 -m http.server -d /usr/local/src/client/wheels 8000 2> index.log");
    cluster.operator().until("curl -f allocator:8000");
    (cluster, index)
}

#[test]
#[ignore = "cargo xtask test python"]
fn requirements_are_installed_once_for_a_node() {
    let (cluster, _index) = start_with_index("");
    let ann = cluster.login.shell("ann");
    let run = "headroom run --requirements requirements.txt";
    ann.out(&format!(
        "echo numpy > requirements.txt
         {run} --wait -n sweep --array 1-100 python -c 'import numpy'
         test $(headroom job logs sweep 2>&1 | grep -c installing) -le 2"
    ));
    let downloads = || cluster.operator().out("grep -c 'GET /numpy.* 200' index.log");
    let before = downloads();
    ann.fails(&format!("{run} sh -c 'touch $VIRTUAL_ENV/lib/new'"), "denied");
    ann.out(&format!("{run} -d -n idle sleep 600; headroom exec idle python -c 'import numpy'"));
    assert_eq!(downloads(), before);

    ann.write_file("requirements.txt", "no-such-package\n");
    let failed = ann.run(&format!("{run} true"));
    assert_eq!(
        (failed.code != 0, failed.err.matches("No solution found").count()),
        (true, 1),
        "{failed:?}"
    );
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_build_that_is_preempted_starts_again() {
    let (cluster, index) = start_with_index("");
    let ann = cluster.login.shell("ann");
    index.signal(Signal::SIGSTOP);
    // With a uv on its PATH, it waits for the index when it has begun the environment.
    ann.out(
        "echo numpy > wanted
         headroom run --queue -n built --constraint @hostname=node1 -e PATH=/usr/bin:/usr/local/src/client/venv/bin \
             --requirements wanted python -c 'import numpy'",
    );
    cluster.nodes[0]
        .shell("root")
        .until("find /srv/state -path '*/environments/*/pyvenv.cfg' | grep .");
    cluster.operator().out("headroom lending off");
    ann.until("headroom job history built | grep preempted");
    index.signal(Signal::SIGCONT);
    cluster.operator().out("headroom lending on");
    ann.out("headroom wait built");
    assert_eq!(ann.out("headroom job history built | grep -c node1"), "2");
}

#[test]
#[ignore = "cargo xtask test python"]
fn an_executor_takes_its_project_along() {
    let (cluster, _index) = start_with_index("");
    let done = cluster
        .laptop
        .shell("ann")
        .spawn("python /usr/local/src/tests/python/projects.py -v")
        .done_within(3 * LONG);
    assert_eq!(done.code, 0, "{}", done.err);
}

#[test]
#[ignore = "cargo xtask test python"]
fn an_executor_runs_on_one_machine_without_a_sign_in() {
    let cluster = start();
    let dan = cluster.login.shell("dan");
    let _up = dan.spawn("exec headroom up");
    dan.until("headroom run true");
    let line = "/usr/local/src/client/venv/bin/python -c 'import headroom_cluster as h
with h.Executor() as it: print(*it.map(abs, [-1, -2]))'";
    assert_eq!(dan.out(line), "1 2");
    dan.out("headroom wait 2; headroom down --yes");
}

#[test]
#[ignore = "cargo xtask test python"]
fn an_environment_stays_in_a_full_cache_while_a_task_runs_in_it() {
    let (cluster, _index) = start_with_index("package_cache_mib = 5");
    let ann = cluster.login.shell("ann");
    let run = "headroom run --constraint @hostname=node1";
    ann.out(&format!(
        "echo numpy > used; {run} -d -n long --requirements used sh -c 'touch $UV_CACHE_DIR/mark; sleep 600'"
    ));
    ann.until("headroom exec long sh -c 'test -n \"$VIRTUAL_ENV\" -a ! -e $UV_CACHE_DIR/mark'");
    ann.out("headroom exec long python -c 'import numpy'");
}

#[test]
#[ignore = "cargo xtask test python"]
fn the_certificate_names_an_advertised_address_that_is_forwarded() {
    let mut cluster = start();
    let line = format!(
        "headroom ca > ca; curl -sS --cacert ca --connect-to 10.215.2.99:5050:{} https://10.215.2.99:5050/v1/authority",
        cluster.address()
    );
    cluster.operator().fails(&line, "subject name");
    cluster.allocator_settings = "advertise = '10.215.2.99:5050'".to_owned();
    cluster.start_allocator();
    cluster.operator().out(&line);
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_map_goes_on_with_the_next_leader() {
    let hosts = Allocators::hosts(4).expect("ZooKeeper");
    let [first, second, node, laptop] = [0, 1, 2, 3];
    let leader = hosts.start_allocator(first, &[]);
    wait_until("it leads", || leader.err().contains("listening"));
    let _agent = hosts.join_node(node, &hosts.invite(first, &[]));
    hosts.wait_for_node(first);
    let _standby = hosts.join_allocator(second, &hosts.invite(first, &["--allocator"]));
    hosts.wait_for(first, &["status"], |status| status["standbys"][0] == *hosts.address(second));
    let invitation = hosts.invite(first, &["--person", "ann", "--user", "nobody", "--role", "*"]);
    assert_eq!(hosts.paste(laptop, &["join"], &invitation).code, 0);

    let client = env::var("HEADROOM_PYTHON_CLIENT").expect("cargo xtask test python sets it");
    let program = "import time, headroom_cluster as h
def slow(data, number): return print('at', number) or time.sleep(0.05) or data + bytes([number])
with h.Executor(h.Options(requirements=False, cpus=0.1), max_workers=2) as it:
    print('sum', sum(map(sum, it.map(slow, [bytes(100_000 + it) for it in range(100)], range(100)))))";
    let mut python = Command::new(Path::new(&client).join("venv/bin/python"));
    let mut map = hosts.start_on(laptop, python.args(["-uc", program]), "");
    map.wait_for_output("at 9", LONG);
    hosts.kill(leader);
    let done = map.done_within(LONG);
    assert!(done.out.contains("sum 4950"), "{done:?}");
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_wheel_in_a_shared_folder_and_a_file_that_a_project_names_count_as_content() {
    let (cluster, _index) = start_with_index("");
    let ann = cluster.login.shell("ann");
    cluster.login.shell("root").out("mkdir -m 777 /usr/local/src/wheels");
    ann.out(
        "mkdir lib project; echo \"--find-links /usr/local/src/wheels\nlib\" > project/wanted
         printf '[project]\nname = \"lib\"\nversion = \"1\"\ndescription = \"\"' > lib/pyproject.toml
         echo 'tool.setuptools.dynamic.dependencies.file = \"more.txt\"' > project/pyproject.toml",
    );
    let run = "headroom run --constraint @hostname=node1 --dir project --requirements project/wanted python -c 'import lib'";
    for value in ["1", "2"] {
        ann.write_file("lib/lib.py", &format!("print({value})\n"));
        ann.out("/usr/local/src/client/venv/bin/python -m flit_core.wheel --outdir /usr/local/src/wheels lib; chmod a+r /usr/local/src/wheels/*");
        assert_eq!(ann.out(run), value);
    }
    assert!(!ann.run(run).err.contains("installing"));
    ann.out("echo numpy > project/more.txt");
    assert!(ann.run(run).err.contains("installing"));
}
