//! A revocation lasts.

use headroom_test_support::needs;
use headroom_tests::ReferenceCluster;

#[test]
fn nobody_inherits_the_jobs_of_a_revoked_name_by_accident() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("cat").out("headroom run --queue --wait -n private echo 7");
    let operator = cluster.operator();
    operator.out("headroom revoke cat; headroom revoke bob");
    operator.out("headroom token create ci; headroom revoke ci | grep 'invalid: 1$'");
    operator.fails("headroom invite --person cat", "--inherit");
    operator.fails("headroom token create cat", "--inherit");
    operator.fails("headroom grant cat --viewer; headroom invite --person cat", "--inherit");
    operator.out("headroom invite --person bob");
    let join = cluster.join_line("--person cat --inherit --user cat --role '*'");
    assert_eq!(cluster.laptop.shell("cat").out(&format!("{join} >&2; headroom logs private")), "7");
}

#[test]
fn a_revoked_node_tells_its_owner() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.operator().out("headroom revoke node1");
    cluster.nodes[0].shell("root").until("headroom status --local=/srv/state | grep 'refused by'");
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

#[test]
fn slurms_commands_control_the_jobs_that_a_restored_backup_lacks() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    cluster.operator().out("headroom registry save backup.jsonl");
    let ann = cluster.login.shell("ann");
    let submit =
        |flags: &str| ann.out(&format!("sbatch --parsable --mem 50 {flags} --wrap 'sleep 600'"));
    let (single, array) = (submit("-J single"), submit("-J array --array 3-4"));
    let lists = |ids: &str| format!("[ \"$(squeue -h -t R -o %i | sort | xargs)\" = '{ids}' ]");
    let all = format!("{single} {array}_3 {array}_4");
    ann.until(&lists(&all));
    cluster.kill_allocator();
    cluster.operator().out("headroom registry restore backup.jsonl state --replace");
    cluster.start_allocator();
    let ann = cluster.login.shell("ann");
    ann.until(&lists(&all));
    ann.out(&format!("scancel -n single; scancel {array}_3"));
    ann.until(&lists(&format!("{array}_4")));
    ann.until(&format!("sacct -n -X -j {single} -o state | grep CANCELLED"));
}

#[test]
fn no_copy_of_a_cookie_works_after_signing_out() {
    needs!(Curl);
    let Some(cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    let invite = "headroom invite --person dora 2>&1 | grep -o 'https://[^ ]*/sign-in/[^ ]*'";
    let link = cluster.operator().out(invite);
    let site = format!("https://{}", cluster.address());
    let post = format!("curl -skf -X POST -H 'Origin: {site}'");
    let status = |url: &str| {
        let line = format!("curl -sk -b cookies -o /dev/null -w '%{{http_code}}' {url}");
        cluster.laptop.shell("dan").out(&line)
    };
    cluster.laptop.shell("dan").out(&format!("{post} -c cookies {link}"));
    assert_eq!([status(&format!("{site}/v1/jobs")), status(&link)], ["200", "303"]);
    let dan = cluster.laptop.shell("dan");
    dan.out(&format!("curl -sk -b cookies {site}/sign-out | grep 'still signed in'"));
    // The connection closes with the session.
    let _ = dan.run(&format!("{post} -b cookies {site}/sign-out"));
    dan.out(&format!("curl -sk -b cookies {site}/sign-out | grep 'is signed out'"));
    assert_eq!(status(&format!("{site}/v1/jobs")), "401");
}
