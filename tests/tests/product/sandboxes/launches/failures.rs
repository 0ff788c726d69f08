//! A node names the cause of a failure that is its own.

use super::{LENDS, Launcher, of_job};
use headroom_proto::v1::{FailureCause, Reason, TaskInfo, TaskState, Uri};
use headroom_tests::{Cluster, Settings, SmallDisk, Workspace, can_run};
use std::fs;

fn with_uri(name: &str, value: String) -> TaskInfo {
    let mut task = of_job(name, "true");
    let uri = Uri { value, output_file: "input.tar".into(), ..<_>::default() };
    task.command.get_or_insert_default().uris.push(uri);
    // The files on a tmpfs count as its memory.
    task.resources.get_or_insert_default().memory_mib = 200.0;
    task
}

async fn cause_of(node: &mut Launcher, task: TaskInfo) -> FailureCause {
    let (status, container) = node.run(task).await;
    assert_eq!((status.reason(), status.exit_code), (Reason::LaunchFailed, None), "{status:?}");
    assert!(!status.message.contains("extract"), "{status:?}");
    container.cause()
}

#[tokio::test]
async fn an_unknown_user_is_named_with_a_container_and_without() {
    for settings in ["", "allow_root = false\n"] {
        let Some(mut node) = Launcher::start(settings).await else { return };
        let mut task = of_job("stranger", "true");
        task.command.get_or_insert_default().user = "no-such-user".into();
        assert_eq!(cause_of(&mut node, task).await, FailureCause::UnknownUser);
    }
}

#[tokio::test]
async fn a_lent_task_reports_its_wait_for_a_cpu_and_its_disk_limit() {
    let Some(mut node) = Launcher::start(LENDS).await else { return };
    let mut task = of_job("writer", "head -c 9M /dev/zero > file; sleep 1000");
    task.resources.get_or_insert_default().disk_mib = 1.0;
    let (status, container) = node.run(task).await;
    assert_eq!((status.state(), container.cause()), (TaskState::Failed, FailureCause::DiskLimit));
    let has_pressure =
        node.cluster.workspace.cgroups.parents().iter().any(|it| it.join("cpu.pressure").exists());
    assert_eq!(container.cpu_wait_seconds.is_some(), has_pressure);
}

#[tokio::test]
async fn files_that_do_not_fit_leave_the_disk_as_it_was_and_a_wrong_uri_has_no_cause() {
    let Some(workspace) = can_run().then(Workspace::new) else { return };
    fs::create_dir_all(workspace.state()).expect("a folder");
    let Some(_disk) = SmallDisk::mount(workspace.state().join("agent"), 80) else { return };
    let settings = Settings::quick();
    let mut cluster = Cluster::without_agent(&settings, workspace);
    let folder = cluster.workspace.path().join("folder");
    fs::create_dir(&folder).expect("a folder");
    let archive = cluster.workspace.path().join("large.tar");
    fs::File::create(folder.join("file")).and_then(|it| it.set_len(90 << 20)).expect("a file");
    let mut packed = tar::Builder::new(fs::File::create(&archive).expect("a file"));
    packed.sparse(false);
    packed.append_dir_all(".", &folder).and_then(|()| packed.finish()).expect("packed");
    // The allocator's store, as after an upload. The download stops before its checksum matters.
    let id = format!("{}-{}", "0".repeat(16), "0".repeat(64));
    let store = cluster.workspace.state().join("allocator/inputs");
    fs::create_dir_all(&store)
        .and_then(|()| fs::hard_link(&archive, store.join(&id)))
        .expect("stored");
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    cluster.start_agent(&settings, &[]);
    let mut node = Launcher::on(cluster, settings, false).await;

    for (name, value, expected) in [
        ("downloaded", format!("input:{id}"), FailureCause::NoSpace),
        ("copied", archive.display().to_string(), FailureCause::NoSpace),
        ("wrong", "/no/such/file".into(), FailureCause::Unspecified),
    ] {
        assert_eq!(cause_of(&mut node, with_uri(name, value)).await, expected, "{name}");
    }
}
