//! `headroom spark-submit` on the reference cluster, whose nodes have neither Java nor Python.
//! `cargo xtask test spark-submit` runs these tests with Spark 3.5 and with Spark 4.

use headroom_tests::{
    Cluster, ImageRegistries, LONG, Machine, ReferenceCluster, Settings, Shell, Spark, SparkUser,
    Started, source, wait_until,
};
use nix::sys::signal::Signal;

const SMALL: &str = SparkUser::SMALL;
const IMAGE: &str = SparkUser::IMAGE;
const ORDERS: u32 = 100_000;

fn with_shared_home(node_count: usize) -> ReferenceCluster {
    with_nodes(node_count, false)
}

fn with_nodes(node_count: usize, are_default: bool) -> ReferenceCluster {
    let ann = SparkUser::new("ann");
    let mut cluster = ReferenceCluster::new(node_count, &ann.installed()).expect("this needs root");
    cluster.has_default_nodes |= are_default;
    ann.set_up(&cluster.login);
    for node in 0..node_count {
        cluster.nodes[node].hide_java_and_python();
        cluster.join(node, "");
    }
    cluster
}

/// All but the laptop have the directory `/mnt/data`, as they would have a cluster's file system.
fn with_images() -> (ReferenceCluster, ImageRegistries) {
    let ann = SparkUser::new("ann");
    let (mut cluster, registries) =
        ImageRegistries::start(&ann.installed()).expect("this needs root and a registry");
    ann.push_images(&cluster);
    ann.set_up(&cluster.login);
    ann.set_up(&cluster.laptop);
    cluster.laptop.shell("ann").out("echo export DOCKER_CONFIG=~/login >> .profile");
    cluster.login.shell("root").out("mkdir -m 1777 /mnt/data");
    cluster.nodes.iter().for_each(Machine::hide_java_and_python);
    cluster.join_both("writable_paths = ['/mnt/data']");
    (cluster, registries)
}

fn submit(shell: Shell<'_>, arguments: &str) -> Started {
    shell.spawn(&format!("cd project; exec headroom spark-submit {SMALL} {arguments}"))
}

#[track_caller]
fn nothing_is_left(cluster: &ReferenceCluster) {
    cluster
        .login
        .shell("ann")
        .until("jobs=$(headroom job list --json); echo \"$jobs\"; [[ $jobs != *'\"number\"'* ]]");
}

