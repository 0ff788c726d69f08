//! Batches of lent, isolated tasks.

use super::{LENDS, Launcher, of_job};
use headroom_proto::v1::{BatchTask, Reason, TaskInfo, TaskState};
use headroom_tests::{Cluster, Settings, SmallDisk, Workspace, can_run, wait_until};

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
async fn a_task_gets_the_namespaces_of_the_one_before_only_if_that_has_left_nothing() {
    let Some(mut node) = Launcher::start(LENDS).await else { return };
    let leftovers = [
        "true",
        ": > /tmp/left",
        ": > /var/tmp/left",
        ": > /dev/shm/left",
        "ipcmk -M 1",
        "ipcmk -S 1",
        "ipcmk -Q",
        // mq_open(2), with O_CREAT.
        r#"perl -e 'my $name = "left"; syscall($ARGV[0], $name, 64, 0600, 0) >= 0 or die' MQ_OPEN"#,
        "(sleep 1000 &)",
    ];
    for leave in leftovers.map(|it| it.replace("MQ_OPEN", &nix::libc::SYS_mq_open.to_string())) {
        let script = format!(
            "set -e; grep -q 'CapBnd:.0*$' /proc/self/status; echo $$ ../../../*; echo own > $HOME/file; cat file; ! cat ../../../.*/*/runs/*/file; {leave} >&2"
        );
        // On a busy machine, a task may be too slow for the batch to go on.
        let mut started = 0;
        while started < 3 {
            let (status, container) = node.run(batch(3, &script)).await;
            assert_eq!(status.state(), TaskState::Finished, "{leave}: {status:?}");
            started = container.batch.len();
        }
        let output = node.read("t-2", "stdout");
        let (pid, rest) = output.split_once(' ').expect("an output");
        assert_eq!((pid == "2", rest), (leave != "true", "../../../t-2\nown\n"), "{leave}");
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
    let Some(workspace) = can_run().then(Workspace::new) else { return };
    std::fs::create_dir_all(workspace.state()).expect("a folder");
    let Some(_disk) = SmallDisk::mount(workspace.state().join("agent"), 200) else { return };
    let settings = Settings::quick().agent(LENDS).agent("lent_disk_floor_mib = 100\n");
    let cluster = Cluster::start_separately_in(&settings, workspace);
    let mut node = Launcher::on(cluster, settings, true).await;
    let mut tasks = batch(2, "echo ready; head -c 110M /dev/zero > file; sleep 1000");
    // The files on a tmpfs count as its memory.
    tasks.resources.get_or_insert_default().memory_mib = 200.0;
    let (status, _) = node.run(tasks).await;
    assert_eq!(status.reason(), Reason::Preempted, "{status:?}");
    wait_until("its files are deleted", || node.cluster.sandbox_file("file").is_none());
}
