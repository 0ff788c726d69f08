//! What the cluster, an owner or another user causes fails no job, and uses no retry.

use headroom_test_support::needs;
use headroom_tests::{LONG, NodeSize, ReferenceCluster, Shell};
use serde_json::Value;

use super::{stop_agent, with_one_node};

const SHARED: &str = "writable_paths = ['/mnt/shared']";
const NODE: NodeSize = NodeSize { cpus: 64, memory_gib: 64 };

fn attempts(user: Shell<'_>, job: &str) -> Vec<Value> {
    let record = user.run(&format!("headroom inspect --json {job}")).json();
    record["tasks"][0]["attempts"].as_array().expect("a list of attempts").clone()
}

/// Of each attempt of a job's only task, the oldest first: the cause, or else the verdict.
fn causes(user: Shell<'_>, job: &str) -> Vec<String> {
    let cause = |attempt: &Value| {
        attempt["cause"].as_str().or(attempt["verdict"].as_str()).map(str::to_owned)
    };
    attempts(user, job).iter().filter_map(cause).collect()
}

/// Only the packets between the node and the allocator vanish.
fn set_route(cluster: &ReferenceCluster, node: usize, change: &str) {
    let allocator = cluster.allocator.address;
    cluster.nodes[node].shell("root").out(&format!("ip route {change} blackhole {allocator}"));
}

fn with_agent_timeout(seconds: u32) -> Option<ReferenceCluster> {
    let mut cluster = ReferenceCluster::without_nodes(&[])?;
    cluster.allocator_settings = format!("agent_timeout = '{seconds}s'");
    cluster.start_allocator();
    cluster.login.shell("root").out("mkdir -m 777 /mnt/shared");
    Some(cluster)
}

#[test]
fn a_task_that_is_preempted_before_its_first_checkpoint_starts_again() {
    let Some(cluster) = ReferenceCluster::with_nodes(&[NODE], "lent_max_cpus = 2") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.laptop.shell(user));
    ann.out("headroom run --queue -n older -c 1 sh -c 'echo ready; sleep 600'");
    ann.until("headroom logs older | grep ready");
    ann.write_file("load.sh", "[ $HEADROOM_ATTEMPT = 1 ] || exit 0; trap 'exit 85' USR1; sleep 600 & echo loading; wait\n");
    ann.out("headroom run --queue -n train -c 1 --checkpoint state --signal USR1@10s --upload load.sh sh load.sh");
    ann.until("headroom logs train | grep loading");
    bob.out("headroom run -c 1 true");
    ann.out("headroom wait train");
    assert_eq!(causes(ann, "train"), ["preempted", "succeeded"]);
}

#[test]
fn a_job_that_keeps_failing_preempts_only_once_in_a_while() {
    let Some(cluster) = ReferenceCluster::with_nodes(&[NODE], "lent_max_cpus = 2") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.laptop.shell(user));
    ann.out("headroom run -n full --array 1-9 -c 1 sh -c 'echo ready; sleep 600'");
    ann.until("[ $(headroom job logs full | grep -c ready) = 2 ]");
    bob.out("headroom run --queue -n broken -c 1 --retries 100 false");
    bob.until("headroom inspect broken | grep 'exit code 1'");
    bob.until("{ headroom why broken || true; } | grep 'preempts nobody'");
    assert_eq!(ann.out("headroom events full | grep -c preempted"), "1");
}

#[test]
fn a_write_that_fails_on_a_full_disk_uses_no_retry_and_gives_no_short_result() {
    needs!(Procps);
    let disk = "mount --mkdir -t tmpfs -o size=400M,mode=755 disk state";
    let Some(cluster) = with_one_node(disk, "lent_disk_floor_mib = 0") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    for (job, ending) in [("strict", "exit $?"), ("careless", "exit 0")] {
        let script = format!(
            "trap : USR1; echo ready; [ $HEADROOM_ATTEMPT != 1 ] || {{ sleep 600 & wait; }}; seq 100000 > rows; {ending}"
        );
        ann.out(&format!("headroom run --queue -n {job} -o rows sh -c '{script}' marker"));
        ann.until(&format!("headroom logs {job} | grep ready"));
    }
    root.out("cat /dev/zero > state/backup || true; pkill -USR1 -f --ns $$ --nslist net '^sh -c trap.* marker$' || true");
    root.out("sleep 5; rm state/backup");
    for job in ["strict", "careless"] {
        ann.out(&format!(
            "headroom wait {job}; headroom job fetch {job}; seq 100000 | cmp - {job}/rows"
        ));
        // The agent may see the full disk before the write does.
        assert!(["disk_full", "preempted"].contains(&causes(ann, job)[0].as_str()));
    }
}

