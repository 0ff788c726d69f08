//! The executors' API over real sockets: who may call, and what updates may hold.

use crate::http;

use crate::support::{
    Bench,
    agent::{Agent, launch},
    can_run, wait,
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_agent::{
    config::Config,
    http::{self as web, About, Sources, WebListener},
    link::membership::Closed,
    tasks::{
        Message,
        executors::{self, TOKEN_VARIABLE},
    },
};
use headroom_agent_runtime::containers::state_files::STARTING_FILE;
use headroom_client::discovery::Allocators;
use headroom_proto::{
    mesos::v1 as mesos,
    v1::{Hello, Launch, Mesos, TaskInfo, TaskState, launch::Kind},
};
use prost::Message as _;
use serde_json::json;
use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::Path,
};

const EXECUTOR: u64 = 1;

/// Adds what Mesos' API says to a launch.
fn with(launch: Launch, mesos: Mesos) -> Launch {
    let info = TaskInfo { mesos: Some(mesos), ..launch.task_info().expect("a task") };
    Launch { task: info.encode_to_vec(), ..launch }
}

fn executor() -> Launch {
    let launch = launch(EXECUTOR, "e1", "exec sleep 1000");
    let infos = Mesos {
        executor_info: mesos::ExecutorInfo::default().encode_to_vec(),
        framework_info: mesos::FrameworkInfo::default().encode_to_vec(),
        ..Mesos::default()
    };
    Launch { kind: Some(Kind::IsExecutor(true)), ..with(launch, infos) }
}

fn inside(handle: u64, data: Vec<u8>) -> Launch {
    let name = format!("t{handle}");
    let launch = launch(handle, &name, "");
    let info = mesos::TaskInfo { name, data: Some(data.into()), ..mesos::TaskInfo::default() };
    let infos = Mesos { task_info: info.encode_to_vec(), ..Mesos::default() };
    Launch { kind: Some(Kind::ExecutorHandle(EXECUTOR)), ..with(launch, infos) }
}

fn call(kind: &str, more: serde_json::Value) -> String {
    let mut call = json!({
        "type": kind, "framework_id": {"value": "F1"}, "executor_id": {"value": "e1"},
    });
    call[kind.to_lowercase()] = more;
    call.to_string()
}

fn finished(data: &[u8]) -> String {
    let status = json!({
        "task_id": {"value": "t2"}, "state": "TASK_FINISHED", "source": "SOURCE_EXECUTOR",
        "uuid": BASE64.encode([7; 16]), "data": BASE64.encode(data),
    });
    call("UPDATE", json!({ "status": status }))
}

