//! Runs Apache Flink 1.13 on Headroom, as published. It finds Mesos' scheduler API through our libmesos,
//! and uses more of it than Spark. `cargo xtask test flink` installs Flink, builds the library and runs
//! this test.

use std::net::TcpStream;

use headroom_tests::{Cluster, Flink, LONG, Started, compile, get, wait_until};

#[test]
#[ignore = "cargo xtask test flink"]
fn flink_runs_a_stream_and_a_batch() {
    let Some(cluster) = Cluster::quick() else { return };
    let dir = cluster.workspace.path();
    let flink = Flink::configure(dir, "127.0.0.1", cluster.address());
    let master = Started::new(flink.command("mesos-appmaster.sh"), dir);
    wait_until("Flink answers", || {
        TcpStream::connect(&flink.address).is_ok() && get(&flink.address, "/overview").0 == 200
    });
    let jar = compile("flink/Sums.java", &flink.home.join("lib"), dir);
    for mode in ["STREAMING", "BATCH"] {
        let mut run = flink.command("flink");
        run.args(["run", "-m", &flink.address, "-c", "Sums", &jar, mode]);
        let done = Started::new(run, dir).done_within(2 * LONG);
        assert!(done.out.contains("sums are right"), "{done:?}{}", master.out());
    }
    flink.end();
    let done = master.done();
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_until_empty();
}