#[test]
fn an_exit_while_the_agent_is_down_has_its_own_time() {
    needs!(Procps);
    let Some(mut cluster) = with_one_node("true", "") else { return };
    cluster.laptop.shell("ann").out("headroom run -d -n short sleep 611");
    stop_agent(&cluster);
    let root = cluster.nodes[0].shell("root");
    root.out("pkill -f --ns $$ --nslist net '^sleep 611'");
    root.until("ls state/meta/containers/*/exit.json");
    let exited_by_ms: u64 = root.out("date +%s%3N").parse().expect("a time");
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(ann.run("headroom wait short").code, 143);
    assert!(attempts(ann, "short")[0]["finished_ms"].as_u64() <= Some(exited_by_ms));
}

#[test]
fn a_limit_on_all_lent_tasks_bounds_the_offers_and_its_kills_are_no_failures() {
    needs!(Procps);
    let Some(mut cluster) = with_one_node("true", "") else { return };
    cluster.nodes[0].shell("root").out(&format!(
        r"lent=$(tr '\0' '\n' < /proc/{}/cmdline | grep -A 1 -e --cgroup-parent | tail -n 1)-revocable
        echo 700M > $(ls /sys/fs/cgroup/$lent/memory.max /sys/fs/cgroup/memory/$lent/memory.limit_in_bytes)",
        cluster.daemon_pids()[0]
    ));
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue -n large -m 1GiB true");
    ann.until("{ headroom why large || true; } | grep '700 MiB'");

    ann.write_file(
        "grow",
        "$SIG{USR1} = sub {}; $| = 1; print qq(ready\\n); sleep 600 if $ENV{HEADROOM_ATTEMPT} == 1;
        $held = 'x'; $held x= 400 << 20; sleep 3;\n",
    );
    ann.out("headroom run -n growing --array 1-3 --upload grow perl grow");
    ann.until("[ $(headroom job logs growing | grep -c ready) = 3 ]");
    stop_agent(&cluster);
    let root = cluster.nodes[0].shell("root");
    root.out("pkill -USR1 -f --ns $$ --nslist net '^perl grow'");
    root.until("[ $(ls state/meta/containers/*/exit.json | wc -l) = 3 ]");
    root.out("grep -E '\"oom_kills\": ?1' state/meta/containers/*/exit.json");
    cluster.join(0, "");
    cluster.laptop.shell("ann").out("headroom wait growing");
}

#[test]
fn a_task_that_writes_to_a_shared_directory_never_runs_beside_its_next_attempt() {
    let Some(mut cluster) = with_agent_timeout(8) else { return };
    cluster.join(0, SHARED);
    let ann = cluster.login.shell("ann");
    ann.write_file(
        "tick.sh",
        "cd /mnt/shared; trap 'echo $HEADROOM_ATTEMPT >> ticks' TERM
        until [ -e stop ]; do echo $HEADROOM_ATTEMPT >> ticks; sleep 0.1; done\n",
    );
    ann.out("headroom run --queue -n tick --upload tick.sh sh tick.sh");
    ann.until("grep 1 /mnt/shared/ticks");
    cluster.join(1, SHARED);
    let ann = cluster.login.shell("ann");
    set_route(&cluster, 0, "add");
    ann.until("[ $(grep -c 2 /mnt/shared/ticks) -ge 10 ]");
    set_route(&cluster, 0, "del");
    cluster.nodes[0].shell("root").until("! ls state/meta/containers/*/supervisor.json");
    ann.out("touch /mnt/shared/stop; headroom wait tick");
    assert_eq!(ann.out("uniq /mnt/shared/ticks"), "1\n2");
    assert_eq!(causes(ann, "tick"), ["node_lost", "succeeded"]);
}

