//! Runs Apache Spark on Headroom, as published: it finds Mesos' scheduler API through our libmesos.
//! `cargo xtask test spark` installs Spark, builds the library and runs these tests.

use std::{env, fs, path::PathBuf};

use headroom_test_support::write_script;
use headroom_tests::{
    Cluster, Memory, Settings, Spark, Started, Workspace, can_run, compile, free_port, source,
    wait_or, wait_until,
};
use nix::sys::signal::Signal;

/// An application whose tasks wait for a file.
struct Held {
    application: Started,
    go: PathBuf,
}

impl Held {
    fn submit(spark: &Spark, cluster: &Cluster, settings: &[&str]) -> Self {
        let go = cluster.workspace.path().join("go");
        let program = [&*source("spark/held.py"), &*go.to_string_lossy()];
        Self { application: spark.submit(cluster, settings, &program), go }
    }

    /// Whether a task has begun since the last call.
    fn has_begun(&mut self) -> bool {
        assert!(!self.application.has_ended(), "it ended: {}", self.application.err());
        fs::remove_file(self.go.with_extension("begun")).is_ok()
    }

    fn wait_until_begun(&mut self) {
        wait_until("a task of Spark runs", || self.has_begun());
    }

    /// Lets the tasks go on, and checks that the sum is right.
    fn finish(self, spark: &Spark, cluster: &Cluster) {
        fs::write(self.go, "").expect("a file");
        let done = spark.passes(cluster, self.application);
        assert!(done.out.contains("the sum is right"), "{done:?}");
        cluster.wait_until_empty();
    }
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_computes_pi() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let pi = spark.home.join("examples/src/main/python/pi.py");
    let done = spark.passes(&cluster, spark.submit(&cluster, &[], &[&pi.to_string_lossy(), "4"]));
    assert!(done.out.contains("Pi is roughly 3.1"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_runs_a_job_in_java() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let jar = compile("spark/Words.java", &spark.home.join("jars"), cluster.workspace.path());
    let done = spark.passes(&cluster, spark.submit(&cluster, &[], &["--class", "Words", &jar]));
    assert!(done.out.contains("the counts are right"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_joins_tables_on_two_executors() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let two = ["spark.cores.max=2", "spark.executor.cores=1"];
    let done = spark.passes(&cluster, spark.submit(&cluster, &two, &[&source("spark/sql.py")]));
    assert!(done.out.contains("are right"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_allocates_executors_dynamically() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let dir = cluster.workspace.path();
    let port = format!("spark.shuffle.service.port={}", free_port());
    let mut service = spark.command("spark-class", dir);
    service.args(["-Dspark.shuffle.service.enabled=true", &format!("-D{port}")]);
    service.arg("org.apache.spark.deploy.mesos.MesosExternalShuffleService");
    let service = Started::new(service, dir);
    wait_until("the shuffle service runs", || service.err().contains("Starting shuffle service"));
    let local = format!("spark.local.dir={}", dir.display());
    let settings = [
        "spark.dynamicAllocation.enabled=true",
        "spark.dynamicAllocation.executorIdleTimeout=2s",
        "spark.shuffle.service.enabled=true",
        "spark.executor.cores=1",
        &port,
        &local,
    ];
    let done =
        spark.passes(&cluster, spark.submit(&cluster, &settings, &[&source("spark/dynamic.py")]));
    assert!(done.out.contains("the second job used the shuffle files"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_outlives_the_allocator() {
    if !can_run() {
        return;
    }
    let (spark, settings) = (Spark::find(), Settings::quick());
    let mut cluster = Cluster::start_separately(&settings);
    let mut held = Held::submit(&spark, &cluster, &[]);
    held.wait_until_begun();
    let before = cluster.workspace.cgroups.pids_by_container();
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.wait_until_connected();
    let after = cluster.workspace.cgroups.pids_by_container();
    assert!(before.keys().eq(after.keys()), "containers before {before:?}, after {after:?}");
    held.finish(&spark, &cluster);
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_leaves_nothing_when_its_driver_is_killed() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let mut held = Held::submit(&spark, &cluster, &[]);
    held.wait_until_begun();
    held.application.signal(Signal::SIGKILL);
    cluster.wait_until_empty();
    let done = cluster.headroom(&["frameworks", "--json"]);
    assert!(!done.out.contains("held.py"), "{done:?}");
}

/// Spark excludes an agent after two lost executors. Here it loses two on the only agent, and then
/// starts another there: preemption is no loss.
#[test]
#[ignore = "cargo xtask test spark"]
fn spark_finishes_after_its_lent_resources_are_taken_back() {
    if !can_run() {
        return;
    }
    // As in `lending.rs`: the node reports more CPUs than the machine has, and its forecasts need
    // only seconds of history.
    let quick =
        "cpus = 64.0\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n";
    let (spark, workspace, settings) =
        (Spark::find(), Workspace::new(), Settings::quick().agent(quick));
    let memory = Memory::new(workspace.path());
    let state = workspace.state();
    let cluster = Cluster::up_with(&settings, workspace, state, |up| memory.seen_by(&up));
    let set = cluster.headroom(&["role", "set", "batch", "--opportunistic", "true"]);
    assert_eq!(set.code, 0, "{set:?}");
    let line = ["--cpus", "63.5", "--role", "web", "--", "sleep", "1000"];
    let service = cluster.run_named("service", &line);
    let two = ["spark.mesos.role=batch", "spark.cores.max=2", "spark.executor.cores=1"];
    let mut held = Held::submit(&spark, &cluster, &two);
    for executor in ["0", "1"] {
        let task = cluster.wait_for_state(executor, "running");
        assert_eq!(task["revocable"], true, "{task}");
    }
    if !wait_or(|| held.has_begun()) {
        println!(
            "the machine is busy: the lent executors are ended before they have done anything"
        );
    }
    memory.set_available(4);
    for executor in ["0", "1"] {
        let task = cluster.wait_for_state(executor, "killed");
        assert_eq!(task["reason"], "preempted", "{task}");
    }
    memory.set_available(90);
    // The node remembers how full it was, and lends no memory for an hour.
    service.signal(Signal::SIGINT);
    let _ = service.done();
    held.finish(&spark, &cluster);
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_continues_after_a_drain() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let graceful = ["spark.decommission.enabled=true", "spark.executor.decommission.signal=TERM"];
    let mut held = Held::submit(&spark, &cluster, &graceful);
    let node = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    for _ in 0..2 {
        held.wait_until_begun();
        let drained = cluster.headroom(&["drain", &node, "--max-grace", "5s", "--wait"]);
        assert_eq!(drained.code, 0, "{drained:?}");
        let back = cluster.headroom(&["reactivate", &node]);
        assert_eq!(back.code, 0, "{back:?}");
    }
    held.finish(&spark, &cluster);
}

/// Spark 3.2 and later refuse the option `--driver-cores 1.0` that their own dispatcher writes
/// (SPARK-39617). So the node's Spark is a folder whose `spark-submit` leaves it out.
fn home_for_drivers(spark: &Spark, cluster: &Cluster) -> String {
    let home = cluster.workspace.path().join("home");
    fs::create_dir_all(home.join("bin")).expect("a folder");
    let real = spark.home.join("bin").display().to_string();
    let submit = format!(
        "#!/bin/bash\nfor word; do if [ \"$word\" = --driver-cores ]; then skip=1; \
         elif [ \"$skip\" ]; then skip=; else words+=(\"$word\"); fi; done\n\
         exec {real}/spark-submit \"${{words[@]}}\"\n"
    );
    let class = format!("#!/bin/bash\nexec {real}/spark-class \"$@\"\n");
    for (name, text) in [("spark-submit", submit), ("spark-class", class)] {
        write_script(home.join("bin").join(name), &text);
    }
    home.display().to_string()
}

#[test]
#[ignore = "cargo xtask test spark"]
fn spark_runs_drivers_in_the_cluster() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let (dir, port) = (cluster.workspace.path(), free_port().to_string());
    let mut dispatcher = spark.command("spark-class", dir);
    dispatcher.arg("org.apache.spark.deploy.mesos.MesosClusterDispatcher");
    dispatcher.args(["--master", &format!("mesos://{}", cluster.address())]);
    dispatcher.args(["--host", "127.0.0.1", "--port", &port, "--webui-port", "0"]);
    let dispatcher = Started::new(dispatcher, dir);
    wait_until("the dispatcher listens", || dispatcher.err().contains("Started REST server"));

    let mut submit = spark.command("spark-submit", dir);
    submit.args(["--deploy-mode", "cluster", "--master", &format!("mesos://127.0.0.1:{port}")]);
    let home = home_for_drivers(&spark, &cluster);
    let library = env::var("MESOS_NATIVE_JAVA_LIBRARY").expect("the library");
    for setting in [
        "spark.master.rest.enabled=true".to_owned(),
        "spark.executor.memory=512m".to_owned(),
        "spark.cores.max=1".to_owned(),
        format!("spark.mesos.executor.home={home}"),
        format!("spark.mesos.driverEnv.MESOS_NATIVE_JAVA_LIBRARY={library}"),
        "spark.mesos.driverEnv.SPARK_LOCAL_IP=127.0.0.1".to_owned(),
    ] {
        submit.args(["--conf", &setting]);
    }
    submit.arg(source("spark/sql.py"));
    let done = Started::new(submit, dir).done();
    let id = done.err.split('"').find(|word| word.starts_with("driver-"));
    let driver = id.unwrap_or_else(|| panic!("no driver's id in {done:?}"));
    // It fails if the sums are wrong.
    let task = cluster.wait_for_state(driver, "finished");
    assert_eq!(task["exit_code"], 0, "{task}");
}
