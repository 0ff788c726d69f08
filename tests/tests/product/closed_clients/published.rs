//! Published frameworks, unchanged, on the machine beside a closed cluster. `cargo xtask test closed`
//! installs them and runs these tests.

use headroom_test_support::skip;
use std::{
    env,
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use headroom_tests::{
    Abroad, Docker, Flink, IMAGE, LONG, MASTER, Settings, Spark, Started, can_run, compile,
    free_port, get, source, wait_until,
};

/// Scripts of frameworks, which check what they receive.
const SCRIPTS: [&str; 7] = [
    "mesos/register.py",
    "mesos/commands.py",
    "mesos/executor.py",
    "mesos/avmesos_tasks.py",
    "../examples/pymesos/scheduler.py",
    "mesos/toil/workflow.py",
    "mesos/mesos_framework.js",
];

/// What `cargo xtask` has installed.
fn installed(variable: &str) -> PathBuf {
    env::var_os(variable).expect("cargo xtask test closed sets it").into()
}

/// Runs a script on the other machine, with the proxy as its master.
fn run(abroad: &Abroad, script: &str, arguments: &[&str]) {
    let clients = installed("HEADROOM_MESOS_CLIENTS");
    let (node, python) = (Path::new("node"), clients.join("venv/bin/python"));
    let mut client = Command::new(if script.ends_with(".js") { node } else { &python });
    client.arg(source(script)).arg(MASTER).args(arguments);
    client.env("NODE_PATH", clients.join("node_modules")).env("PYTHONDONTWRITEBYTECODE", "1");
    let done = abroad.start_there(&client, abroad.cluster.workspace.path()).done();
    assert_eq!(done.code, 0, "{script}: {}{}{}", done.out, done.err, abroad.log());
    println!("{script} runs");
    abroad.cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test closed"]
fn mesos_clients_run_through_a_proxy() {
    if can_run() {
        let abroad = Abroad::start(&Settings::quick(), &["--viewer"]);
        let _proxy = abroad.proxy();
        SCRIPTS.iter().for_each(|script| run(&abroad, script, &[]));
    }
}

#[test]
#[ignore = "cargo xtask test closed"]
fn mesos_clients_run_docker_containers_if_their_token_may() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let abroad = Abroad::start(&docker.settings(Settings::quick()), &["--docker"]);
    let _proxy = abroad.proxy();
    run(&abroad, "mesos/docker.py", &[IMAGE]);
}

#[test]
#[ignore = "cargo xtask test closed"]
fn mesos_go_runs_through_a_proxy() {
    if !can_run() {
        return;
    }
    let (abroad, programs) =
        (Abroad::start(&Settings::quick(), &[]), installed("HEADROOM_MESOS_CLIENTS").join("go"));
    let _proxy = abroad.proxy();
    let mut scheduler = Command::new(programs.join("example-scheduler"));
    scheduler.args(["-url", &format!("http://{MASTER}/api/v1/scheduler"), "-exec.image", ""]);
    // The agent fetches the executor from here.
    scheduler.args(["-server.address", &abroad.own_address().to_string(), "-executor"]);
    scheduler.arg(programs.join("example-executor")).args(["-tasks", "20", "-cpu", "0.1"]);
    scheduler.args(["-memory", "16", "-failoverTimeout", "0s"]);
    scheduler.args(["-metrics.port", &free_port().to_string()]);
    let done = abroad.start_there(&scheduler, abroad.cluster.workspace.path()).done();
    // Its exit code is 1 in any case.
    assert!(done.err.contains("mission accomplished"), "{done:?}{}", abroad.log());
    abroad.cluster.wait_until_empty();
}

/// Spark 3 through our libmesos, or Spark 4 with our plug-in.
#[test]
#[ignore = "cargo xtask test closed"]
fn spark_proves_its_token_over_https() {
    if !can_run() {
        return;
    }
    let (spark, abroad) = (Spark::find(), Abroad::start(&Settings::quick(), &[]));
    let (dir, address) = (abroad.cluster.workspace.path(), abroad.cluster.address());
    let pi = spark.home.join("examples/src/main/python/pi.py").display().to_string();
    let mut submit = spark.submission(address, dir, &[], &[&pi, "4"]);
    submit.env("SPARK_LOCAL_IP", abroad.own_address().to_string());
    abroad.sign_in(&mut submit);
    let done = spark.passes(&abroad.cluster, abroad.start_there(&submit, dir));
    assert!(done.out.contains("Pi is roughly 3.1"), "{done:?}");
    abroad.cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test closed"]
fn flink_proves_its_token_over_https() {
    if !can_run() {
        return;
    }
    let abroad = Abroad::start(&Settings::quick(), &[]);
    let dir = abroad.cluster.workspace.path();
    let flink = Flink::configure(dir, &abroad.own_address().to_string(), abroad.cluster.address());
    let mut master = flink.command("mesos-appmaster.sh");
    abroad.sign_in(&mut master);
    let master = abroad.start_there(&master, dir);
    wait_until("Flink answers", || {
        TcpStream::connect(&flink.address).is_ok() && get(&flink.address, "/overview").0 == 200
    });
    let jar = compile("flink/Sums.java", &flink.home.join("lib"), dir);
    let mut run = flink.command("flink");
    run.args(["run", "-m", &flink.address, "-c", "Sums", &jar, "BATCH"]);
    let done = abroad.start_there(&run, dir).done_within(2 * LONG);
    assert!(done.out.contains("sums are right"), "{done:?}{}", master.out());
    flink.end();
    let _ = master.done();
    abroad.cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test closed"]
fn ml_runs_mpi_on_a_gang_of_a_token() {
    if !can_run() {
        return;
    }
    let abroad = Abroad::start(&Settings::quick().agent("cpus = 8.0\n"), &[]);
    let python = installed("HEADROOM_ML").join("venv/bin/python").display().to_string();
    let script = source("../examples/gangs/mpi_sum.py");
    let task = ["--upload", &script, "--", &python, "mpi_sum.py"];
    let done = abroad.headroom(&[&["gang", "-n", "2", "--memory", "256MiB"], &task[..]].concat());
    assert_eq!(done.code, 0, "{done:?}{}", abroad.log());
    for rank in ["rank 0", "rank 1"] {
        assert!(done.out.contains(&format!("{rank} of 2: the sum is 3")), "{done:?}");
    }
}

#[test]
#[ignore = "cargo xtask test closed"]
fn yarn_runs_for_a_token() {
    if !can_run() {
        return;
    }
    if !installed("HEADROOM_YARN_DIR").exists() {
        skip!("`cargo xtask test yarn` fetches Hadoop, and this network leads nowhere");
        return;
    }
    let abroad = Abroad::start(&Settings::quick(), &[]);
    let dir = abroad.cluster.workspace.path();
    // YARN runs on one machine, which has to be a node.
    let yarn = |line: &[&str]| {
        let mut command = abroad.cluster.command(&[&["yarn"], line].concat());
        abroad.sign_in(&mut command);
        command.env("HEADROOM_YARN_DIR", installed("HEADROOM_YARN_DIR")).current_dir(dir);
        Started::new(command, dir)
    };
    let mut up = yarn(&["up"]);
    up.wait_for_output("YARN serves", 2 * LONG);
    // All of it in one container.
    let small = "-Dmapreduce.job.ubertask.enable=true";
    let job = yarn(&["jar", "hadoop-mapreduce-examples", "pi", small, "1", "1000"]);
    let job = job.done_within(2 * LONG);
    assert!(job.out.contains("value of Pi is 3.14"), "{job:?}{}", up.out());
    for command in [yarn(&["down"]), up] {
        let done = command.done_within(LONG);
        assert_eq!(done.code, 0, "{done:?}");
    }
    abroad.cluster.wait_until_empty();
}
