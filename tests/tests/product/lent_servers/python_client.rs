//! The package in `integrations/python`, on a laptop that has no `headroom`.

use headroom_tests::{LONG, ReferenceCluster};
use std::{env, path::Path};

fn start() -> ReferenceCluster {
    let client = env::var("HEADROOM_PYTHON_CLIENT").expect("cargo xtask test python sets it");
    let installed = [
        (Path::new(&client), "/mnt/client"),
        (Path::new(env!("CARGO_MANIFEST_DIR")), "/mnt/tests"),
    ];
    let mut cluster = ReferenceCluster::without_nodes(&installed).expect("these tests need root");
    cluster.claimed_cpus = 5;
    cluster.join_both("");
    let invitation = cluster.operator().out("headroom invite --person ann");
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!("rm -r .config; echo PATH=/mnt/client/venv/bin:/usr/bin >> .profile; cat > invitation <<'END'\n{invitation}\nEND"));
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
        "echo '{token}' > token; echo '{ca}' > ca; ADDRESS={} python /mnt/tests/python/client.py -v",
        cluster.address()
    );
    let client = cluster.laptop.shell("ann").spawn(&line);
    // Bob has both clients.
    let invitation = cluster.operator().out("headroom invite --person bob");
    let files = cluster.laptop.shell("bob").spawn(&format!(
        "PATH=/mnt/client/venv/bin:$PATH; python -m headroom_cluster sign-in <<'END'\n{invitation}\nEND
        python /mnt/tests/python/files.py"
    ));
    let client = client.done_within(2 * LONG);
    let files = files.done_within(2 * LONG);
    assert_eq!((client.code, files.code), (0, 0), "{}\n{}", client.err, files.err);
}

#[test]
#[ignore = "cargo xtask test python"]
fn a_map_is_right_after_three_preemptions_and_an_outage_of_the_allocator() {
    let mut cluster = start();
    let mut map =
        cluster.laptop.shell("ann").spawn("exec python -u /mnt/tests/python/preempted_map.py");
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
