//! Borrowers on one lent server cannot reach each other.

use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn a_listener_is_open_only_to_tasks_of_the_same_person() {
    needs!(Python);
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    // The same account does not make the same person.
    cluster.operator().out("headroom grant cat --role '*' --user ann");
    let connect = |host: &str| format!("bash -c ': < /dev/tcp/{host}/7001'");
    let hosts = ["127.0.0.1".to_owned(), cluster.nodes[0].address.to_string()];
    cluster.laptop.shell("ann").out(
        "headroom run -d -c 0.1 -n server python3 -m http.server 7001; headroom run -d -c 0.1 -n client sleep 600",
    );
    cluster.laptop.shell("bob").out("headroom run -d -c 0.1 -n client sleep 600");
    cluster.laptop.shell("ann").until(&format!("headroom exec client {}", connect(&hosts[0])));
    for _agent in ["first", "restarted"] {
        let [ann, bob, cat] = ["ann", "bob", "cat"].map(|user| cluster.laptop.shell(user));
        for line in hosts.iter().map(|host| connect(host)) {
            ann.out(&format!("headroom run {line}"));
            ann.out(&format!("headroom exec client {line}"));
            bob.fails(&format!("headroom run {line}"), "the tasks of other people");
            bob.fails(&format!("headroom exec client {line}"), "not permitted");
            cat.fails(&format!("headroom run {line}"), "not permitted");
        }
        cluster.join(0, "");
    }
}

#[test]
fn the_owners_log_has_no_arguments() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("ann").out("headroom run true --password=hunter2");
    let log = cluster.nodes[0].daemon_log();
    assert!(log.contains("started the task") && !log.contains("hunter2"), "{log}");
}
