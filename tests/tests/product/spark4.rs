//! Runs Apache Spark 4, which has forgotten Mesos, with Headroom's own cluster manager for it
//! (`integrations/spark`), set up by hand. `cargo xtask test spark4` installs both and runs these tests.

use headroom_tests::{Cluster, Settings, Spark, can_run, source};

#[test]
#[ignore = "cargo xtask test spark4"]
fn spark4_computes_pi() {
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
#[ignore = "cargo xtask test spark4"]
fn spark4_allocates_executors_for_a_join() {
    if !can_run() {
        return;
    }
    let (spark, cluster) = (Spark::find(), Cluster::up(&Settings::quick()));
    let settings = [
        "spark.dynamicAllocation.enabled=true",
        "spark.dynamicAllocation.shuffleTracking.enabled=true",
        "spark.dynamicAllocation.maxExecutors=2",
    ];
    let join = spark.submit(&cluster, &settings, &[&source("spark/sql.py")]);
    let done = spark.passes(&cluster, join);
    assert!(done.out.contains("are right"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark4"]
fn spark4_authenticates_its_executors() {
    if !can_run() {
        return;
    }
    let spark = Spark::find();
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 64.0\n"));
    let settings = [
        "spark.authenticate=true",
        "spark.authenticate.secret=of-this-test",
        "spark.executor.instances=2",
    ];
    let shuffle = spark.submit(&cluster, &settings, &[&source("spark/shuffle.py")]);
    let done = spark.passes(&cluster, shuffle);
    assert!(done.out.contains("2 executors have shuffled"), "{done:?}");
    cluster.wait_until_empty();
}

#[test]
#[ignore = "cargo xtask test spark4"]
fn spark4_fails_if_no_executor_starts_before_its_first_action() {
    if !can_run() {
        return;
    }
    let spark = Spark::find();
    let cluster = Cluster::up(&Settings::quick());
    let late = cluster.workspace.write(
        "late.py",
        "import pyspark, time\n\
         context = pyspark.SparkContext()\n\
         while not context._jsc.sc().isStopped():\n    time.sleep(0.1)\n\
         context.parallelize([1]).count()\n",
    );
    let settings = ["spark.headroom.executor.home=/no/spark"];
    let done = spark.submit(&cluster, &settings, &[&late.to_string_lossy()]).done();
    let has_cause = done.err.contains("headroom: 10 executors failed in a row");
    assert!(done.code != 0 && has_cause, "{done:?}");
    cluster.wait_until_empty();
}