#[track_caller]
fn fails(cluster: &ReferenceCluster, application: Started, words: &[&str]) {
    let done = SparkUser::finish(application);
    // The cause is at the end, behind all stack traces.
    let end = done.err.rsplit_once("\nheadroom: ").map_or(&*done.err, |(_, end)| end);
    println!("{end}");
    let has_all = words.iter().all(|word| end.contains(word));
    assert!(
        done.code != 0 && has_all,
        "exit code {}, expected {words:?}\n{}{}",
        done.code,
        done.out,
        done.err
    );
    nothing_is_left(cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn spark_shuffles_between_two_executors_of_one_node() {
    let cluster = with_shared_home(1);
    let done = SparkUser::succeeds(submit(cluster.login.shell("ann"), "shuffle.py"));
    assert!(done.out.contains("2 executors have shuffled"), "{done:?}");
    nothing_is_left(&cluster);
    assert_eq!(executor_states(&cluster), ["finished", "finished"]);
}

fn executor_states(cluster: &ReferenceCluster) -> Vec<String> {
    let line = "headroom ps --all | grep -e -executor | grep -oE 'running|finished|failed|killed:'";
    cluster.login.shell("ann").out(line).lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn an_executor_gets_what_spark_s_settings_ask_for_and_finishes_when_it_is_idle() {
    let cluster = with_shared_home(1);
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "project/app.py",
        "import os, pyspark, time
def describe(_):
    return os.environ['SPARK_EXECUTOR_OPTS']
context = pyspark.SparkContext()
print(context.applicationId, context.parallelize([0], 1).map(describe).first())
while context._jsc.sc().getExecutorIds().size() > 0:
    time.sleep(0.2)
",
    );
    let settings = "-c spark.memory.offHeap.enabled=true -c spark.memory.offHeap.size=805306368 \
        -c spark.executor.minMemoryOverhead=512 -c spark.executor.pyspark.memory=256m \
        -c 'spark.executor.extraJavaOptions=-Did={{EXECUTOR_ID}}-{{APP_ID}}' \
        -c spark.dynamicAllocation.enabled=true -c spark.dynamicAllocation.maxExecutors=1 \
        -c spark.dynamicAllocation.executorIdleTimeout=5s -c spark.dynamicAllocation.shuffleTracking.enabled=true";
    let out = SparkUser::succeeds(submit(ann, &format!("{settings} app.py"))).out;
    let application_id = out.split(' ').next().expect("an ID");
    assert!(out.contains(&format!("-Did=1-{application_id} ")), "{out}");
    // With the heap, these are 512 + 768 + 512 + 256 MiB.
    let job = ann.out("headroom inspect $(headroom ps --all | grep -o '[^ ]*-executor[^ ]*')");
    assert!(job.contains(" 2 GiB"), "{job}");
    nothing_is_left(&cluster);
    assert_eq!(executor_states(&cluster), ["finished"]);

    let done = SparkUser::finish(submit(ann, "-c spark.executor.resource.fpga.amount=1 app.py"));
    assert!(done.code != 0 && done.err.contains("fpga.amount is set, but Headroom"), "{done:?}");
    ann.fails(
        "touch spark-defaults.conf; SPARK_CONF_DIR=~ headroom spark-submit --image spark app.py",
        "add --properties-file /home/ann/spark-defaults.conf",
    );
}

/// The node only counts its GPUs.
#[test]
#[ignore = "cargo xtask test spark-submit"]
fn an_executor_holds_its_gpus_and_names_them_to_its_tasks() {
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 64.0\ngpus = 2\n"));
    let application = cluster.workspace.write(
        "app.py",
        "import pyspark
def addresses(_):
    return sorted(pyspark.TaskContext.get().resources()['gpu'].addresses)
print(pyspark.SparkContext().parallelize([0], 1).map(addresses).collect())
",
    );
    let dir = cluster.workspace.path();
    let mut command = cluster.command(&["spark-submit", "--num-executors", "2"]);
    command.args(["executor", "task"].map(|it| format!("--conf=spark.{it}.resource.gpu.amount=2")));
    command.args(SMALL.split(' ')).arg(application);
    command.env("PATH", format!("{}:/usr/bin:/bin", Spark::find().bin().display()));
    command.env("HOME", dir).env_remove("SPARK_HOME").current_dir(dir);
    let done = SparkUser::succeeds(Started::new(command, dir));
    assert!(done.out.contains("[['0', '1']]"), "{done:?}");
    let tasks = Started::new(cluster.command(&["ps", "--all"]), dir).done().out;
    assert_eq!(tasks.matches("finished").count(), 1, "the second one had no GPUs: {tasks}");
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn an_application_fails_when_its_user_may_no_longer_follow_its_executors() {
    let cluster = with_shared_home(1);
    let ann = cluster.login.shell("ann");
    let application = submit(ann, "--num-executors 1 held.py ~/project/go");
    ann.until("rm project/go.begun");
    cluster.operator().out("headroom revoke ann");
    let done = SparkUser::finish(application);
    assert!(done.code != 0 && done.err.contains("headroom: the allocator refused it"), "{done:?}");
}

/// The application `etl.py`, which waits at each step.
struct HeldEtl<'a> {
    application: Started,
    /// Its user, on a machine that has its data.
    shell: Shell<'a>,
    data: &'a str,
}

impl<'a> HeldEtl<'a> {
    /// With four executors, and every event counts as slow, as on a busy driver. Also returns the checksum of `local[*]`.
    fn start(
        cluster: &'a ReferenceCluster,
        from: &Machine,
        data: &'a str,
        flags: &str,
    ) -> (Self, String) {
        let shell = cluster.login.shell("ann");
        let expected = SparkUser::make_input(shell, data, ORDERS);
        shell.out(&format!(
            "cd {data}; mkdir start map reduce events; touch hold-{{start,map,reduce}}"
        ));
        let application = submit(
            from.shell("ann"),
            &format!(
                "{flags} --num-executors 4 --conf spark.task.maxFailures=1 --conf spark.eventLog.enabled=true \
                 --conf spark.scheduler.listenerbus.logSlowEvent.threshold=0 \
                 --conf spark.eventLog.compress=false --conf spark.eventLog.dir={data}/events etl.py {data} result"
            ),
        );
        (Self { application, shell, data }, expected)
    }

    /// The names of the jobs that wait in a step, once there are so many.
    fn wait_for(&mut self, step: &str, count: usize) -> Vec<String> {
        let mut jobs = Vec::new();
        // Pulling the image and starting Java can each take a while.
        let began = std::time::Instant::now();
        while jobs.len() < count {
            let is_going = !self.application.has_ended() && began.elapsed() < 3 * LONG;
            assert!(
                is_going,
                "{step}: {jobs:?}\n{}{}",
                self.application.out(),
                self.application.err()
            );
            let names = self.shell.out(&format!("sleep 0.5; ls {}/{step}", self.data));
            jobs = names.lines().map(str::to_owned).collect();
        }
        jobs
    }

    fn release(&self, step: &str) {
        self.shell.out(&format!("rm {}/hold-{step}", self.data));
    }
}

/// One of four executors is preempted in a map task. The other three are preempted in reduce tasks, and take their
/// shuffle files with them.
fn survives_two_preemptions(cluster: &ReferenceCluster, from: &Machine, data: &str, flags: &str) {
    let (mut etl, expected) = HeldEtl::start(cluster, from, data, flags);
    let shell = etl.shell;
    let operator = cluster.operator();

    etl.wait_for("start", 1);
    let is_driver_on_second = operator.out("headroom ps").contains("node2");
    let busy = usize::from(!is_driver_on_second);
    let busy_name = format!("node{}", busy + 1);
    let spare_name = format!("node{}", 2 - busy);
    operator.out(&format!("headroom deactivate {spare_name}"));
    etl.release("start");

    let executors = etl.wait_for("map", 4);
    // A file with the secret is the pattern, so that it is not on this command line either.
    let secret = format!("{data}/map/{}", executors[0]);
    operator.out(&format!("headroom reactivate {spare_name}; headroom deactivate {busy_name}"));
    shell.out(&format!(
        "[ $(wc -c < {secret}) -gt 32 ]; [ -z \"$(grep -lsFf {secret} /proc/[0-9]*/cmdline)\" ]"
    ));
    let owner = cluster.nodes[busy].shell("root");
    owner.out(&format!("headroom kill --local=/srv/state {}", executors[0]));
    etl.wait_for("map", 5);
    etl.release("map");

    etl.wait_for("reduce", 4);
    operator.out(&format!("headroom lending off --node {busy_name}"));
    wait_until("Spark has lost them", || etl.application.err().matches(" is gone: ").count() >= 4);
    etl.release("reduce");

    let done = SparkUser::succeeds(etl.application);
    assert_eq!(SparkUser::checksum(&done), expected);
    let count = |text: &str| shell.out(&format!("grep -rhF '{text}' {data}/events | wc -l"));
    assert_eq!(count(r#""Exit Caused By App":false"#), "4", "{}", done.err);
    assert_eq!(count(r#""Exit Caused By App":true"#), "0");
    assert_ne!(count(r#""spark.authenticate":"true""#), "0");
    let secret = shell.out(&format!("cat {secret}"));
    assert_eq!(count(&secret), "0");
    assert_eq!(done.err.lines().find(|line| line.contains(&secret)), None);
    nothing_is_left(cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn etl_from_the_laptop_runs_in_a_private_image_through_preemptions() {
    let (cluster, _registries) = with_images();
    survives_two_preemptions(&cluster, &cluster.laptop, "/mnt/data", &format!("--image {IMAGE}"));
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn etl_from_the_login_machine_runs_in_the_shared_home_through_preemptions() {
    let cluster = with_shared_home(2);
    survives_two_preemptions(&cluster, &cluster.login, "/home/ann/project/data", "");
}

/// It needs an idle machine. Each node lends at least one CPU.
#[test]
#[ignore = "cargo xtask test spark-submit"]
fn etl_on_four_default_nodes_survives_two_preemptions() {
    let cluster = with_nodes(4, true);
    let (mut etl, expected) =
        HeldEtl::start(&cluster, &cluster.login, "/home/ann/project/data", "");
    etl.release("start");
    for step in ["map", "reduce"] {
        let line = format!("headroom kill --local=/srv/state {}", etl.wait_for(step, 4)[0]);
        assert!(cluster.nodes.iter().any(|node| node.shell("root").run(&line).code == 0), "{line}");
        etl.wait_for(step, 5);
        etl.release(step);
    }
    assert_eq!(SparkUser::checksum(&SparkUser::succeeds(etl.application)), expected);
    nothing_is_left(&cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn a_driver_job_works_in_the_shared_directory_and_returns_its_exit_code() {
    let (cluster, _registries) = with_images();
    let ann = cluster.login.shell("ann");
    // The application is uploaded, and the module is found in the working directory.
    ann.out("echo 'VALUE = 7' > project/helper.py");
    ann.write_file(
        "/tmp/app.py",
        "import pathlib, pyspark, sys\n\
         def write(path):\n    import helper\n    path.write_text(str(helper.VALUE))\n\
         path = pathlib.Path(sys.argv[1]).absolute()\n\
         pyspark.SparkContext().parallelize([path], 1).foreach(write)\n\
         sys.exit(int(path.read_text()))\n",
    );
    for (flags, file) in
        [("--deploy-mode cluster", "a"), ("--image http://allocator:5000/spark", "b")]
    {
        let line = format!("{flags} --num-executors 1 /tmp/app.py {file}");
        let done = SparkUser::finish(submit(ann, &line));
        assert_eq!(done.code, 7, "{}{}", done.out, done.err);
        assert_eq!(ann.out(&format!("cat project/{file}")), "7");
        nothing_is_left(&cluster);
    }
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn a_supervised_driver_gets_the_files_of_patterns_and_of_its_settings_in_each_attempt() {
    let (cluster, _registries) = with_images();
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "cd project; mkdir tables; echo 3 > tables/a.csv; echo 4 > tables/b.csv
        echo 'FACTOR = 6' > helper.py; echo 'spark.submit.pyFiles: helper.py' > my.conf",
    );
    ann.write_file(
        "project/app.py",
        "import helper, os, pyspark\n\
         def read(name):\n    return int(open(pyspark.SparkFiles.get(name)).read())\n\
         if not os.path.exists('/mnt/data/again'):\n    os.mkdir('/mnt/data/again')\n    os._exit(3)\n\
         print('result', helper.FACTOR * pyspark.SparkContext().parallelize(['a.csv', 'b.csv']).map(read).sum())\n",
    );
    let flags = "--supervise --num-executors 1 --files 'tables/*.csv' --properties-file my.conf";
    let done = SparkUser::succeeds(submit(ann, &format!("--image {IMAGE} {flags} app.py")));
    assert!(done.out.contains("result 42"), "{done:?}");
    assert!(
        done.err.contains("starting again; the last attempt has ended with exit code 3"),
        "{done:?}"
    );
    nothing_is_left(&cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn output_that_would_be_lost_fails_its_job() {
    let (cluster, _registries) = with_images();
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "project/app.py",
        "import os, sys
from pyspark.sql import SparkSession
spark = SparkSession.builder.config('spark.sql.sources.partitionOverwriteMode', 'dynamic').getOrCreate()
rows = spark.range(4, numPartitions=2).selectExpr('id', 'id % 2 as odd')
writers = {
    'text': rows.rdd.saveAsTextFile,
    'csv': rows.write.csv,
    'parquet': rows.write.mode('overwrite').partitionBy('odd').parquet,
}
for root in sys.argv[1:]:
    for name, write in writers.items():
        try:
            write(os.path.abspath(f'{root}/{name}'))
            print(root, 'written')
        except Exception as error:
            print(root, 'refused' if 'would be lost' in str(error) else error)
rows.write.json('/tmp/last')
",
    );
    let image = "--image http://allocator:5000/spark";
    for (flags, lost, shared) in [("", "/tmp/result", "home"), (image, "/data/result", "/mnt/data")]
    {
        let line = format!("{flags} --num-executors 1 app.py {lost} {shared}");
        let done = SparkUser::finish(submit(ann, &line));
        let count = |line: String| done.out.lines().filter(|it| *it == line).count();
        let counts = (count(format!("{lost} refused")), count(format!("{shared} written")));
        assert!(counts == (3, 3) && done.code == 1, "{done:?}");
        assert!((done.out + &done.err).contains("does not see the driver's /tmp/last"));
    }
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn workers_without_memory_are_named_and_the_check_of_output_can_be_turned_off() {
    let cluster = with_shared_home(1);
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "project/app.py",
        "import contextlib, pyspark\n\
         numbers = pyspark.SparkContext().parallelize([3_000_000_000], 1)\n\
         numbers.saveAsTextFile('/tmp/result')\n\
         with contextlib.suppress(Exception):\n    numbers.map(lambda size: len(b'x' * size)).sum()\n",
    );
    let line =
        "--num-executors 1 -c spark.task.maxFailures=1 -c spark.headroom.checkOutput=false app.py";
    let err = SparkUser::succeeds(submit(ann, line)).err;
    assert!(err.contains("for lack of memory"), "{err}");
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn a_notebook_allocates_executors_dynamically_and_leaves_none_when_it_is_killed() {
    let cluster = with_shared_home(1);
    let ann = cluster.login.shell("ann");
    let mut notebook = ann.spawn(&format!(
        "cd project; export SPARK_HOME=~/tools/spark PYTHONPATH=$(echo ~/tools/spark/python/lib/*.zip | tr ' ' :)
         exec python3 notebook.py {SMALL} -c spark.dynamicAllocation.enabled=true \
            -c spark.dynamicAllocation.executorIdleTimeout=1s -c spark.dynamicAllocation.shuffleTracking.enabled=true \
            -c 'spark.executor.extraClassPath=/my classes' -c spark.executor.extraLibraryPath=/my/libraries"
    ));
    notebook.wait_for_output("sum 4950", 2 * LONG);
    let out = notebook.out();
    assert!(out.contains("paths /my classes:") && out.contains(" /my/libraries"), "{out}");
    ann.until("headroom ps | grep executor");
    notebook.signal(Signal::SIGKILL);
    nothing_is_left(&cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn bad_input_fails_with_its_cause_and_leaves_no_job() {
    let (cluster, _registries) = with_images();
    let laptop = cluster.laptop.shell("ann");
    let login = cluster.login.shell("ann");
    let public = "--image http://allocator:5000";
    let client = "--deploy-mode client";
    for (shell, flags, words) in [
        (laptop, format!("{public}/without-java"), &["no Java is installed here"][..]),
        (laptop, format!("{public}/without-glibc"), &["needs glibc"]),
        (login, format!("{client} {public}/without-glibc"), &["needs glibc"]),
        (laptop, format!("{public}/missing"), &["missing"]),
        (laptop, format!("{public}/spark --py-files absent.py"), &["cannot send absent.py"]),
        (laptop, "--master yarn".to_owned(), &["sets the master"]),
        (laptop, "--deploy-mode cluster".to_owned(), &["has no jars", "--image"]),
        (login, format!("{client} {public}/without-java"), &["on node", "no Java is installed"]),
        (login, format!("{client} {public}/other-spark"), &["is Spark 3.5.0", "the driver runs"]),
        (login, format!("{client} {public}/missing"), &["missing"]),
        (
            laptop,
            format!("{client} {public}/spark"),
            &["cannot be reached", "--deploy-mode cluster"],
        ),
        (laptop, String::new(), &["has no jars", "no node can work in /home/ann/project"]),
    ] {
        fails(&cluster, submit(shell, &format!("{flags} shuffle.py")), words);
    }
    cluster.laptop.shell("bob").fails("headroom spark-submit app.py", "no Spark is installed");
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn tasks_outlast_a_drain_and_the_allocator_and_no_executor_outlasts_its_driver() {
    let mut cluster = with_shared_home(1);
    let line = "--num-executors 1 --conf spark.task.maxFailures=1 held.py ~/project/go";
    let application = submit(cluster.login.shell("ann"), line);
    cluster.login.shell("ann").until("rm project/go.begun");
    cluster.start_allocator();
    cluster.operator().until("headroom slurm sinfo -h -n node1 -o %t | grep -v down");
    cluster.operator().out("headroom drain node1 --wait; headroom reactivate node1");
    let ann = cluster.login.shell("ann");
    ann.until("rm project/go.begun");
    ann.out("touch project/go");
    assert!(SparkUser::succeeds(application).out.contains("the sum is right"));

    ann.out("rm -f project/go project/go.begun");
    let application = submit(ann, &format!("--deploy-mode cluster {line}"));
    ann.until("rm project/go.begun");
    let driver = ann.out("headroom ps | grep -v executor | grep -o 'held.py-[0-9a-f]*' | head -1");
    cluster.nodes[0].shell("root").out(&format!("headroom kill --local=/srv/state {driver}"));
    // It waits for another node, and the executors of its first attempt must not.
    ann.until(&format!("{{ headroom why {driver} || true; }} | grep 'whose owner has killed it'"));
    ann.until("! headroom ps | grep executor");
    ann.out(&format!("headroom kill {driver}"));
    assert_ne!(SparkUser::finish(application).code, 0);
    nothing_is_left(&cluster);
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn a_decommissioned_executor_finishes_its_task_before_a_drain_kills_it() {
    let cluster = with_shared_home(1);
    let ann = cluster.login.shell("ann");
    let flags = "-c spark.task.maxFailures=1 -c spark.decommission.enabled=true";
    let application = submit(ann, &format!("--num-executors 1 {flags} held.py ~/project/go"));
    ann.until("rm project/go.begun");
    let executor = ann.out("headroom ps | grep -o '[^ ]*-executor[^ ]*' | head -1");
    cluster.operator().out("headroom drain node1");
    ann.until(&format!("headroom logs {executor} 2>&1 | grep -i 'SIGPWR'"));
    ann.out("touch project/go");
    cluster.operator().until("headroom reactivate node1");
    let done = SparkUser::succeeds(application);
    assert!(done.out.contains("the sum is right") && !done.err.contains("Lost task"), "{done:?}");
}

#[test]
#[ignore = "cargo xtask test spark-submit"]
fn pyspark_of_a_virtual_environment_runs_on_one_machine() {
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 64.0\n"));
    let dir = cluster.workspace.path();
    for mode in ["client", "cluster"] {
        let mut command = cluster.command(&["spark-submit", "--deploy-mode", mode]);
        command.args(SMALL.split(' ')).arg(source("spark/shuffle.py"));
        command.env("PATH", format!("{}:/usr/bin:/bin", Spark::find().bin().display()));
        command.env("HOME", dir).env_remove("SPARK_HOME").current_dir(dir);
        let done = SparkUser::succeeds(Started::new(command, dir));
        assert!(done.out.contains("2 executors have shuffled"), "{done:?}");
        cluster.wait_until_empty();
    }
}
