//! Every call of every API asks what its caller may do: here comes one who may do nothing. The lists are
//! the API's own, so a new call is in them.

use crate::jobs;
use crate::support::{
    Agent, Framework, LONG, Server, config, hello,
    http::{JSON, ask},
    info, mesos, task,
};
use headroom_allocator_service::config::Config;
use headroom_proto::{
    mesos::v1::{master, scheduler},
    v1,
};
use prost::{
    Message,
    bytes::{Buf as _, BufMut as _},
};
use serde_json::json;
use std::{fs, net::SocketAddr, path::Path};
use tokio::time::timeout;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

/// "guest:weak"
const GUEST: &str = "Basic Z3Vlc3Q6d2Vhaw==";
/// In the names of what the caller may not see.
const HIDDEN: &str = "hidden";
/// Calls that answer everybody. They leave out what the caller may not see.
const OPEN: [&str; 13] = [
    "Events/ListEvents",
    "Jobs/ListJobNodes",
    "Jobs/ListJobs",
    "Jobs/ListNodeResults",
    "Limits/ListLimits",
    "Operator/GetCluster",
    "Operator/GetDefaultUser",
    "Operator/GetEnded",
    "Operator/GetLendingReport",
    "Operator/GetQueue",
    "Operator/GetUsageReport",
    "Operator/ReadLogs",
    "Access/GetAuthority",
];

struct Apis {
    server: Server,
    agent: Agent,
    framework: Framework,
    _dir: tempfile::TempDir,
}

fn hidden_job() -> v1::FrameworkInfo {
    let job = jobs::job(vec![jobs::job_task("hidden-job")]);
    v1::FrameworkInfo { name: "run-hidden-job".into(), ..jobs::framework(job) }
}

impl Apis {
    /// An operator's framework has a task. Mesos' rules allow nothing to anybody else.
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            Some(path)
        };
        let credentials = file("credentials", r#"{"principal": "guest", "secret": "weak"}"#);
        let acls = file("acls", r#"{"permissive": false}"#);
        let server = Server::with(&Config { credentials, acls, ..config(dir.path()) }).await;
        let mut agent = server.agent(hello("n1")).await.unwrap();
        let mut framework = server.framework(info("hidden-framework")).await.unwrap();
        let offer = framework.offer().await;
        framework.accept(&offer, vec![task("hidden-task")]).await.unwrap();
        let launch = agent.launch().await;
        agent.status(&launch, v1::TaskState::Running, 1).await;
        framework.update().await;
        server.submit(hidden_job()).await.unwrap();
        Self { server, agent, framework, _dir: dir }
    }

    fn address(&self) -> SocketAddr {
        self.server.running.address
    }

    /// A request that would change or show something, if the caller might.
    fn message(&self, method: &str) -> Vec<u8> {
        let (task_id, caller) = ("hidden-task".to_owned(), self.framework.caller());
        let framework_id = self.framework.caller.framework_id.clone();
        match method {
            "Operator/KillTask" => {
                v1::OperatorKillRequest { task_id, ..Default::default() }.encode_to_vec()
            }
            "Operator/SignalTask" => {
                v1::SignalTaskRequest { task_id, signal: 10, ..Default::default() }.encode_to_vec()
            }
            "Operator/ReadLog" => {
                v1::ReadLogRequest { task_id, ..Default::default() }.encode_to_vec()
            }
            "Operator/Exec" => {
                let action = Some(v1::exec_start::Action::Pack(Default::default()));
                let start = v1::ExecStart { task_id, action, ..Default::default() };
                v1::ExecInput { input: Some(v1::exec_input::Input::Start(start)) }.encode_to_vec()
            }
            "Operator/ListTaskStarts" => v1::ListTaskStartsRequest { framework_id }.encode_to_vec(),
            "Operator/Why" => v1::WhyRequest { subject: task_id }.encode_to_vec(),
            "Operator/CompareJob" => {
                v1::CompareJobRequest { framework_id, job: None }.encode_to_vec()
            }
            "Operator/FindTask" => {
                v1::FindTaskRequest { task_id, ..Default::default() }.encode_to_vec()
            }
            "Operator/TeardownFramework" => {
                v1::TeardownFrameworkRequest { framework_id }.encode_to_vec()
            }
            "Operator/Reserve" => {
                let parts = v1::Parts::default();
                let operation = Some(v1::operation::Operation::Reserve(parts));
                let operation = Some(v1::Operation { operation });
                let agent_id = self.agent.id.clone();
                v1::ReserveRequest { agent_id, operation }.encode_to_vec()
            }
            "Scheduler/Subscribe" => {
                let framework = Some(info("guest"));
                v1::SubscribeRequest { framework, ..Default::default() }.encode_to_vec()
            }
            "Jobs/ListNodeResults" => {
                v1::ListNodeResultsRequest { agent_id: self.agent.id.clone() }.encode_to_vec()
            }
            "Jobs/SubmitJob" => {
                v1::SubmitJobRequest { specification: Some(hidden_job()), ..Default::default() }
                    .encode_to_vec()
            }
            _ if method.starts_with("Jobs/") && method != "Jobs/ListJobs" => {
                let job = Some(v1::JobSelector { number: 1, ..Default::default() });
                v1::GetJobRequest { job, ..Default::default() }.encode_to_vec()
            }
            // All calls of frameworks begin with the caller.
            _ if method.starts_with("Scheduler/") => v1::TeardownRequest { caller }.encode_to_vec(),
            _ => Vec::new(),
        }
    }

    async fn call(&self, method: &str) -> Result<Vec<u8>, Status> {
        let mut client = Grpc::new(self.server.channel.clone());
        client.ready().await.unwrap();
        let mut request = Request::new(self.message(method));
        request.metadata_mut().insert("authorization", GUEST.parse().unwrap());
        let path = format!("/headroom.v1.{method}").parse().unwrap();
        let answer = timeout(LONG, Grpc::<Channel>::unary(&mut client, request, path, Bytes)).await;
        answer.expect("an answer").map(tonic::Response::into_inner)
    }

    /// The status and the text of an answer.
    async fn ask(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let headers = format!("Authorization: {GUEST}\r\n{headers}");
        let answer = ask(self.address(), line, &headers, body.as_bytes()).await;
        (answer.status, String::from_utf8_lossy(&answer.body).into_owned())
    }
}

