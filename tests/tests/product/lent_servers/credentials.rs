//! A job calls its cluster, with fewer rights than its owner, and only until it has finished.

use headroom_tests::ReferenceCluster;

#[test]
fn a_slurm_job_submits_and_lists_jobs() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let job = "scontrol show job $SLURM_JOB_ID | grep -o UserId=ann; sbatch -QW -o inner --wrap \"squeue -h | wc -l\"";
    let line = format!(
        "mkdir project; cd project; sbatch -QW -a 7 -o outer --wrap '{job}' || true; cat outer inner"
    );
    assert_eq!(cluster.login.shell("ann").out(&line), "UserId=ann\n2");
}

#[test]
fn a_credential_survives_the_allocator_and_not_its_job() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    cluster.operator().out("headroom grant ann --operator");
    cluster.laptop.shell("bob").out("headroom run -d -c 0.1 -n other sleep 600");
    cluster.laptop.shell("ann").out(
        "headroom run -d -c 0.1 -n second sleep 600; headroom run -d -c 0.1 -n first --manage-jobs sleep 600
        headroom exec first env | grep ^HEADROOM_JOB_ > credential",
    );
    cluster.kill_allocator();
    cluster.start_allocator();
    let ann = cluster.laptop.shell("ann");
    let as_job = |line: &str| format!("env $(cat credential) HOME=/tmp headroom {line}");
    assert_eq!(ann.out(&as_job("run id -un")), "ann");
    ann.fails(&as_job("invite"), "operator");
    ann.fails(&as_job("run -u bob true"), "bob");
    ann.fails(&as_job("kill bob/other"), "other");
    ann.until("headroom exec second true");
    let mut session = ann.spawn(&as_job("exec second sh -c 'echo open; exec sleep 600'"));
    session.wait_for_output("open", headroom_tests::LONG);

    ann.out("headroom kill first; ! headroom wait first");
    ann.fails(&as_job("job list"), "only whom it knows");
    assert_ne!(session.done().code, 0);
}
