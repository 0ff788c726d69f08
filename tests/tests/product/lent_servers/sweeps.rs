//! Arrays from their submission to their results, from a laptop and through Slurm's commands.

use super::with_one_node;
use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn a_table_of_short_tasks_is_repaired_and_fetched_from_a_laptop() {
    needs!(Git);
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out(
        r#"mkdir code; cd code; for name in a b c d e; do echo $name > $name; done; cd ..
        echo 'read word < a; echo $1 $word | tee result' > good.sh
        { echo '[ $1 != 150 ] || exit 7'; cat good.sh; } > code/job.sh
        { printf 'seed;note\r\n\r\n'; seq -f '%g;x' 300; } > grid.csv"#,
    );
    let run = "headroom run -n grid --each-row grid.csv --dir code -o result -c 0.25 --wait";
    let done = ann.run(&format!("{run} -- sh job.sh {{seed}}"));
    assert_eq!(done.code, 7, "{done:?}");
    ann.out("headroom inspect grid | grep seed=150");
    ann.out("cp good.sh code/job.sh; headroom job retry grid --failed --dir code");
    ann.out("headroom wait grid; headroom job fetch grid results");
    assert_eq!(ann.out("headroom job logs grid | grep -c ' a$'"), "300");
    assert_eq!(ann.out("cat results/*/result | sort -u | wc -l"), "300");
    assert_eq!(ann.out("grep -c succeeded results/manifest.csv"), "300");
    ann.out("headroom job delete grid");
}

#[test]
fn slurm_arrays_wait_task_by_task_and_run_on_a_node_that_joins_later() {
    let Some(mut cluster) = with_one_node("true", "") else { return };
    cluster.operator().out("headroom lending off --node node1");
    let second = cluster.login.shell("ann").out(
        "mkdir project; cd project
        first=$(sbatch --parsable -a 1-2 --wrap 'echo $SLURMD_NODENAME > ~/$SLURM_ARRAY_TASK_ID')
        sbatch --parsable -a 1-2 -d aftercorr:$first -o out%a --wrap 'cat ~/$SLURM_ARRAY_TASK_ID'",
    );
    cluster.join(1, "");
    let output = format!("headroom wait {second} >&2; cat project/out1 project/out2");
    assert_eq!(cluster.login.shell("ann").out(&output), "node2\nnode2");
}
