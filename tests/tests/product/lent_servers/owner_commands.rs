//! What root can do on a joined server, without rights in the cluster.

use super::{AS_INSTALLED, stop_agent, with_one_node};
use headroom_tests::ReferenceCluster;

const LOG: &str = "[log]\nfile = '/srv/agent.log'";
const TICKS: &str = "sh -c 'while sleep 0.05; do echo >> ticks; done'";
const HAS_TICKED: &str =
    "f=$(find state/slaves -name ticks); n=$(wc -l < $f); sleep 0.4; [ $(wc -l < $f) != $n ]";

#[test]
fn the_owner_sees_and_stops_tasks_without_the_allocator_and_without_the_agent() {
    let Some(mut cluster) = with_one_node(AS_INSTALLED, LOG) else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!(
        "headroom run --queue -c 0.1 -n ticker {TICKS}; headroom run --queue -c 0.1 -n other sleep 600"
    ));
    ann.out("! headroom run 'one\nINFO forged'; headroom run -n few --array 1-40%1 true; headroom wait few");
    cluster.nodes[0].shell("root").until("headroom ps -q | sort | xargs | grep -x 'other ticker'");
    cluster.kill_allocator();
    let root = cluster.nodes[0].shell("root");
    root.out("grep 'started the task.*person=\"ann\" account=\"ann\" program=.*one.nINFO forged' agent.log; ! grep '^INFO forged' agent.log");
    assert_eq!(root.out("grep -c 'started the task.*task=\"few' agent.log"), "40");
    root.until("headroom status | grep 'node1, which cannot reach'");
    root.out("headroom ps | grep 'ticker *lent *ann *ann .*while sleep'; headroom owners; headroom lending | grep '2 lent'");
    root.until("headroom lending report | grep '^ann '");
    root.fails("headroom job history", "--local");
    for command in
        ["status", "ps", "owners", "kill other", "lending off", "lending pause", "lending report"]
    {
        cluster.nodes[0].shell("dan").fails(&format!("headroom {command}"), "only root");
    }

    root.out("headroom lending pause --for 1h; headroom ps | grep 'ticker *frozen'");
    assert_ne!(root.run(HAS_TICKED).code, 0);
    root.out("headroom lending on; headroom lending pause --for 1s");
    root.until(HAS_TICKED);
    root.out("headroom lending drain; headroom status | grep 'no: .*takes no new ones'; headroom kill ticker");
    root.until("[ \"$(headroom ps -q)\" = other ]");

    stop_agent(&cluster);
    root.out(
        "headroom ps | grep other; headroom lending off --for 1s; [ -z \"$(headroom ps -q)\" ]",
    );
    assert_eq!(cluster.cgroup_count(), 0);
    assert_eq!(root.out("find state/meta/containers -name private"), "");
    cluster.start_allocator();
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.until("headroom inspect other | grep 'lending was switched off'");
    ann.until("headroom inspect ticker | grep 'owner of its node has killed it'");
    ann.until("headroom why other | grep 'takes no new ones'");
    cluster.nodes[0].shell("root").out("headroom lending on");
    ann.until("headroom ps | grep 'other .*lent'");
    ann.out("headroom why ticker | grep \"owner has killed it\"");
}

#[test]
fn tasks_that_a_crashed_agent_has_paused_go_on_with_lending() {
    let Some(cluster) = with_one_node(AS_INSTALLED, "") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    ann.out(&format!("headroom run --queue -n ticker {TICKS}"));
    root.until(HAS_TICKED);
    root.out("headroom lending pause; headroom ps | grep 'ticker *frozen'");
    root.out(&format!("kill -KILL {}", cluster.daemon_pids()[0]));
    root.until("flock -n state/lock true");
    assert_ne!(root.run(HAS_TICKED).code, 0);
    root.out("headroom lending on --local");
    root.until(HAS_TICKED);
}

