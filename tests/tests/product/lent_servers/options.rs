//! Options of queued jobs on other kinds of job.

use headroom_tests::ReferenceCluster;

#[test]
fn a_gang_is_queued_behind_a_job_and_a_foreground_run_is_retried() {
    let Some(cluster) = ReferenceCluster::start() else { return };
    let ann = cluster.laptop.shell("ann");
    ann.out("headroom run --queue --name first -c 0.25 -- sleep 1");
    ann.out(
        "headroom gang --size 2 --name pair --queue --after first --cpus 0.25 --output result \
         -- sh -c 'echo ran > result'",
    );
    ann.out("headroom wait pair; headroom job fetch pair results");
    assert_eq!(ann.out("cat $(find results -name result)"), "ran\nran");
    let done = ann.run("headroom run -c 0.25 --retries 1 -- sh -c 'echo tried; exit 3'");
    assert_eq!((done.code, &*done.out), (3, "tried\ntried\n"), "{done:?}");
}
