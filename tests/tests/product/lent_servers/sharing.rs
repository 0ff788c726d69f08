//! Users get their fair shares of lent nodes, and large jobs start beside small ones.

use headroom_tests::{NodeSize, ReferenceCluster, Shell};
use std::time::Instant;

/// Together they lend a little more than 300 CPUs.
const DEPARTMENT_CPUS: [u32; 12] = [128, 40, 40, 24, 16, 16, 16, 16, 8, 8, 8, 8];
const OTHERS: [&str; 4] = ["bob", "cat", "dan", "eve"];

fn count(user: Shell<'_>, job: &str, state: &str) -> u64 {
    let job = user.run(&format!("headroom inspect {job} --json")).json();
    job["counts"][state].as_u64().unwrap_or(0)
}

fn until_running(user: Shell<'_>, job: &str, tasks: u64) {
    let is_met = headroom_tests::wait_or(|| count(user, job, "running") >= tasks);
    assert!(is_met, "{}", user.out(&format!("headroom why {job}; headroom queue")));
}

#[test]
fn a_victim_saves_its_work_for_a_user_below_their_share_and_uses_no_retry() {
    let node = NodeSize { cpus: 64, memory_gib: 64 };
    let Some(cluster) = ReferenceCluster::with_nodes(&[node], "lent_max_cpus = 2") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.laptop.shell(user));
    ann.write_file(
        "work.sh",
        "trap 'echo saved > state/work; exit 85' USR1
        [ ! -e state/work ] || exec cat state/work
        sleep 600 & echo ready; wait\n",
    );
    // A role of her own choice gives her no further share.
    for job in ["older", "newer"] {
        ann.out(&format!(
            "headroom run --queue -n {job} --role {job} -c 1 --checkpoint state --signal USR1 --upload work.sh sh work.sh"
        ));
        ann.until(&format!("headroom logs {job} | grep ready"));
    }
    assert_eq!(bob.out("headroom run -c 1 id -un"), "bob");
    assert_eq!(ann.out("headroom wait newer >&2; headroom logs newer"), "saved");
    ann.out("headroom inspect newer | grep 'fair share'");
    assert_eq!(ann.out("headroom logs --all-attempts older | grep -c ready"), "1");
}

#[test]
fn why_says_that_a_task_above_its_users_share_is_not_preempted() {
    let node = NodeSize { cpus: 64, memory_gib: 64 };
    let Some(cluster) = ReferenceCluster::with_nodes(&[node], "lent_max_cpus = 2") else { return };
    let [ann, bob] = ["ann", "bob"].map(|user| cluster.laptop.shell(user));
    ann.out("headroom run --queue -n whole -c 2 sleep 600");
    until_running(ann, "whole", 1);
    bob.out("headroom run --queue -n small -c 1 true");
    bob.until("{ headroom why small || true; } | grep 'note: nothing is preempted for it'");
}

fn department() -> Option<ReferenceCluster> {
    let sizes = DEPARTMENT_CPUS.map(|cpus| NodeSize { cpus, memory_gib: 128 });
    let cluster = ReferenceCluster::with_nodes(&sizes, "")?;
    cluster.sign_in(&["dan", "eve"]);
    Some(cluster)
}

#[test]
#[ignore = "cargo xtask test sharing"]
fn department_shares_nodes_that_one_user_has_filled() {
    let Some(cluster) = department() else { return };
    let ann = cluster.laptop.shell("ann");
    let array = "headroom run -n day --array 1-500 -c 1 -m 64MiB --checkpoint st -- sleep 1d";
    ann.out(array);
    until_running(ann, "day", 290);
    let began = Instant::now();
    let others = OTHERS.map(|user| cluster.laptop.shell(user));
    others.iter().for_each(|user| _ = user.out(array));
    // Each node loses a part of a CPU to rounding, and some more to what the others use of this machine.
    for (tasks, what) in [(1, "a first task"), (57, "their share")] {
        others.iter().for_each(|user| until_running(*user, "day", tasks));
        println!("all four have {what} after {:.0?}", began.elapsed());
    }
    println!("{}", ann.out("headroom queue"));
    assert!(count(ann, "day", "running") >= 57);
    assert_eq!(count(ann, "day", "failed"), 0);
}

#[test]
#[ignore = "cargo xtask test sharing"]
fn department_starts_large_jobs_beside_endless_small_ones() {
    for settings in ["", "[lending]\nfair_preemption = false"] {
        let Some(mut cluster) = department() else { return };
        cluster.allocator_settings = settings.to_owned();
        cluster.start_allocator();
        let ann = cluster.laptop.shell("ann");
        ann.out("headroom run -n small --array 1-100000 -c 4 -m 8GiB -- sleep 60");
        until_running(ann, "small", 52);
        let began = Instant::now();
        let jobs = [
            "headroom run -c 32 true",
            "headroom run -c 8 -m 64GiB true",
            "headroom gang --size 4 -c 8 true",
            "sbatch --wait -c 32 --wrap true",
        ];
        let waiting =
            OTHERS.into_iter().zip(jobs).map(|(user, job)| cluster.login.shell(user).spawn(job));
        for (job, started) in jobs.into_iter().zip(waiting.collect::<Vec<_>>()) {
            let done = started.done();
            assert_eq!(done.code, 0, "{job}: {}", done.err);
        }
        println!(
            "all four have finished after {:.0?}, with the settings {settings:?}",
            began.elapsed()
        );
    }
}