#[test]
fn an_outage_of_the_allocator_only_pauses_such_a_task_and_no_other() {
    needs!(Procps);
    let Some(mut cluster) = with_agent_timeout(8) else { return };
    cluster.join(0, SHARED);
    cluster.join(1, "");
    let ann = cluster.login.shell("ann");
    let script = "echo ready; until [ -e /mnt/shared/stop ]; do sleep 0.1; done";
    for (job, node) in [("shared", "node1"), ("private", "node2")] {
        ann.out(&format!(
            "headroom run --queue -n {job} --constraint @hostname={node} sh -c '{script}' {job}"
        ));
        ann.until(&format!("headroom logs {job} | grep ready"));
    }
    cluster.kill_allocator();
    let is_stopped = |job: &str| {
        format!(
            "ps -o stat= -p $(pgrep -o -f --ns $$ --nslist net '^sh -c echo ready.* {job}$') | grep T"
        )
    };
    cluster.nodes[0].shell("root").until(&is_stopped("shared"));
    assert_ne!(cluster.nodes[1].shell("root").run(&is_stopped("private")).code, 0);
    cluster.start_allocator();
    let ann = cluster.login.shell("ann");
    ann.out("touch /mnt/shared/stop; headroom wait shared");
    assert_eq!(causes(ann, "shared"), ["succeeded"]);
}

#[test]
fn a_success_on_a_lost_node_is_explained_if_the_task_may_start_only_once() {
    needs!(Procps);
    let Some(mut cluster) = with_agent_timeout(8) else { return };
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue --no-requeue -n once -o result sh -c 'echo ready; sleep 612; echo whole > result'");
    ann.until("headroom logs once | grep ready");
    set_route(&cluster, 0, "add");
    let root = cluster.nodes[0].shell("root");
    root.out("pkill -f --ns $$ --nslist net '^sleep 612'");
    ann.fails("headroom wait once", "was lost with its node");
    let allocator = cluster.daemon_pids()[1];
    cluster.operator().out(&format!("grep 'the node is lost' /proc/{allocator}/fd/2"));
    set_route(&cluster, 0, "del");
    ann.until("headroom inspect once | grep 'succeeded after its node had been given up'");
    ann.fails("headroom job fetch once", "had already failed when its node was lost");
    assert_eq!(ann.out("cat once/result"), "whole");
}

#[test]
fn a_cancellation_during_an_interruption_stands_and_keeps_the_checkpoint() {
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.write_file("save.sh", "trap 'echo saved > state/work; echo warned' USR1; echo ready; while :; do sleep 0.1; done\n");
    ann.out("headroom run --queue -n slow --checkpoint state --signal USR1@5m --upload save.sh sh save.sh");
    ann.until("headroom logs slow | grep ready");
    let _drain = cluster.operator().spawn("headroom drain node1");
    ann.until("headroom logs slow | grep warned");
    ann.out("headroom kill --grace 0s slow");
    ann.fails("headroom wait slow", "by ann");
    assert_eq!(attempts(ann, "slow").len(), 1);
    ann.until("headroom job fetch slow --checkpoint && grep saved slow/state/work");
}

