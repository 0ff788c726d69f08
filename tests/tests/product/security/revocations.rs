//! A revocation lasts.

use headroom_tests::ReferenceCluster;

#[test]
fn nobody_inherits_the_jobs_of_a_revoked_name_by_accident() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("cat").out("headroom run --queue --wait -n private echo 7");
    let operator = cluster.operator();
    operator.out("headroom revoke cat; headroom revoke bob");
    operator.fails("headroom invite --person cat", "--inherit");
    operator.fails("headroom token create cat", "--inherit");
    operator.fails("headroom grant cat --viewer; headroom invite --person cat", "--inherit");
    operator.out("headroom invite --person bob");
    let join = cluster.join_line("--person cat --inherit --user cat --role '*'");
    assert_eq!(cluster.laptop.shell("cat").out(&format!("{join} >&2; headroom logs private")), "7");
}

#[test]
fn a_restored_backup_undoes_no_revocation() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.operator().out(
        "headroom grant cat --operator; headroom registry save backup.jsonl
         headroom revoke bob; headroom grant cat --viewer",
    );
    cluster.kill_allocator();
    cluster.operator().out("headroom registry restore backup.jsonl state --replace");
    cluster.start_allocator();
    cluster.laptop.shell("ann").out("headroom job list");
    cluster.laptop.shell("bob").fails("headroom job list", "only whom it knows");
    cluster.laptop.shell("cat").fails("headroom members", "operator");
}
