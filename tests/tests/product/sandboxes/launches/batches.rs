//! Batches of lent, isolated tasks.

use super::{LENDS, Launcher, of_job};
use headroom_proto::v1::{BatchTask, Reason, TaskInfo, TaskState};
use headroom_tests::wait_until;

fn batch(tasks: usize, script: &str) -> TaskInfo {
    let one = |index| BatchTask { task_id: format!("t-{index}"), ..<_>::default() };
    TaskInfo { batch: (0..tasks).map(one).collect(), ..of_job("batch", script) }
}

#[tokio::test]
async fn no_task_finds_what_the_one_before_has_left() {
    let Some(mut node) = Launcher::start(LENDS).await else { return };
    assert!(node.run(of_job("alone", "true")).await.1.run_ms.is_some());
    let script = "echo $$ /tmp/left* /var/tmp/left* /dev/shm/left* ../../../* $(tail -n +2 /proc/sysvipc/shm)
        for dir in /tmp /var/tmp /dev/shm; do : > $dir/left; done; ipcmk -M 1 >&2; sleep 1000 &";
    // On a busy machine, the first task may take all of a batch's time.
    let mut started = Vec::new();
    while started.len() < 2 {
        let (status, container) = node.run(batch(3, script)).await;
        assert_eq!(status.state(), TaskState::Finished, "{status:?}");
        started = container.batch;
    }
    for name in started.into_iter().map(|one| one.task_id) {
        let expected = format!("2 /tmp/left* /var/tmp/left* /dev/shm/left* ../../../{name}\n");
        assert_eq!(node.read(&name, "stdout"), expected);
    }
    assert!(node.cluster.workspace.cgroups.task_pids().is_empty());
}

#[tokio::test]
async fn a_preemption_kills_the_current_task_and_no_further_one_starts() {
    let Some(mut node) = Launcher::start(LENDS).await else { return };
    node.launch(batch(3, "echo ready; exec sleep 1000")).await;
    wait_until("it runs", || node.read("t-0", "stdout") == "ready\n");
    node.cluster.expect_success(&["lending", "off"]);
    let (status, container) = node.exit().await;
    assert_eq!((status.reason(), container.batch.len()), (Reason::Preempted, 1), "{status:?}");
}

#[tokio::test]
async fn the_floor_of_free_space_preempts_the_task_that_writes() {
    let Some(mut node) =
        Launcher::start(&format!("{LENDS}lent_disk_floor_mib = 1000000000\n")).await
    else {
        return;
    };
    let (status, _) =
        node.run(batch(2, "echo ready; head -c 9M /dev/zero > file; sleep 1000")).await;
    assert_eq!(status.reason(), Reason::Preempted, "{status:?}");
    wait_until("its files are deleted", || node.cluster.sandbox_file("file").is_none());
}
