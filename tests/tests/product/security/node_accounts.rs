//! The accounts under which a lent server runs tasks.

use headroom_tests::ReferenceCluster;

/// Signs `dan` of the laptop in as a person of another name.
fn sign_in_as(cluster: &ReferenceCluster, flags: &str) {
    let join = cluster.join_line(&format!("--person {flags}"));
    cluster.laptop.shell("dan").out(&format!("rm -rf .config; {join}"));
}

/// Adds a line to the `/etc/passwd` of the first node alone.
fn add_account(cluster: &ReferenceCluster, name: &str, uid: &str) {
    cluster.nodes[0].shell("root").out(&format!(
        "cp /etc/passwd /srv/passwd; echo {name}:x:{uid}:{uid}::/:/bin/sh >> /srv/passwd; mount --bind /srv/passwd /etc/passwd"
    ));
}

#[test]
fn root_system_accounts_and_docker_need_the_owners_setting() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    let operator = cluster.operator();
    operator.fails("headroom run --timeout 5s id", "`allow_root = true`");
    operator.fails("headroom run --user daemon id", "`allowed_users = [\"*\", \"daemon\"]`");
    operator.fails("headroom run --timeout 5s --user bob --docker any id", "allow_docker");
    operator.out("headroom run -d -n shell --user bob sleep 600");
    operator.fails("headroom exec --user root shell id", "`allow_root = true`");

    cluster.join(0, "allowed_users = ['*', 'daemon']");
    assert_eq!(cluster.operator().out("headroom run --user daemon id -un"), "daemon");
    cluster.join(0, "allow_root = true");
    assert_eq!(cluster.operator().out("headroom run id -un"), "root");
}

#[test]
fn a_person_without_an_account_runs_a_first_job_with_results() {
    let Some(mut cluster) = ReferenceCluster::start() else { return };
    sign_in_as(&cluster, "zoe");
    let zoe = cluster.laptop.shell("dan");
    let run = "echo 20 > in; headroom run --upload in -o out sh -c 'echo $(id -un) $(id -gn) $(id -u) $(cat in) > out'; cat out";
    let first = zoe.out(run);
    assert!(first.starts_with("zoe zoe 21") && first.ends_with(" 20"), "{first}");
    zoe.out("headroom run --array 1-20 --wait -n many -o out sh -c 'id -un > out'; headroom job fetch many");
    assert_eq!(zoe.out("cat many/*/out | uniq -c | xargs"), "20 zoe");
    assert_eq!(
        zoe.out("headroom run -d -n shell sleep 600 >&2; headroom exec shell id -un"),
        "zoe"
    );
    assert_eq!(zoe.out("headroom run headroom run id -un"), "zoe");
    assert_eq!(cluster.laptop.shell("ann").out("headroom run id -u"), "41001");
    for shell in [zoe, cluster.laptop.shell("ann")] {
        shell.out("headroom run sh -c 'touch $(getent passwd $(id -u) | cut -d : -f 6)/new ~/own; cd; ls new'");
    }
    cluster.start_allocator();
    assert_eq!(cluster.laptop.shell("dan").out(run), first);

    sign_in_as(&cluster, "carl --user 7001");
    assert_eq!(cluster.laptop.shell("dan").out("headroom run id -u"), "7001");
}

#[test]
fn a_person_never_gets_an_account_of_the_node_by_name_or_number() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    add_account(&cluster, "jenkins", "961");
    cluster.join(0, "");
    sign_in_as(&cluster, "jenkins");
    let person = cluster.laptop.shell("dan");
    let uid = person.out("headroom run id -u");
    assert_ne!(uid, "961");

    cluster.nodes[0].shell("root").out("umount /etc/passwd");
    add_account(&cluster, "later", &uid);
    person.fails("headroom run id", &format!("account later has the number {uid}"));
}
