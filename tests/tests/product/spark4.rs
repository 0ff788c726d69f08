//! Runs Apache Spark 4, which has forgotten Mesos, with Headroom's own cluster manager for it
//! (`spark/`). `cargo xtask test spark4` installs Spark, builds the plug-in and runs these tests.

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
