//! What root on a node gets with the token of a task that runs there.

use headroom_tests::ReferenceCluster;

/// Has root on the node read the token from the process of `sleep SECONDS`.
fn steal_token(cluster: &ReferenceCluster, seconds: u32) {
    cluster.nodes[0].shell("root").until(&format!(
        "for process in /proc/[0-9]*; do
            [ \"$(tr '\\0' ' ' < $process/cmdline)\" = 'sleep {seconds} ' ] || continue
            [ $process/ns/net -ef /proc/self/ns/net ] && tr '\\0' '\\n' < $process/environ
         done 2> /dev/null | grep ^HEADROOM_JOB_ > token"
    ));
}

fn as_job(line: &str) -> String {
    format!("export $(cat token) HOME=/tmp USER=ann; {line}")
}

#[test]
fn a_token_opens_only_its_job_and_the_jobs_that_it_submits() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("bob").out("headroom run -d -c 0.1 -n of-bob sleep 600");
    cluster.laptop.shell("ann").out(
        "headroom run --queue --wait -n old -e KEY=classified -o out sh -c 'echo classified | tee out'
         headroom run -d -c 0.1 -n other -e KEY=classified sh -c 'echo classified; exec sleep 600'
         headroom run -d -c 0.1 -n stolen sleep 601",
    );
    steal_token(&cluster, 601);
    let thief = cluster.nodes[0].shell("root");
    for line in [
        "exec other env",
        "cp other:stdout copy",
        "logs other",
        "logs old",
        "processes other",
        "job fetch old -o out",
        "job delete old",
        "job retry old",
        "job pause other",
        "kill other",
        "job cancel --all",
        "run --manage-jobs true",
    ] {
        thief.fails(&as_job(&format!("headroom {line}")), "can open only itself");
    }
    thief.fails(&as_job("headroom run --input-from old cat old/out"), "no job");
    for line in ["inspect other", "inspect old", "job list --all", "ps --all", "events", "why old"]
    {
        let seen = thief.out(&as_job(&format!("headroom {line} --json")));
        assert!(!seen.contains("classified") && !seen.contains("of-bob"), "{line}: {seen}");
    }

    let start_children = "headroom run -d -c 0.1 -n child sleep 600
        headroom run --queue --wait -n done --after old -o out sh -c 'echo 7 | tee out'";
    thief.out(&as_job(start_children));
    cluster.start_allocator();
    let thief = cluster.nodes[0].shell("root");
    thief.until(&as_job("headroom exec child true"));
    let use_children = "headroom exec stolen true; headroom logs done; headroom job fetch done >&2; cat done/out
        headroom run -n next --wait --input-from done cat done/out >&2; headroom logs next; headroom kill child >&2; headroom job delete done >&2";
    assert_eq!(thief.out(&as_job(use_children)), "7\n7\n7");

    // A child does not open its parent.
    thief.out(&as_job("headroom run -d -c 0.1 -n second sleep 602"));
    steal_token(&cluster, 602);
    thief.fails(&as_job("headroom exec stolen true"), "can open only itself");

    let manager = "headroom run --manage-jobs headroom logs old";
    assert_eq!(cluster.laptop.shell("ann").out(manager), "classified");
}

#[test]
fn a_lent_job_starts_no_task_that_would_read_its_users_files() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    cluster.laptop.shell("ann").out("headroom run -d -c 0.1 -n stolen sleep 601");
    cluster.nodes[1].shell("ann").out("echo private > diary");
    cluster.join_with_guarantees(1, "");
    let read = "headroom run --constraint @hostname=node2 cat /home/ann/diary";
    assert_eq!(cluster.laptop.shell("ann").out(read), "private");

    steal_token(&cluster, 601);
    let thief = cluster.nodes[0].shell("root");
    thief.fails(&as_job(read), "/home is hidden");
    thief.fails(&as_job(&format!("HEADROOM_REVOCABLE=0 {read}")), "can submit only lent jobs");
    let by_manager = format!("headroom run --revocable --manage-jobs {read}");
    assert_eq!(cluster.laptop.shell("ann").out(&by_manager), "private");
}

#[test]
fn a_lent_slurm_job_does_not_find_its_users_key() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    let find = "srun sh -c 'ls -d xdg; find . -name member.key -path \"*$0*\"'";
    let ann = cluster.login.shell("ann");
    ann.out("cp -a .config xdg");
    assert_eq!(ann.out(&format!("XDG_CONFIG_HOME=~/xdg {find} /")), "xdg");
    ann.out("mkdir project; cd project; sbatch --wrap 'touch started; sleep 600'");
    ann.until("ls project/started");

    cluster.join(0, "share_homes = false");
    let ann = cluster.login.shell("ann");
    ann.until("headroom inspect 2 | grep 'no longer allow it'; scancel 2");
    assert_eq!(ann.out(&format!("{find} .config")), "xdg");
}