/// Messages as they are on the wire.
#[derive(Clone, Copy, Debug)]
struct Bytes;

impl Codec for Bytes {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Bytes {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Bytes {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).to_vec()))
    }
}

/// `SERVICE/METHOD` for each call in the files of the gRPC API.
fn methods() -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/headroom/v1");
    let mut methods = Vec::new();
    for file in fs::read_dir(folder).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        let mut service = "";
        for line in text.lines() {
            let mut words = line.split([' ', '(']).filter(|word| !word.is_empty());
            match (words.next(), words.next()) {
                (Some("service"), Some(name)) => service = name,
                (Some("rpc"), Some(name)) => methods.push(format!("{service}/{name}")),
                _ => {}
            }
        }
    }
    assert!(methods.len() > 40, "{methods:?}");
    methods
}

#[tokio::test]
async fn no_grpc_call_serves_who_has_no_right() {
    let apis = Apis::start().await;
    let mut faults = Vec::new();
    for method in methods() {
        let is_right = match apis.call(&method).await {
            Ok(answer) => {
                let is_hidden = !String::from_utf8_lossy(&answer).contains(HIDDEN);
                OPEN.contains(&method.as_str()) && is_hidden
            }
            Err(status) if ["Operator/FindTask", "Operator/Why"].contains(&method.as_str()) => {
                status.code() == Code::NotFound
            }
            Err(status)
                if method.starts_with("Jobs/")
                    && !["Jobs/SubmitJob", "Jobs/CancelJobs"].contains(&method.as_str()) =>
            {
                status.code() == Code::NotFound
            }
            Err(status) => status.code() == Code::PermissionDenied,
        };
        if !is_right {
            faults.push(method);
        }
    }
    assert!(faults.is_empty(), "these calls don't ask what their caller may do: {faults:?}");
    apis.server.running.stop().await.unwrap();
}

