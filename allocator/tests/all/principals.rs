//! Mesos' files `credentials` and `acls`, with frameworks as Mesos' clients speak.

use crate::{
    jobs,
    support::{
        Server, config, hello,
        http::{JSON, ask, get},
        mesos::Framework,
    },
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use headroom_allocator_service::config::{Config, GrantConfig};
use headroom_proto::v1;
use serde_json::{Value, json};
use std::{fs, net::SocketAddr, path::PathBuf, time::Duration};
use tonic::{Code, Request};

const CREDENTIALS: &str = r#"{"credentials": [
    {"principal": "marathon", "secret": "wins"}, {"principal": "ops", "secret": "the-day"}]}"#;
const RULES: &str = r#"{"permissive": false,
    "register_frameworks": [{"principals": {"values": ["marathon"]}, "roles": {"values": ["web/%"]}}],
    "run_tasks": [{"principals": {"values": ["marathon"]}, "users": {"values": ["nobody"]}}],
    "update_weights": [{"principals": {"values": ["ops"]}, "roles": {"values": ["web/a"]}}],
    "view_tasks": [{"principals": {"values": ["ops"]}, "users": {"type": "ANY"}},
        {"principals": {"values": ["marathon"]}, "users": {"values": ["ann"]}}],
    "view_frameworks": [{"principals": {"values": ["ops"]}, "users": {"type": "ANY"}},
        {"principals": {"values": ["marathon"]}, "users": {"values": ["ann"]}}]}"#;

fn basic(name: &str, secret: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{name}:{secret}")))
}

fn as_marathon<T>(message: T) -> Request<T> {
    let header = basic("marathon", "wins");
    let secret = header.trim().strip_prefix("Authorization: ").unwrap();
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", secret.parse().unwrap());
    request
}

fn info(role: &str) -> Value {
    json!({ "user": "nobody", "name": "f", "role": role, "failover_timeout": 60.0 })
}

/// A server with both files.
async fn serve(dir: &tempfile::TempDir) -> (Server, PathBuf) {
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let credentials = file("credentials", CREDENTIALS);
    let acls = Some(file("acls", RULES));
    let config = Config { credentials: Some(credentials.clone()), acls, ..config(dir.path()) };
    (Server::with(&config).await, credentials)
}

/// Why a framework may not subscribe; nothing: it may.
async fn refusal(address: SocketAddr, headers: &str, info: Value) -> Option<String> {
    let (_, first) = Framework::try_with(address, headers, info).await;
    first["error"]["message"].as_str().map(str::to_owned)
}

#[tokio::test]
async fn a_principal_does_what_the_rules_allow() {
    let dir = tempfile::tempdir().unwrap();
    let (server, credentials) = serve(&dir).await;
    let (address, marathon) = (server.running.address, basic("marathon", "wins"));
    let _agent = server.agent(hello("n1")).await.unwrap();
    let (mut framework, first) = Framework::try_with(address, &marathon, info("web/a")).await;
    assert_eq!(first["type"], "SUBSCRIBED", "{first}");
    let state = get(address, "/state").await.json();
    assert_eq!(state["frameworks"][0]["principal"], "marathon");
    assert_eq!(server.cluster().await.frameworks[0].principal, "marathon");

    let offer = framework.next("OFFERS").await["offers"][0].take();
    let task = |name: &str, user: &str| {
        let scalar =
            |name, value| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
        json!({ "name": name, "task_id": { "value": name }, "agent_id": offer["agent_id"],
            "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
            "command": { "value": "true", "user": user } })
    };
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task("t", "+0")] } });
    let accept = json!({ "offer_ids": [offer["id"]], "operations": [launch] });
    let accepted = framework.call(json!({ "type": "ACCEPT", "accept": accept })).await;
    assert_eq!(accepted.status, 202, "{}", accepted.text());
    let status = framework.next("UPDATE").await["status"].take();
    assert_eq!(status["state"], "TASK_ERROR", "{status}");
    assert!(status["message"].as_str().unwrap().contains("run_tasks"), "{status}");

    let other = refusal(address, &marathon, info("db")).await.unwrap();
    assert!(other.contains("register_frameworks") && other.contains("db"), "{other}");
    let mut claimed = info("web/a");
    claimed["principal"] = json!("ops");
    assert!(refusal(address, &marathon, claimed).await.unwrap().contains("name the same"));

    let weights = |role: &str| format!(r#"[{{"role": "{role}", "weight": 2.0}}]"#);
    let headers = format!("{JSON}{}", basic("ops", "the-day"));
    let set = async |role| ask(address, "PUT /weights", &headers, weights(role).as_bytes()).await;
    assert_eq!((set("web/a").await.status, set("web/b").await.status), (200, 403));
    let record = fs::read_to_string(dir.path().join("audit.log")).unwrap_or_default();
    assert!(!record.contains("the-day"), "{record}");

    // A mistake changes nothing, and a new secret counts soon.
    fs::write(&credentials, "{").unwrap();
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert_eq!(refusal(address, &marathon, info("web/a")).await, None);
    fs::write(&credentials, CREDENTIALS.replace("wins", "loses")).unwrap();
    while refusal_status(address, &basic("marathon", "loses")).await != 200 {}
    assert_eq!(refusal_status(address, &marathon).await, 401);
    server.running.stop().await.unwrap();
}