#[test]
fn an_owners_pause_fails_neither_a_task_nor_its_gang() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    let waits = "echo ready; [ $HEADROOM_ATTEMPT != 1 ] ||";
    ann.out(&format!(
        "headroom run --queue -n timed --constraint @hostname=node2 sh -c '{waits} timeout 15 sleep 600'
        headroom gang -n 2 --per-node 1 --queue --name ranks sh -c '{waits} {{ [ $(hostname) = node1 ] || sleep 600; timeout 15 sleep 600; }}'
        headroom gang -n 2 --per-node 1 --queue --name hasty sh -c '{waits} {{ until [ -e /usr/local/src/gives-up ]; do sleep 0.1; done; false; }}'"
    ));
    ann.until(
        "headroom logs timed | grep ready; [ $({ headroom job logs ranks; headroom job logs hasty; } | grep -c ready) = 4 ]",
    );
    cluster.nodes[1].shell("root").out("headroom lending pause --for 20s --local=/srv/state");
    // This rank gives up on its peer before a pause would excuse a single task.
    cluster.nodes[0].shell("root").out("sleep 3; touch /usr/local/src/gives-up");
    ann.out("headroom wait timed ranks hasty");
    assert_eq!(causes(ann, "timed")[0], "paused");
}

#[test]
fn a_foreground_run_writes_each_byte_once_or_fails() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    let start = |name: &str, first_line: &str, redirection: &str| {
        let script =
            format!("echo {first_line}; [ $HEADROOM_ATTEMPT != 1 ] || sleep 600; echo end");
        let run = ann.spawn(&format!(
            "set -o pipefail; {{ echo title; headroom run -n {name} sh -c '{script}'; }} {redirection}"
        ));
        ann.until(&format!("headroom logs {name} | grep ."));
        run
    };
    let same = start("same", "begin", "| cat > same");
    let piped = start("piped", "$HEADROOM_ATTEMPT", "| cat > piped");
    let appended = start("appended", "$HEADROOM_ATTEMPT", ">> appended");
    let file = start("file", "$HEADROOM_ATTEMPT", "> file");
    let discarded = start("discarded", "$HEADROOM_ATTEMPT", "> /dev/null");
    let log = start("log", "$HEADROOM_ATTEMPT", "> log 2>&1");
    ann.until("[ $(cat same piped appended file | wc -l) = 8 ]");
    cluster.operator().out("headroom lending off; headroom lending on");
    assert_eq!([same, file, discarded, log].map(|run| run.done().code), [0; 4]);
    assert_eq!(ann.out("cat same file | xargs"), "title begin end title 2 end");
    for mixed in [piped.done(), appended.done()] {
        assert!(mixed.code == 125 && mixed.err.contains("interrupted attempt"), "{mixed:?}");
    }
}

#[test]
fn a_foreground_gang_starts_again_and_writes_each_line_once() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    let script = r#"printf "first\nsec"; [ $HEADROOM_ATTEMPT != 1 ] || sleep 600; echo ond"#;
    let gang = ann
        .spawn(&format!("headroom gang -n 2 --timeout 20s --name ranks sh -c '{script}' > lines"));
    ann.until("[ $(grep -c first lines) = 2 ]");
    cluster.operator().out("headroom lending off; sleep 21; headroom lending on");
    let gang = gang.done();
    assert!(gang.code == 0 && gang.err.contains("starting again"), "{gang:?}");
    assert_eq!(ann.out("sort lines"), "[0] first\n[0] second\n[1] first\n[1] second");
    ann.until("headroom events ranks | grep 'an operator has switched lending off'");
    // Its specification has the caller's variables.
    ann.fails("headroom job retry ranks", "ranks");
}

#[test]
fn a_drain_is_an_event_that_says_how_the_task_took_its_signal_and_lifts_no_time_limit() {
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    for (job, options, setup) in [
        ("unready", "--signal USR1@5m", ":"),
        ("early", "--signal USR1@5m", "trap \"exit 0\" USR1"),
        ("stubborn", "--max-time 20s --grace 1h", "trap \"\" TERM"),
    ] {
        ann.out(&format!(
            "headroom run --queue -n {job} {options} sh -c '{setup}; echo ready; sleep 600 & wait'"
        ));
        ann.until(&format!("headroom logs {job} | grep ready"));
    }
    cluster.operator().out("headroom drain node1 --wait");
    for (job, words) in [
        ("unready", "has died of it"),
        ("early", "may have stopped early"),
        ("stubborn", "SIGKILL"),
    ] {
        ann.until(&format!("headroom events {job} | grep 'stopped by a drain.*{words}'"));
    }
}

