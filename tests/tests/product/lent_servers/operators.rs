//! What an operator does about the jobs and roles of users.

use super::with_one_node;

/// A command that succeeds while so many tasks of a job are running.
fn has_running(job: &str, count: u32) -> String {
    format!(
        "test $(headroom ps --json | grep -o '\"task_id\":\"{job}-[0-9]*\"[^}}]*\"state\":\"running\"' | wc -l) = {count}"
    )
}

#[test]
fn an_operator_holds_updates_and_cancels_the_jobs_of_a_user() {
    let Some(mut cluster) = with_one_node("", "") else { return };
    let small = "-c 0.1 -m 16MiB";
    let ann = cluster.laptop.shell("ann");
    ann.out(&format!("headroom run -n arr --array 1-9 --max-running 1 {small} sleep 600"));
    ann.until(&has_running("arr", 1));
    cluster.operator().out(
        "headroom job hold ann/arr
        headroom job update ann/arr --max-running 3 --priority -2",
    );
    ann.fails("headroom job hold arr", "operator");
    cluster.start_allocator();

    let root = cluster.operator();
    let ann = cluster.laptop.shell("ann");
    let bob = cluster.laptop.shell("bob");
    ann.fails("headroom job pause arr; headroom job resume arr", "held by the operator root");
    assert!(ann.run("headroom why arr").out.contains("held by the operator root"));
    bob.fails("headroom job update ann/arr --priority 5", "belongs to ann");
    ann.until(&has_running("arr", 1));
    root.out("headroom job resume ann/arr");
    ann.until(&has_running("arr", 3));
    ann.out("headroom job update arr --priority 7 | grep 'priority 7.*while 3 are running'");
    assert_eq!(ann.out("headroom exec arr-1 printenv HEADROOM_ATTEMPT"), "1");

    let slurm = cluster.login.shell("ann");
    let id = slurm.out("mkdir project; cd project; sbatch --parsable --hold --wrap true");
    root.out(&format!("headroom slurm scontrol hold {id}"));
    slurm.fails(&format!("scontrol release {id}"), "held by the operator root");
    assert_eq!(slurm.out(&format!("squeue -h -j {id} -o %r")), "JobHeldAdmin");

    bob.out(&format!("headroom run --queue -n own {small} sleep 600"));
    bob.fails("headroom job cancel --owner ann", "operator");
    root.out("headroom revoke ann | grep 'headroom revoke ann --cancel-jobs'");
    root.fails("headroom invite --person ann", "job(s), and the next one would get");
    root.out("headroom revoke ann --cancel-jobs | grep 'of ann: 2'");
    assert_eq!(root.out("headroom job cancel --all"), "no job of yours is live");
    assert_eq!(bob.out("headroom job cancel --all"), "cancelling 1 job of yours");

    root.out("headroom grant bob --role bio --user bob");
    bob.out(&format!("headroom run -n first {small} true; headroom inspect first | grep -w bio"));
    bob.fails("headroom run --role chem true", "grant bob --role bio --user bob --role chem");
    root.out("headroom grant bob --role bio --role chem --user bob");
    bob.fails("headroom run true", "name one of bio, chem with --role");
}
