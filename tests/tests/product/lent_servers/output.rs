//! A command that succeeds has passed on all input and output of its task.

use super::{stop_agent, with_one_node};

#[test]
fn a_task_that_prints_outlasts_a_full_disk() {
    let disk = "mount --mkdir -t tmpfs -o size=2G,mode=755 disk state";
    let Some(cluster) = with_one_node(disk, "") else { return };
    let ann = cluster.laptop.shell("ann");
    let root = cluster.nodes[0].shell("root");
    let step = |file: &str| format!("until [ -e {file} ]; do sleep 0.1; done");
    // Only the first fits into the memory of its supervisor.
    for (name, lines) in [("little", 20_000), ("much", 400_000)] {
        let script =
            format!("echo 0; {}; seq {lines}; touch printed; {}", step("go"), step("stop"));
        ann.out(&format!("headroom run --queue --no-requeue -n {name} sh -c '{script}'"));
        ann.until(&format!("headroom logs {name} | grep 0"));
    }
    let sandboxes = "state/slaves/*/frameworks/*/executors/*/runs/latest";
    let touch = |file: &str| format!("for dir in {sandboxes}; do touch $dir/{file}; done");
    // Without its agent, nobody preempts the tasks for the disk's floor.
    stop_agent(&cluster);
    root.out("mount -o remount,size=$(($(df -k --output=used state | tail -n 1) + 64))k state");
    root.out(&format!("! cat /dev/zero > state/filler; {}", touch("go")));
    root.until(&format!("[ $(ls {sandboxes}/printed | wc -l) = 2 ]"));
    root.out(&format!("mount -o remount,size=2G state; {}", touch("stop")));
    let mut cluster = cluster;
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom wait little; headroom wait much; headroom logs little > all; seq 0 20000 | cmp - all");
    for flags in ["", "--tail 1", "--timestamps"] {
        ann.fails(&format!("headroom logs much {flags} > all"), "its node's disk was full");
    }
}

#[test]
fn the_end_of_an_output_does_not_pass_for_all_of_it() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue --wait -n long -o r sh -c 'seq 13000; touch r'; headroom logs long > all");
    cluster.operator().until("grep -rqa 12999 state/inputs");
    ann.until("headroom inspect long | grep 'in the store'");
    stop_agent(&cluster);
    ann.until("[ $(headroom logs long --tail 2 | xargs | tr ' ' -) = 12999-13000 ]");
    ann.out("headroom logs long --tail 2");
    for line in ["logs long", "job logs long", "logs long --timestamps", "logs long --tail 12999"] {
        ann.fails(&format!("headroom {line} > end"), "of the output of long are missing");
    }
}

#[test]
fn standard_input_that_the_task_does_not_get_is_an_error() {
    let Some(cluster) = with_one_node("", "") else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("seq 5 > five");
    for line in ["headroom run wc -l < five", "headroom --json run --queue wc -l < five"] {
        let done = ann.run(line);
        assert!(
            done.code == 125 && done.out.is_empty() && done.err.contains("--stdin"),
            "{done:?}"
        );
    }
    let late =
        "(until headroom cp five late:; do sleep 0.2; done; seq 5; headroom cp five late:stop) |
        headroom run -n late sh -c 'until [ -e stop ]; do sleep 0.1; done; wc -l'";
    let done = ann.run(late);
    assert!(done.code == 125 && done.err.contains("late was submitted without"), "{done:?}");
    assert_eq!(ann.out("headroom run --stdin wc -l < five"), "5");
    assert_eq!(ann.out("while read n; do headroom run echo $n; done < five | xargs"), "1 2 3 4 5");
}

#[test]
fn a_foreground_run_copies_its_result_across_a_restart_of_the_allocator() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    cluster.limit_rate("laptop", "40mbit");
    let run = cluster.laptop.shell("ann").spawn("headroom run -o r sh -c 'yes | head -c 40M > r'");
    cluster.laptop.shell("ann").until("ls .headroom-fetch-*/r");
    cluster.start_allocator();
    let done = run.done();
    assert!(done.code == 0 && done.err.contains("trying again"), "{done:?}");
    cluster.laptop.shell("ann").out("yes | head -c 40M | cmp - r");
}