#[test]
fn results_that_a_removed_node_has_not_uploaded_are_made_again() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.allocator_settings = "store_user_mib = 1".into();
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    // The store has space for only one of the results of node1.
    ann.out(
        "headroom run --array 1-2 -n parts --wait -o name -o padding sh -c '
        hostname > name; touch padding; [ $(hostname) = node2 ] || head -c 700K /dev/urandom > padding'
        headroom run -n all --input-from parts sh -c 'sort parts/*/name'",
    );
    ann.until("{ headroom why all || true; } | grep 'is only on node1'");
    cluster.operator().out("headroom gone node1 --force");
    let mut fetch = ann.spawn("headroom job fetch parts 2>&1 && sort parts/*/name");
    fetch.wait_for_output("waiting for its next attempt", LONG);
    cluster.join(1, "");
    let ann = cluster.laptop.shell("ann");
    assert_eq!(ann.out("headroom wait all >&2; headroom logs all"), "node1\nnode2");
    let fetched = fetch.done_within(LONG);
    assert!(fetched.code == 0 && fetched.out.trim().ends_with("node1\nnode2"), "{fetched:?}");
    ann.until("headroom events parts | grep 'their tasks run again'");
}

/// The process that reports the failure exits at once, and its exit code must not pass for the program's.
#[test]
fn a_start_that_fails_at_once_is_never_taken_for_an_exit() {
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --array 1-100 -n absent no-such-program; ! headroom wait absent");
    let causes = ann.out("headroom job history absent --csv | cut -d, -f5 | sort -u");
    assert_eq!(causes, "launch_failed\nreason");
}

#[test]
fn a_wildcard_matches_no_log_among_the_files_of_a_user() {
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("mkdir project; cd project; echo mine > stderr; touch a");
    assert_eq!(
        ann.out("cd project; headroom run --upload a --upload stderr sh -c 'echo *; cat stderr'"),
        "a stderr\nmine"
    );
    ann.out("headroom run --array 1-20 -n lists --wait -o list sh -c 'echo $HEADROOM_INDEX; echo * > list'");
    assert_eq!(ann.out("headroom job fetch lists >&2; sort -u lists/*/list"), "*");
    assert_eq!(ann.out("headroom logs lists-20"), "20");
    assert_eq!(ann.out("headroom job fetch lists-7 . -o stdout >&2; cat stdout"), "7");
    let all = "mkdir all; cd all; headroom run -o '*' sh -c 'echo log; touch new' >&2; echo *";
    assert_eq!(ann.out(all), "new");
    assert_eq!(ann.out("headroom run -o stdout echo named > /dev/null; cat stdout"), "named");
}

#[test]
fn a_glob_of_outputs_matches_no_unchanged_link_among_the_inputs() {
    needs!(Git);
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("mkdir project; cd project; touch a.txt; ln -s a.txt link.txt");
    ann.out("cd project; headroom run --dir . -o '*.txt' touch new.txt; rm new.txt");
    ann.out("cd project; headroom run --dir . --array 1-40 -n idle -o '*.txt' true");
    ann.fails("headroom wait idle", "*.txt");
    assert_eq!(ann.out("headroom job history idle --csv | grep -c failed"), "40");
}

#[test]
fn a_foreground_run_keeps_a_replaced_file_that_its_task_has_not_seen() {
    needs!(Git);
    let Some(cluster) = with_one_node("true", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("mkdir project; cd project; echo '*.log' > .gitignore; echo old | tee out.log sent");
    ann.out("cd project; headroom run --dir . -o out.log -o sent sh -c 'echo new | tee -a out.log sent'");
    assert_eq!(ann.out("cd project; cat .headroom-earlier-*/* out.log sent"), "old\nnew\nold\nnew");
    // Neither Git nor a node gets the copy.
    assert_eq!(
        ann.out("cd project; git init -q; git ls-files --others --exclude-standard"),
        ".gitignore\nsent"
    );
    let listed = "cd project; rm .headroom-earlier-*/.gitignore; echo /out.log > .gitignore; headroom run --dir . find -name out.log";
    assert_eq!(ann.out(listed), "");
}