async fn refusal_status(address: SocketAddr, headers: &str) -> u16 {
    ask(address, "GET /roles", headers, b"").await.status
}

#[tokio::test]
async fn answers_show_each_caller_what_it_may_see() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = serve(&dir).await;
    let address = server.running.address;
    let labels = json!({ "labels": [{ "key": "of", "value": "operators" }] });
    let mut theirs = info("db");
    theirs["labels"] = labels;
    theirs["name"] = json!("theirs");
    let _theirs = Framework::subscribe(address, theirs).await;
    let marathon = basic("marathon", "wins");
    let (_own, _) = Framework::try_with(address, &marathon, info("web/a")).await;
    let names = async |headers: &str| {
        let state = ask(address, "GET /state", headers, b"").await.json();
        let frameworks = state["frameworks"].as_array().unwrap().clone();
        let mut names: Vec<_> =
            frameworks.iter().map(|it| it["name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    };
    // Each asks after another one, whose answer is still there.
    for _ in 0..3 {
        assert_eq!(names("").await, ["f", "theirs"]);
        assert_eq!(names(&marathon).await, ["f"]);
        assert_eq!(names(&basic("ops", "the-day")).await, ["f", "theirs"]);
    }
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn the_limit_of_a_user_is_shown_to_who_may_see_their_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = serve(&dir).await;
    let mut limits = v1::limits_client::LimitsClient::new(server.channel.clone());
    let scope = |name: &str| {
        Some(v1::LimitScope { scope: Some(v1::limit_scope::Scope::User(name.into())) })
    };
    for name in ["ann", "bob", "marathon"] {
        let values = Some(v1::LimitValues { max_jobs: Some(3), ..Default::default() });
        limits.set_limit(v1::SetLimitRequest { scope: scope(name), values }).await.unwrap();
    }
    let listed = limits.list_limits(as_marathon(v1::ListLimitsRequest {})).await.unwrap();
    let scopes: Vec<_> = listed.into_inner().limits.into_iter().map(|it| it.scope).collect();
    assert_eq!(scopes, [scope("ann"), scope("marathon")]);
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_right_of_the_settings_counts_until_an_operator_changes_it() {
    let dir = tempfile::tempdir().unwrap();
    let grant = GrantConfig { viewer: true, ..GrantConfig::default() };
    let grants = [("grafana".to_owned(), grant)].into();
    let config = Config { grants, ..config(dir.path()) };
    let rights = async |server: &Server| {
        let mut access = v1::access_client::AccessClient::new(server.channel.clone());
        let state = access.get_access(v1::GetAccessRequest {}).await.unwrap();
        let grants = state.into_inner().grants.into_iter();
        let all: Vec<_> = grants.map(|it| (it.name, it.grant.unwrap_or_default().viewer)).collect();
        (access, all)
    };
    let server = Server::with(&config).await;
    let (mut access, all) = rights(&server).await;
    assert_eq!(all, [("grafana".to_owned(), true)]);
    let name = "grafana".to_owned();
    access.revoke(v1::RevokeRequest { name }).await.unwrap();
    server.running.stop().await.unwrap();
    let server = Server::with(&config).await;
    let (_, all) = rights(&server).await;
    assert!(all.iter().all(|(_, viewer)| !viewer), "{all:?}");
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_job_needs_the_rights_of_its_launches() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = serve(&dir).await;
    let refusal = async |user: &str| {
        let mut task = jobs::job_task("t");
        let command = task.task.as_mut().and_then(|task| task.command.as_mut()).unwrap();
        user.clone_into(&mut command.user);
        let framework = v1::FrameworkInfo {
            role: "web/a".to_owned(),
            user: "nobody".to_owned(),
            ..jobs::framework(jobs::job(vec![task]))
        };
        let request = v1::SubmitJobRequest { specification: Some(framework), ..Default::default() };
        server.jobs().submit_job(as_marathon(request)).await.err()
    };
    let root = refusal("root").await.unwrap();
    assert_eq!(root.code(), Code::PermissionDenied, "{root}");
    assert!(root.message().contains("run_tasks"), "{root}");
    assert!(refusal("nobody").await.is_none());
    server.running.stop().await.unwrap();
}
