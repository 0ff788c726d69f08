//! `cargo xtask test spark-speed`: how long `tests/spark/etl.py` takes on the reference cluster, and on Spark's own
//! cluster manager on the same nodes. It needs an idle machine.

use std::{env, time::Instant};

use headroom_tests::{ReferenceCluster, SparkUser};

const ORDERS: u32 = 2_000_000;
const DEFAULT_ROUNDS: usize = 5;

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

#[test]
#[ignore = "cargo xtask test spark-speed"]
fn etl_beside_spark_standalone() {
    let rounds = env::var("HEADROOM_SPARK_ROUNDS")
        .map_or(DEFAULT_ROUNDS, |it| it.parse().expect("a number"));
    let user = SparkUser::new("ann");
    let mut cluster = ReferenceCluster::without_nodes(&user.installed()).expect("this needs root");
    user.set_up(&cluster.login);
    cluster.nodes.iter().for_each(headroom_tests::Machine::hide_java_and_python);
    // Default nodes on the same cores would limit each other's executors, as they take them for owners.
    let (node_count, cores) = if cluster.has_default_nodes { (1, 1) } else { (2, 2) };
    let executors = node_count * cores;
    (0..node_count).for_each(|node| cluster.join(node, ""));
    let ann = cluster.login.shell("ann");
    ann.out("echo export SPARK_HOME=~/tools/spark >> .profile");
    let expected = SparkUser::make_input(ann, "data", ORDERS);

    let class = "exec spark-class org.apache.spark.deploy";
    let master = ann.spawn(&format!("{class}.master.Master --host login"));
    let worker =
        format!("{class}.worker.Worker --cores {cores} --work-dir /tmp/work spark://login:7077");
    let _workers: Vec<_> =
        cluster.nodes[..node_count].iter().map(|node| node.shell("ann").spawn(&worker)).collect();
    headroom_tests::wait_until("all workers are there", || {
        master.err().matches("Registering worker").count() >= node_count
    });

    let seconds = |command: &str| {
        ann.out("rm -rf project/data/result");
        let line = format!(
            "cd project; exec {command} {} --executor-cores 1 --total-executor-cores {executors} etl.py data result",
            SparkUser::SMALL
        );
        let began = Instant::now();
        let done = SparkUser::succeeds(ann.spawn(&line));
        let seconds = began.elapsed().as_secs_f64();
        assert_eq!(SparkUser::checksum(&done), expected, "{command}");
        assert!(done.out.contains(&format!("executors {executors}\n")), "{command}: {}", done.out);
        seconds
    };
    let commands = ["headroom spark-submit", "spark-submit --master spark://login:7077"];
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        for side in [round % 2, 1 - round % 2] {
            times[side].push(seconds(commands[side]));
        }
        println!(
            "round {round}: Headroom {:.1} s, standalone {:.1} s",
            times[0][round], times[1][round]
        );
    }
    let [headroom, standalone] = times.map(median);
    println!(
        "medians of {rounds} rounds: Headroom {headroom:.1} s, standalone {standalone:.1} s, ratio {:.2} (target: at most 1.1)",
        headroom / standalone
    );
}
