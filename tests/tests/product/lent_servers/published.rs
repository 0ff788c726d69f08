//! Published programs, unchanged, for an ordinary user in an opportunistic role. `cargo xtask test lent` installs them.

use headroom_tests::{LONG, ReferenceCluster, Shell, wait_for};
use std::{
    env,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

/// All machines have the repository's tests and examples in `/usr/local/src`, and the directories of these variables.
fn without_nodes(installed: &[(&str, &str)]) -> ReferenceCluster {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let examples = tests.join("../examples");
    let dirs = installed
        .iter()
        .map(|(variable, _)| env::var_os(variable).expect("cargo xtask test lent sets it"));
    let dirs: Vec<_> = dirs.map(PathBuf::from).collect();
    let mut binds = vec![(tests, "/usr/local/src/tests"), (&examples, "/usr/local/src/examples")];
    binds.extend(dirs.iter().zip(installed).map(|(dir, (_, path))| (dir.as_path(), *path)));
    let cluster = ReferenceCluster::without_nodes(&binds).expect("these tests need root");
    cluster.operator().out("headroom role set '*' --opportunistic true");
    // Toil insists on this principal.
    let token = cluster.operator().out("headroom token create toil --role '*' --user ann --viewer");
    cluster.login.shell("ann").out(&format!("echo '{token}' > token; headroom ca > ca"));
    cluster
}

#[track_caller]
fn prints(shell: Shell<'_>, line: &str, words: &str) {
    let done = shell.spawn(&format!("exec 2>&1; {line}")).done_within(LONG);
    assert!(done.code == 0 && done.out.contains(words), "{line}\n{}", done.out);
}

#[test]
#[ignore = "cargo xtask test lent"]
fn spark_computes_pi() {
    let mut cluster = without_nodes(&[
        ("HEADROOM_SPARK", "/usr/local/src/spark"),
        ("HEADROOM_LIBMESOS_DIR", "/usr/local/src/lib"),
    ]);
    cluster.join_both("");
    let line = format!(
        "export HEADROOM_CREDENTIAL=~/token HEADROOM_CA=~/ca MESOS_NATIVE_JAVA_LIBRARY=/usr/local/src/lib/libmesos.so
        export SPARK_HOME=$(echo /usr/local/src/spark/venv/lib/*/site-packages/pyspark) PYSPARK_PYTHON=/usr/local/src/spark/venv/bin/python
        exec $SPARK_HOME/bin/spark-submit --master mesos://{} --conf spark.cores.max=2 --conf spark.executor.cores=1 \
            $SPARK_HOME/examples/src/main/python/pi.py 4",
        cluster.address()
    );
    prints(cluster.login.shell("ann"), &line, "Pi is roughly 3.1");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn mesos_clients_run() {
    let mut cluster = without_nodes(&[("HEADROOM_MESOS_CLIENTS", "/usr/local/src/clients")]);
    // For Toil's job store.
    cluster.login.shell("root").out("mkdir -m 1777 /mnt/scratch");
    cluster.join_both("writable_paths = ['/mnt/scratch']");
    let ann = cluster.login.shell("ann");
    let mut proxy =
        ann.spawn("exec headroom proxy --listen 127.0.0.1:5050 --credential token --ca ca");
    proxy.wait_for_output("127.0.0.1:5050", LONG);
    for script in [
        "commands.py",
        "executor.py",
        "avmesos_tasks.py",
        "../../examples/pymesos/scheduler.py",
        "toil/workflow.py",
        "mesos_framework.js",
    ] {
        let interpreter =
            if script.ends_with(".js") { "node" } else { "/usr/local/src/clients/venv/bin/python" };
        let line = format!(
            "cd /mnt/scratch; LENT=1 NODE_PATH=/usr/local/src/clients/node_modules exec {interpreter} /usr/local/src/tests/mesos/{script} 127.0.0.1:5050"
        );
        ann.out(&line);
    }
    // Its exit code is 1 in any case.
    let go = "cd /usr/local/src/clients/go; ! ./example-scheduler -url http://127.0.0.1:5050/api/v1/scheduler -exec.image '' -user ann \
        -server.address login -executor $PWD/example-executor -tasks 20 -cpu 0.1 -memory 16 -failoverTimeout 0s";
    prints(ann, go, "mission accomplished");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn yarn_counts_words() {
    let mut cluster = without_nodes(&[("HEADROOM_YARN_DIR", "/usr/local/src/yarn")]);
    cluster.join_both("");
    // YARN runs on one machine, which has to be a node.
    let ann = cluster.nodes[0].shell("ann");
    let fetched = ann.run("mkdir yarn; cp -r /usr/local/src/yarn/hadoop-* yarn; echo export HEADROOM_YARN_DIR=~/yarn >> .profile");
    assert_eq!(fetched.code, 0, "`cargo xtask test yarn` fetches Hadoop: {fetched:?}");
    let mut up = ann.spawn("exec headroom yarn up --lent");
    up.wait_for_output("YARN serves", LONG);

    let job = "echo a b a > words; headroom yarn jar hadoop-mapreduce-examples wordcount words counts; cat counts/part*";
    prints(ann, job, "a\t2\nb\t1");
    ann.out("headroom yarn down");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn gangs_train_as_their_guide_says() {
    let mut cluster = without_nodes(&[("HEADROOM_ML", "/usr/local/src/ml")]);
    cluster.join_both("");
    for (machine, per_node, script, words) in [
        (&cluster.login, 1, "mpi_sum.py", "rank 1 of 2: the sum is 3"),
        (&cluster.login, 2, "mpi_sum.py", "rank 1 of 2: the sum is 3"),
        (&cluster.laptop, 1, "lightgbm_train.py", "[1] right: 0.99"),
        (&cluster.laptop, 2, "xgboost_train.py", "[1] right: 0.99"),
    ] {
        let line = crate::ml::line(script).replace("-n 2", &format!("-n 2 --per-node {per_node}"));
        prints(
            machine.shell("ann"),
            &format!("ln -sfn /usr/local/src/ml/venv ml; ln -sf /usr/local/src/examples .; {line}"),
            words,
        );
    }
}

/// The newest number after `words` in the output of the job `train`.
fn last_number(ann: Shell<'_>, words: &str) -> Option<u32> {
    let line = format!("headroom logs train | sed -n 's/^{words} //p' | tail -1");
    ann.out(&line).parse().ok()
}

fn wait_for_next_checkpoint(ann: Shell<'_>) {
    let saved = || ann.out("headroom inspect train --json | grep -o 'saved_ms.: *[0-9]*'");
    let before = saved();
    wait_for("a checkpoint is stored", || (saved() != before).then_some(()));
}

#[test]
#[ignore = "cargo xtask test lent"]
fn training_ends_with_the_same_model_after_twelve_disturbances() {
    let mut cluster = without_nodes(&[("HEADROOM_ML", "/usr/local/src/ml")]);
    cluster.join_both("");
    let script =
        "/usr/local/src/ml/venv/bin/python /usr/local/src/examples/checkpoints/train.py 1000";
    let ann = cluster.laptop.shell("ann");
    let undisturbed =
        ann.spawn(&format!("mkdir state; {script} | tail -1")).done_within(10 * LONG).out;
    ann.out(&format!("headroom run --queue -n train -m 512MiB -c 0.5 --checkpoint state --checkpoint-interval 2s {script}"));
    let mut resumed = 0;
    for event in 1..=12 {
        let ann = cluster.laptop.shell("ann");
        // The training gets on between two events.
        ann.until(&format!(
            "[ $(headroom logs train | sed -n 's/^round //p' | tail -1) -ge {} ]",
            event * 40
        ));
        let (node, reached) = (
            super::checkpoints::node_of(ann, "train"),
            last_number(ann, "round").expect("a round"),
        );
        match event {
            4 => {
                cluster.start_allocator();
                continue;
            }
            12 => {
                // The upload of the first one may have begun before that round.
                wait_for_next_checkpoint(ann);
                wait_for_next_checkpoint(ann);
                cluster.destroy(usize::from(node == "node2"));
            }
            _ => _ = cluster.operator().out(&format!("headroom lending off --node {node}")),
        }
        let start = || {
            last_number(cluster.laptop.shell("ann"), "starts at round")
                .filter(|round| *round != resumed)
        };
        resumed = wait_for("the next attempt starts", start);
        println!("event {event} on {node} after round {reached}: goes on from round {resumed}");
        assert!(resumed >= reached);
        cluster.operator().out(&format!("[ {event} = 12 ] || headroom lending on --node {node}"));
    }
    let finished =
        cluster.laptop.shell("ann").spawn("headroom wait train >&2; headroom logs train | tail -1");
    assert!(undisturbed.starts_with("model "), "{undisturbed}");
    assert_eq!(finished.done_within(10 * LONG).out, undisturbed);
}

#[test]
#[ignore = "cargo xtask test lent"]
fn sweep_keeps_its_results_on_a_disk_that_is_91_percent_full() {
    let mut cluster = without_nodes(&[("HEADROOM_SCIKIT_LEARN", "/usr/local/src/scikit-learn")]);
    cluster.nodes[0].shell("root").out(
        "truncate -s 40G disk; mkfs.ext4 -q -m 0 disk; mkdir state; mount -o loop,noinit_itable disk state
        fallocate -l $(($(df --output=size state | tail -1) * 905 / 1000))K state/filler; df state | grep 91%",
    );
    cluster.claimed_cpus = 4;
    cluster.join_both("");
    let ann = cluster.laptop.shell("ann");
    ann.out(
        "mkdir project; cd project; cp /usr/local/src/tests/slurm/clients/sweep.py .
        headroom run --array 1-100 -n sweep -m 512MiB --dir . -o score /usr/local/src/scikit-learn/venv/bin/python sweep.py",
    );
    assert_eq!(ann.spawn("headroom wait sweep").done_within(10 * LONG).code, 0);
    ann.out("headroom job history sweep --csv | grep node1");
    sleep(Duration::from_secs(300));
    let expected = ann.out("/usr/local/src/scikit-learn/venv/bin/python project/sweep.py {1..100}");
    assert_eq!(ann.out("headroom job fetch sweep >&2; cat sweep/{1..100}/score"), expected);
}