#[tokio::test]
async fn no_call_of_mesos_operator_api_serves_who_has_no_right() {
    let apis = Apis::start().await;
    let framework = &apis.framework.caller.framework_id;
    let calls = (1..100).filter_map(|number| master::call::Type::try_from(number).ok());
    let mut faults = Vec::new();
    for call in calls.map(|call| call.as_str_name()) {
        let teardown = format!(r#""teardown": {{"framework_id": {{"value": "{framework}"}}}}"#);
        let body = format!(r#"{{"type": "{call}", {teardown}}}"#);
        let (status, text) = apis.ask("POST /api/v1", JSON, &body).await;
        // 501: nobody is served.
        let is_refused = [403, 501].contains(&status);
        let is_read = call.starts_with("GET_") && status == 200 && !text.contains(HIDDEN);
        if !is_refused && !is_read {
            faults.push(format!("{call}: {status} {text}"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    apis.server.running.stop().await.unwrap();
}

/// What the endpoints that change something get.
fn change(path: &str, agent: &str, framework: &str) -> Option<(&'static str, String)> {
    Some(match path {
        "/teardown" => ("POST", format!("frameworkId={framework}")),
        "/reserve" | "/unreserve" => ("POST", format!("slaveId={agent}&resources=[]")),
        "/create-volumes" | "/destroy-volumes" => ("POST", format!("slaveId={agent}&volumes=[]")),
        "/weights" => ("PUT", "[]".to_owned()),
        "/quota" => ("POST", r#"{"role": "x", "guarantee": []}"#.to_owned()),
        "/maintenance/schedule" => ("POST", r#"{"windows": []}"#.to_owned()),
        "/machine/down" | "/machine/up" => ("POST", "[]".to_owned()),
        "/logging/toggle?level=1&duration=1secs" => ("POST", String::new()),
        _ => return None,
    })
}

#[tokio::test]
async fn no_path_serves_who_has_no_right() {
    let apis = Apis::start().await;
    let page = include_str!("../../../docs/reference/mesos-api.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `/")?.split_once('`'));
    let paths = rows.map(|(path, _)| format!("/{path}"));
    let ours = ["/", "/metrics", "/page/cluster", "/page/tasks", "/page/nodes"].map(str::to_owned);
    let more =
        ["/logging/toggle?level=1&duration=1secs", "/v1/jobs", "/v1/jobs/1", "/v1/jobs/1/tasks"]
            .map(str::to_owned);
    let (agent, framework) = (&apis.agent.id, &apis.framework.caller.framework_id);
    let (mut faults, mut count) = (Vec::new(), 0);
    for path in paths.chain(ours).chain(more) {
        count += 1;
        let (status, text) = apis.ask(&format!("GET {path}"), "", "").await;
        if status != 403 && text.contains(HIDDEN) {
            faults.push(format!("GET {path}: {text}"));
        }
        if let Some((method, body)) = change(&path, agent, framework) {
            let (status, text) = apis.ask(&format!("{method} {path}"), "", &body).await;
            if status != 403 {
                faults.push(format!("{method} {path}: {status} {text}"));
            }
        }
    }
    assert!(faults.is_empty() && count > 30, "{count}: {faults:#?}");
    apis.server.running.stop().await.unwrap();
}

#[tokio::test]
async fn nobody_speaks_for_anothers_framework_of_mesos() {
    let apis = Apis::start().await;
    let info = json!({ "user": "root", "name": "hidden-mesos" });
    let known = mesos::Framework::subscribe(apis.address(), info.clone()).await;
    let calls = (1..100).filter_map(|number| scheduler::call::Type::try_from(number).ok());
    for call in calls.filter(|call| *call != scheduler::call::Type::Subscribe) {
        let call = call.as_str_name();
        let body = json!({ "type": call, "framework_id": { "value": known.id } }).to_string();
        let headers = format!("{JSON}Mesos-Stream-Id: {}\r\n", known.stream_id);
        let (status, text) = apis.ask("POST /api/v1/scheduler", &headers, &body).await;
        assert_eq!(status, 403, "{call}: {text}");
    }
    let guest = format!("Authorization: {GUEST}\r\n");
    let (_, first) = mesos::Framework::try_with(apis.address(), &guest, info).await;
    let why = first["error"]["message"].as_str().unwrap_or_default();
    assert!(why.contains("register_frameworks"), "{first}");
    apis.server.running.stop().await.unwrap();
}
