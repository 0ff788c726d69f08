//! Jobs: the allocator starts their tasks.

use crate::support::{Agent, Server, config, hello, info, resources, task};
use headroom_allocator_service::config::Config;
use headroom_proto::v1::{self, TaskState, allocator_message::Message as Order};
use std::time::Duration;
use tonic::Code;

pub(crate) fn job_task(name: &str) -> v1::JobTask {
    let resources = Some(resources(1.0, 128.0));
    v1::JobTask {
        task: Some(task(name)),
        wanted: Some(v1::Wanted { name: name.to_owned(), resources, ..Default::default() }),
        retries: 1,
        ..Default::default()
    }
}

pub(crate) fn job(tasks: Vec<v1::JobTask>) -> v1::Job {
    v1::Job { tasks, ..Default::default() }
}

pub(crate) fn framework(job: v1::Job) -> v1::FrameworkInfo {
    v1::FrameworkInfo { job: Some(job), says_wants: true, ..info("f") }
}

/// The next launch, after the acknowledgements of what was reported before.
async fn next_launch(agent: &mut Agent) -> v1::Launch {
    loop {
        match agent.order().await.unwrap() {
            Order::Launch(launch) => return launch,
            Order::Acknowledge(_) => {}
            other => panic!("not a launch: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_task_starts_again_after_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let mut agent = server.agent(hello("n1")).await.unwrap();
    server.submit(framework(job(vec![job_task("t")]))).await.unwrap();
    for uuid in [1, 3] {
        let launch = next_launch(&mut agent).await;
        assert_eq!(launch.task_info().unwrap().task_id, "t");
        agent.status(&launch, TaskState::Running, uuid).await;
        agent.status(&launch, TaskState::Failed, uuid + 1).await;
    }
    server.until("its framework has ended", |cluster| cluster.frameworks.is_empty()).await;
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_job_waits_until_another_one_has_ended_well() {
    retry_a_dependency(false).await;
    retry_a_dependency(true).await;
}

/// The first one fails, and runs again before the second one starts.
async fn retry_a_dependency(awaits_end: bool) {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let once = |name: &str| v1::JobTask { retries: 0, ..job_task(name) };
    let queued = |earlier: Vec<v1::EarlierJob>, name: &str| v1::FrameworkInfo {
        name: name.to_owned(),
        ..framework(v1::Job { earlier, ..job(vec![once(name)]) })
    };
    let first = server.submit(queued(Vec::new(), "first")).await.unwrap();
    let earlier = v1::EarlierJob { number: first.number, ..Default::default() };
    server.submit(queued(vec![earlier], "second")).await.unwrap();
    let mut agent = server.agent(hello("n1")).await.unwrap();
    let launch = next_launch(&mut agent).await;
    assert_eq!(launch.task_info().unwrap().task_id, "first");
    agent.status(&launch, TaskState::Failed, 1).await;
    let waits = |cluster: &v1::Cluster| {
        let jobs = cluster.frameworks.iter().flat_map(|one| &one.job_tasks);
        let after = jobs.flat_map(|one| one.after.iter().map(|after| after.task_id.clone()));
        after.collect::<Vec<_>>()
    };
    server.until("the second one waits", |cluster| waits(cluster) == ["first"]).await;
    // Whether its end was noted already or not, it runs again.
    if awaits_end {
        server.until("the first one has ended", |cluster| cluster.frameworks.len() == 1).await;
    }
    let job = Some(v1::JobSelector { number: first.number, ..Default::default() });
    server.jobs().retry_job(v1::RetryJobRequest { job, ..Default::default() }).await.unwrap();
    let launch = next_launch(&mut agent).await;
    assert_eq!(launch.task_info().unwrap().task_id, "first");
    agent.status(&launch, TaskState::Finished, 2).await;
    let launch = next_launch(&mut agent).await;
    assert_eq!(launch.task_info().unwrap().task_id, "second");
    agent.status(&launch, TaskState::Finished, 3).await;
    server.until("both have ended", |cluster| cluster.frameworks.is_empty()).await;
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_new_description_replaces_only_what_it_changes() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let mut agent = server.agent(hello("n1")).await.unwrap();
    let after = vec![v1::After { task_id: "db".to_owned(), ..Default::default() }];
    let tasks = vec![job_task("db"), v1::JobTask { after, ..job_task("web") }];
    let first = v1::Job { on_one_node: true, ..job(tasks) };
    server.submit(framework(first.clone())).await.unwrap();
    let (mut uuid, mut running) = (0, Vec::new());
    for name in ["db", "web"] {
        let launch = next_launch(&mut agent).await;
        assert_eq!(launch.task_info().unwrap().task_id, name);
        uuid += 1;
        agent.status(&launch, TaskState::Running, uuid).await;
        running.push(launch);
    }

    let mut next = first;
    next.tasks[1].task.as_mut().unwrap().name = "new".to_owned();
    next.tasks.push(job_task("cache"));
    let framework_id = server.cluster().await.frameworks[0].framework_id.clone();
    server.submit(v1::FrameworkInfo { framework_id, ..framework(next) }).await.unwrap();
    let (mut launched, mut killed) = (Vec::new(), Vec::new());
    while launched.len() < 2 {
        match agent.order().await.unwrap() {
            Order::Launch(launch) => {
                launched.push(launch.task_info().unwrap().task_id);
                uuid += 1;
                agent.status(&launch, TaskState::Running, uuid).await;
            }
            Order::Kill(kill) => {
                let launch = running.iter().find(|launch| launch.handle == kill.handle).unwrap();
                killed.push(launch.task_info().unwrap().task_id);
                uuid += 1;
                agent.status(launch, TaskState::Killed, uuid).await;
            }
            _ => {}
        }
    }
    launched.sort();
    assert_eq!((launched.join(" "), killed.join(" ")), ("cache web".to_owned(), "web".to_owned()));
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_wrong_job_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let with = |change: &dyn Fn(&mut v1::JobTask)| {
        let mut task = job_task("t");
        change(&mut task);
        job(vec![task])
    };
    let wanted =
        |change: fn(&mut v1::Wanted)| with(&|task| task.wanted.iter_mut().for_each(change));
    let itself = v1::After { task_id: "t".to_owned(), ..Default::default() };
    for (named, wrong) in [
        ("job.tasks", job(Vec::new())),
        ("job.tasks", job(vec![job_task("t"), job_task("t")])),
        ("job.tasks[0].wanted.name", wanted(|wanted| wanted.name = "other".to_owned())),
        ("job.tasks[0].after", with(&|task| task.after.push(itself.clone()))),
        ("job.tasks[0].wanted.ports", wanted(|wanted| wanted.ports = u32::MAX)),
        ("resources", wanted(|wanted| wanted.resources = None)),
        (
            "job.tasks[0].wanted.resources.ports",
            wanted(|wanted| {
                let all = v1::PortRange { first: 0, last: u32::MAX };
                wanted.resources.iter_mut().for_each(|resources| resources.ports.push(all));
            }),
        ),
    ] {
        let refused = server.submit(framework(wrong)).await.expect_err(named);
        assert_eq!(refused.code(), Code::InvalidArgument, "{named}");
        assert!(refused.message().contains(named), "{named}: {}", refused.message());
    }
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_job_of_one_node_moves_as_a_whole_when_that_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let agent_timeout = Duration::from_millis(500);
    let server = Server::with(&Config { agent_timeout, ..config(dir.path()) }).await;
    let mut agents = Vec::new();
    for name in ["n1", "n2"] {
        agents.push(server.agent(hello(name)).await.unwrap());
    }
    let tasks = vec![job_task("a"), job_task("b")];
    let job = v1::Job { on_one_node: true, ..job(tasks) };
    server.submit(framework(job)).await.unwrap();
    while !agents.is_empty() {
        let nodes: Vec<_> = agents.iter().map(|agent| agent.id.clone()).collect();
        let places = |cluster: &v1::Cluster| {
            let tasks = cluster.tasks.iter().map(|task| task.agent_id.clone());
            tasks.filter(|node| nodes.contains(node)).collect::<Vec<_>>()
        };
        let cluster = server.until("both have a place", |cluster| places(cluster).len() == 2).await;
        let places = places(&cluster);
        assert_eq!(places[0], places[1]);
        let at = agents.iter().position(|agent| agent.id == places[0]).unwrap();
        let mut agent = agents.remove(at);
        for uuid in [1, 2] {
            let launch = next_launch(&mut agent).await;
            agent.status(&launch, TaskState::Running, uuid).await;
        }
    }
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_scheduler_can_neither_bring_a_job_nor_take_one_over() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let described = || framework(job(vec![job_task("t")]));
    let refused = server.framework(described()).await.err().expect("it has a job");
    assert!(refused.message().contains("Jobs.SubmitJob"), "{refused}");
    let framework_id = server.submit(described()).await.unwrap().framework_id;
    let refused = server.framework(v1::FrameworkInfo { framework_id, ..info("f") }).await.err();
    assert!(refused.expect("it is a job's").message().contains("job 1"));

    // Its name does not make a framework a job.
    let _plain =
        server.framework(v1::FrameworkInfo { says_wants: true, ..info("run-mine") }).await.unwrap();
    let listed = server.jobs().list_jobs(v1::ListJobsRequest::default()).await.unwrap();
    assert_eq!(listed.into_inner().jobs.len(), 1);
    server.running.stop().await.unwrap();
}