/// Opens a call's answer, which may never end; its status code.
fn post(address: SocketAddr, token: Option<&str>, body: &str) -> (u16, TcpStream) {
    let token = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
    let head = format!(
        "POST /api/v1/executor HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Accept: application/json\r\n{token}Content-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(http::TIMEOUT)).expect("a timeout");
    stream.write_all(head.as_bytes()).expect("sent");
    stream.write_all(body.as_bytes()).expect("sent");
    let mut first = [0; 12];
    stream.read_exact(&mut first).expect("an answer");
    let code = String::from_utf8_lossy(&first[9..]).parse().expect("a code");
    (code, stream)
}

fn token_of(bench: &Bench) -> String {
    let containers = bench.containers.layout().containers();
    let dir = fs::read_dir(containers).expect("documents").flatten().next().expect("one");
    let spec = fs::read(dir.path().join("spec.json")).expect("a description");
    let spec: serde_json::Value = serde_json::from_slice(&spec).expect("JSON");
    spec["spec"]["env"][TOKEN_VARIABLE].as_str().expect("a token").to_owned()
}

/// C1: any process of the node could speak for an executor. A1, A8: some MB of data ended the link, again and again.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_executor_speaks_for_itself_and_its_results_arrive_whole() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let listener = WebListener::open(Some("127.0.0.1:0"), "", Path::new(""))
        .expect("a port")
        .expect("a listener");
    let address = listener.address();
    let mut agent = Agent::at(&bench, Some(address));
    let router = executors::router(agent.inbox());
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(web::run(listener, router, Closed::default()));
    });
    agent.order(Message::Linked("A1".into())).await;
    agent.order(Message::Launch(Box::new(executor()))).await;
    agent.order(Message::Launch(Box::new(inside(2, Vec::new())))).await;
    assert_eq!(agent.inventory().await.len(), 2);
    agent.order(Message::Linked("A1".into())).await;

    let token = token_of(&bench);
    let subscribe = call("SUBSCRIBE", json!({}));
    for wrong in [None, Some("guessed")] {
        assert_eq!(post(address, wrong, &subscribe).0, 401);
        assert_eq!(post(address, wrong, &finished(b"")).0, 401);
    }
    let (code, mut events) = post(address, Some(&token), &subscribe);
    assert_eq!(code, 200);
    // A8: frameworks send programs with their tasks. The event has them in base64.
    let program = vec![7; 20 << 20];
    let mut event = vec![0; program.len() / 3 * 4];
    agent.order(Message::Launch(Box::new(inside(3, program)))).await;
    events.read_exact(&mut event).expect("all of the program");
    assert_eq!(post(address, Some(&token), &finished(&vec![0; 9 << 20])).0, 413);
    let data = vec![7; 4_500_000];
    assert_eq!(post(address, Some(&token), &finished(&data)).0, 202);

    let result = async |agent: &mut Agent| loop {
        let (handle, status) = agent.status().await;
        if handle == 2 {
            assert_eq!(status.state(), TaskState::Finished);
            break mesos::TaskStatus::decode(&status.mesos[..]).expect("a status").data;
        }
    };
    assert_eq!(result(&mut agent).await.as_deref(), Some(&data[..]));
    drop(agent);
    let mut agent = Agent::start(&bench).await;
    assert_eq!(result(&mut agent).await.as_deref(), Some(&data[..]), "after a restart");
}

/// Monitoring tools read there what runs on a node.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_an_executor_are_shown_with_it() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let listener = WebListener::open(Some("127.0.0.1:0"), "", Path::new(""));
    let listener = listener.expect("a port").expect("a listener");
    let address = listener.address();
    let agent = Agent::at(&bench, Some(address));
    let config = Config { state_dir: bench.state.path().to_owned(), ..Config::default() };
    let about = About::new(&config, &Allocators::default(), &Hello::default(), address);
    let (_, report) = tokio::sync::watch::channel(None);
    let (_, registered) = tokio::sync::watch::channel(Default::default());
    let router = web::router(&Sources::new(about, agent.inbox(), report, registered));
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(web::run(listener, router, Closed::default()));
    });
    agent.order(Message::NodeIp([192, 0, 2, 7].into())).await;
    agent.order(Message::Linked("A1".into())).await;
    agent.order(Message::Launch(Box::new(executor()))).await;
    let label = mesos::Label { key: "tier".into(), value: Some("web".into()) };
    let labels = Some(mesos::Labels { labels: vec![label] });
    let about = mesos::Task { name: "shop".into(), labels, ..mesos::Task::default() };
    let task = inside(2, Vec::new());
    let info = TaskInfo { about: about.encode_to_vec(), ..task.task_info().expect("a task") };
    let task = Launch { task: info.encode_to_vec(), ..task };
    agent.order(Message::Launch(Box::new(task))).await;
    assert_eq!(agent.inventory().await.len(), 2);
    // An executor that starts after the end of the test would stay.
    let containers = fs::read_dir(bench.containers.layout().containers()).expect("documents");
    let starting = containers.flatten().map(|dir| dir.path().join(STARTING_FILE));
    assert!(starting.into_iter().all(|file| wait(|| !file.exists())));
    let state = tokio::task::spawn_blocking(move || http::get(address, "/state").json());
    let state = state.await.expect("an answer");
    assert_eq!(state["pid"], format!("slave(1)@192.0.2.7:{}", address.port()));
    assert_eq!(state["master_hostname"], "127.0.0.1");
    let executors = &state["frameworks"][0]["executors"];
    assert_eq!((&executors[0]["id"], &executors[1]), (&json!("e1"), &json!(null)));
    let task = &executors[0]["tasks"][0];
    assert_eq!(
        (&task["id"], &task["name"], &task["executor_id"], &task["labels"][0]["value"]),
        (&json!("t2"), &json!("shop"), &json!("e1"), &json!("web"))
    );
}