#[test]
fn the_owners_kill_is_not_shown_as_the_reason_of_an_earlier_failure() {
    let Some(cluster) = with_one_node(AS_INSTALLED, "") else { return };
    let ann = cluster.laptop.shell("ann");
    let job = "[ $HEADROOM_ATTEMPT != 1 ] || exit 3; echo ready; sleep 600";
    ann.out(&format!("headroom run --queue -n flaky --retries 1 sh -c '{job}'"));
    ann.until("headroom logs flaky | grep ready");
    ann.out("headroom inspect flaky | grep 'failed once: exit code 3'");
    cluster.nodes[0].shell("root").out("headroom kill flaky");
    ann.until("headroom inspect flaky | grep 'failed once; a later attempt: .*owner'");
}

#[test]
fn a_reload_applies_valid_settings_and_evicts_who_is_excluded() {
    let Some(cluster) = with_one_node("", LOG) else { return };
    let root = cluster.nodes[0].shell("root");
    for user in ["ann", "bob"] {
        cluster.laptop.shell(user).out(&format!("headroom run --queue -n of-{user} sleep 600"));
    }
    let tasks = "headroom ps --local=state -q | sort | xargs";
    root.until(&format!("{tasks} | grep -x 'of-ann of-bob'"));
    reload(&cluster, "lending_hours = [\"nights\"]");
    root.until("grep 'old settings stay in use' agent.log");
    root.out("sed -i 1d agent.toml");
    // Only a start finds that this address is another machine's.
    reload(&cluster, "listen = \"192.0.2.1:5051\"");
    root.until(
        "grep 'old settings stay in use.*192.0.2.1' agent.log && headroom owners --local=state",
    );
    root.out("sed -i 1d agent.toml");
    reload(&cluster, "allowed_users = [\"bob\"]");
    root.until(&format!("{tasks} | grep -x of-bob"));
    cluster.laptop.shell("ann").until("headroom inspect of-ann | grep 'no longer allow it'");
    cluster.laptop.shell("bob").out("headroom run true");
    assert_eq!(root.out("grep -c 'started the task.*of-bob' agent.log"), "1");
    reload(&cluster, "hidden_paths = [\"/usr/local/src\"]");
    cluster.laptop.shell("bob").until("headroom inspect of-bob | grep 'no longer allow it'");
}

#[test]
fn a_shutdown_cuts_a_long_grace_period_short_and_waits_for_the_checkpoint() {
    let stopping =
        "cd /usr/local/sbin; printf '#!/bin/sh\\necho stopping' > systemctl; chmod +x systemctl";
    let Some(mut cluster) = with_one_node(stopping, "lent_shutdown_s = 9") else { return };
    let job = "cat state/saved && exit; trap \"echo kept > state/saved\" TERM; echo ready; while :; do sleep 0.1; done";
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!(
        "headroom run --queue -n stubborn --grace 10m --checkpoint state sh -c '{job}'"
    ));
    ann.until("headroom logs stubborn | grep ready");
    stop_agent(&cluster);
    cluster.destroy(0);
    cluster.join(1, "");
    cluster.laptop.shell("ann").out("headroom wait stubborn; headroom logs stubborn | grep kept");
}

#[test]
#[ignore = "cargo xtask test lent"]
fn default_nodes_run_the_owners_trial_without_the_allocator() {
    let Some(mut cluster) = with_one_node(AS_INSTALLED, "") else { return };
    cluster.laptop.shell("ann").out("headroom run --queue -n busy sha256sum /dev/zero");
    cluster.nodes[0].shell("root").until("headroom ps -q | grep busy");
    cluster.kill_allocator();
    let report =
        cluster.nodes[0].shell("root").run("headroom lending trial --for 30s --json").json();
    assert!(report["pairs"].as_array().is_some_and(|pairs| pairs.len() >= 3), "{report}");

    // Both windows of a pair would be without lent work, and show no harm.
    let paused = "headroom lending pause > /dev/null; headroom lending trial --for 30s";
    cluster.nodes[0].shell("root").out(&format!("{paused} | grep 'after 0 pairs.*were paused'"));
}

fn reload(cluster: &ReferenceCluster, line: &str) {
    let pid = cluster.daemon_pids()[0];
    cluster.nodes[0].shell("root").out(&format!("sed -i '1i {line}' agent.toml; kill -HUP {pid}"));
}
