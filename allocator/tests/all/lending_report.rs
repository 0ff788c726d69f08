//! The lending report counts the guard's actions once, and shows each caller only what they may see.

use crate::support::{Agent, Server, config, hello, info, task};
use headroom_allocator_service::config::Config;
use headroom_proto::v1::{self, agent_message::Message as FromAgent};
use std::fs;
use tonic::{Code, Request};

/// "guest:weak"
const GUEST: &str = "Basic Z3Vlc3Q6d2Vhaw==";

/// The agent reports so many actions of its guard since a time, and ten CPU-seconds of a lent task.
async fn report(server: &Server, agent: &Agent, (since_ms, count): (u64, u64), handle: u64) {
    let resource = v1::GuardResource::Disk.into();
    let counts = vec![v1::GuardCount { resource, owner: "db".into(), count }];
    let node = v1::NodeReport {
        usage: Some(v1::Usage { cpus: Some(0.0), memory_mib: Some(0.0) }),
        owners_cpus_now: Some(0.0),
        lending: true,
        reclaims: since_ms + count,
        guard: Some(v1::Guard { counts, counts_since_ms: since_ms, ..Default::default() }),
        ..Default::default()
    };
    let tasks = vec![v1::TaskReport { handle, cpu_seconds: Some(10.0), ..Default::default() }];
    agent.say(FromAgent::Report(v1::Report { node: Some(node), tasks, sequence: 1 })).await;
    server.until("the report", |cluster| cluster.agents[0].reclaims == since_ms + count).await;
}

async fn ask(server: &Server, authorization: Option<&str>) -> v1::LendingReport {
    let mut request = Request::new(v1::GetLendingReportRequest::default());
    if let Some(authorization) = authorization {
        request.metadata_mut().insert("authorization", authorization.parse().unwrap());
    }
    server.operator().get_lending_report(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn actions_of_each_start_of_an_agent_add_up_and_a_guest_sees_no_names() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        Some(dir.path().join(name))
    };
    let credentials = file("credentials", r#"{"principal": "guest", "secret": "weak"}"#);
    let acls = file("acls", r#"{"permissive": false}"#);
    let server = Server::with(&Config { credentials, acls, ..config(dir.path()) }).await;
    let start_ms = ask(&server, None).await.to_ms;
    let mut agent = server.agent(v1::Hello { lends_only: true, ..hello("n1") }).await.unwrap();
    let batch = v1::FrameworkInfo { only_revocable: true, user: "ann".into(), ..info("batch") };
    let mut framework = server.framework(batch).await.unwrap();
    report(&server, &agent, (start_ms, 1), 0).await;
    let offer = framework.offer().await;
    framework.accept(&offer, vec![task("crunch")]).await.unwrap();
    let handle = agent.launch().await.handle;
    for (counter, expected) in [((start_ms, 3), 3), ((start_ms, 3), 3), ((start_ms + 9, 2), 5)] {
        report(&server, &agent, counter, handle).await;
        assert_eq!(ask(&server, None).await.total.unwrap().guard_actions, expected);
    }

    let whole = ask(&server, None).await;
    assert_eq!((&*whole.users[0].name, &*whole.guard[0].owner), ("ann", "db"));
    assert!((whole.total.unwrap().cpu_seconds - 10.0).abs() < 1e-6, "{whole:?}");
    let part = ask(&server, Some(GUEST)).await;
    assert!(part.is_restricted && !whole.is_restricted && part.users.is_empty(), "{part:?}");
    assert_eq!((&*part.guard[0].owner, part.guard[0].count), ("an owner", 5));
    assert_eq!(part.total.unwrap().cpu_seconds, 0.0);

    let request = v1::GetLendingReportRequest { bucket_ms: 1, ..Default::default() };
    let refused = server.operator().get_lending_report(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
}
