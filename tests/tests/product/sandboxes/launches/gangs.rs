//! The hostfile and the PMI server of a gang.

use super::{LENDS, Launcher, of_job};
use headroom_proto::v1::{
    Container, DockerContainer, JobContext, PmiService, TaskInfo, TaskState, container,
};
use headroom_tests::{Cluster, Docker, IMAGE, Settings, can_run, free_port, wait_for, wait_until};
use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
};

/// As MPICH begins: it connects once, and prints the size and its rank.
const INIT: &str =
    "exec 3<> /dev/tcp/${PMI_PORT/:/\\/} || exit 9; echo cmd=initack pmiid=$PMI_ID >&3; echo sent
    head -4 <&3 | grep -e size -e rank";
const HOSTFILE: &str = "127.0.0.1 slots=2\n";

fn rank(rank: u32, port: u16, script: &str) -> TaskInfo {
    let mut task = of_job(&format!("rank-{rank}"), script);
    let variables =
        [("PMI_PORT", format!("127.0.0.1:{port}")), ("PMI_ID", (70 + rank).to_string())];
    task.command.get_or_insert_default().environment =
        variables.map(|(name, value)| (name.into(), value)).into();
    let pmi = (rank == 0).then(|| PmiService { port: port.into(), ids: vec![70, 71] });
    TaskInfo { job: Some(JobContext { hostfile: HOSTFILE.into(), pmi, ..<_>::default() }), ..task }
}

fn abort(port: u16, code: i32) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    write!(stream, "cmd=initack pmiid=71\ncmd=abort exitcode={code}\n").expect("sent");
    stream
}

#[tokio::test]
async fn an_isolated_rank_that_starts_first_finds_the_server_which_outlives_the_agent() {
    let Some(mut node) = Launcher::start(LENDS).await else { return };
    let (port, script) = (free_port(), format!("cat hostfile; {INIT}; exec sleep 1000"));
    node.launch(rank(1, port, &script)).await;
    wait_until("rank 1 has connected", || node.read("rank-1", "stdout").contains("sent"));
    node.launch(rank(0, port, &script)).await;
    for rank in [0, 1] {
        let expected = format!("{HOSTFILE}sent\ncmd=set size=2\ncmd=set rank={rank}\n");
        wait_until("it knows its rank", || {
            node.read(&format!("rank-{rank}"), "stdout") == expected
        });
    }
    let status_of = |pid| fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let all = node.cluster.workspace.cgroups.task_pids().into_iter().map(status_of);
    let helpers: Vec<_> = all.filter(|status| status.contains("headroom-pmi")).collect();
    assert!(
        helpers.len() == 2 && helpers.iter().all(|it| it.contains("Uid:\t65534")),
        "{helpers:?}"
    );

    node.cluster.kill_agent();
    let _aborted = abort(port, 261);
    node.cluster.start_agent(&node.settings, &[]);
    let (status, _) = node.exit().await;
    assert_eq!(
        (&*status.task_id, status.state(), status.exit_code),
        ("rank-0", TaskState::Failed, Some(5))
    );
    assert_eq!((&*status.message, status.signal), ("rank 1 called MPI_Abort(261)", None));
}

#[tokio::test]
async fn the_server_stays_for_a_rank_that_finalizes_after_rank_0() {
    let Some(mut node) = Launcher::start("").await else { return };
    let port = free_port();
    node.launch(rank(0, port, "echo $$; until [ -e go ]; do sleep 0.01; done")).await;
    let pid = wait_for("it runs", || node.read("rank-0", "stdout").trim().parse::<u32>().ok());
    let mut other = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let mut answers =
        BufReader::new(other.try_clone().expect("a socket")).lines().map_while(Result::ok);
    writeln!(other, "cmd=initack pmiid=71").expect("sent");
    assert_eq!(answers.by_ref().take(4).count(), 4);
    fs::write(format!("/proc/{pid}/cwd/go"), "").expect("a file");
    wait_until("it has exited", || !fs::exists(format!("/proc/{pid}")).unwrap_or(true));
    writeln!(other, "cmd=finalize").expect("sent");
    assert_eq!(answers.next().as_deref(), Some("cmd=finalize_ack"));
    drop((other, answers));
    assert_eq!(node.exit().await.0.state(), TaskState::Finished);
}

#[tokio::test]
async fn a_rank_that_is_no_mpi_program_needs_neither_the_port_nor_the_server() {
    let Some(mut node) = Launcher::start("").await else { return };
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken_port = taken.local_addr().expect("bound").port();
    for (number, port, lines) in [(0, taken_port, 1), (0, free_port(), 0), (1, free_port(), 0)] {
        let (status, _) = node.run(rank(number, port, "true")).await;
        let errors = node.read(&status.task_id, "stderr");
        assert_eq!(
            (status.state(), errors.lines().count()),
            (TaskState::Finished, lines),
            "{errors}"
        );
    }
}

#[tokio::test]
async fn rank_0_in_docker_has_the_hostfile_and_fails_after_an_abort() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let settings = docker.settings(Settings::quick());
    let mut node = Launcher::on(Cluster::start_separately(&settings), settings, false).await;
    let (port, script) = (free_port(), "cat $MESOS_SANDBOX/hostfile; exec sleep 1000");
    let mut task = rank(0, port, script);
    task.command.get_or_insert_default().argv[0] = "sh".into();
    let docker = DockerContainer { image: IMAGE.into(), ..<_>::default() };
    let container = Some(Container { kind: Some(container::Kind::Docker(docker)) });
    node.launch(TaskInfo { container, confined: false, kill_grace_ms: Some(0), ..task }).await;
    wait_until("it runs", || node.read("rank-0", "stdout") == HOSTFILE);
    let _aborted = abort(port, 0);
    let (status, _) = node.exit().await;
    assert_eq!((&*status.message, status.exit_code), ("rank 1 called MPI_Abort(0)", Some(1)));
}
