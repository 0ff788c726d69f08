//! Jobs on lent resources.

use super::{LENDS, Site};
use headroom_tests::Settings;

const LENDS_MUCH: &str = "lend_only = true\ncpus = 64.0\nreclaim = \"off\"\n";

#[test]
fn a_preempted_job_is_pending_under_its_id_or_fails_after_sigterm() {
    let Some(mut site) = Site::start(&[LENDS_MUCH]) else { return };
    let waits = "until [ -e go ]; do sleep 0.1; done";
    let again = site.out(&format!(
        "sbatch --parsable -o again --wrap 'echo start $SLURM_RESTART_COUNT; {waits}'"
    ));
    let once = site.out(&format!(
        "sbatch --parsable --no-requeue -o once --wrap 'trap \"echo term; exit 0\" TERM; echo start; {waits}'"
    ));
    site.until("grep start again && grep start once");
    site.cluster.kill_allocator();
    site.cluster.start_allocator(&Settings::quick());
    assert_eq!(site.out("squeue -h -o '%P %t'"), "lent R\nlent R");
    site.until("squeue -h -o %N | grep -c node1 | grep -x 2");
    site.cluster.expect_success(&["lending", "off"]);
    site.until_result(&again, "PENDING|0:0");
    site.until_result(&once, "FAILED|143:0");
    site.out("grep term once && touch go");
    site.cluster.expect_success(&["lending", "on"]);
    site.until_result(&again, "COMPLETED|0:0");
    assert_eq!(site.out(&format!("sacct -DXnP -o state -j {again}")), "REQUEUED\nCOMPLETED");
    assert_eq!(site.out("tail -n +2 again; grep -c start once"), "start 1\n1");
    site.out(&format!("head -1 again | grep 'job {again} starts again .* was preempted on node1'"));
}

#[test]
fn a_job_that_no_node_would_ever_lend_to_is_refused() {
    let Some(site) = Site::start(&[&format!("{LENDS}memory_mib = 1000.0\n")]) else { return };
    assert_eq!(site.out("sinfo -h -o '%P %c'"), "lent* 4");
    for (options, cause) in [
        ("--mem 950", "lends more than 900"),
        ("-p guaranteed", "has no node"),
        ("-N2", "needs 2 nodes"),
    ] {
        let done = site.run(&format!("sbatch {options} --wrap true"));
        assert!(done.code == 1 && done.err.contains(cause), "{done:?}");
    }
}
