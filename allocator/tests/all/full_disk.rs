//! With a full state directory, known agents and frameworks continue, and nothing new is accepted.

use crate::support::{self, Server, config, hello, info, resources, task};
use headroom_proto::v1::{
    self, TaskState, allocator_message::Message as Order, operation::Operation as Kind,
};
use headroom_test_support::skip;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::{fs, io::Write, path::Path, time::Duration};
use tonic::Code;

/// A small file system. Dropping it unmounts it.
struct Small(tempfile::TempDir);

impl Small {
    fn mount(bytes: u64) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let options = format!("size={bytes}");
        let mounted = mount(
            Some("tmpfs"),
            dir.path(),
            Some("tmpfs"),
            MsFlags::empty(),
            Some(options.as_str()),
        );
        match mounted {
            Ok(()) => Some(Self(dir)),
            Err(error) => {
                skip!("cannot mount a tmpfs ({error}); this test needs root");
                None
            }
        }
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Fills the remaining space.
    fn fill(&self) {
        let mut file = fs::File::create(self.path().join("filler")).unwrap();
        while file.write_all(&[1; 4_096]).is_ok() {}
        while file.write_all(&[1]).is_ok() {}
    }

    fn free(&self) {
        fs::remove_file(self.path().join("filler")).unwrap();
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = umount2(self.path(), MntFlags::MNT_DETACH);
    }
}

#[tokio::test]
async fn the_allocator_survives_and_reports_a_full_disk() {
    let Some(small) = Small::mount(16 << 20) else { return };
    let dir = small.path().join("state");
    let server = Server::start(&dir).await;
    let agent = server.agent(hello("n1")).await.unwrap();
    let mut framework = server.framework(info("known")).await.unwrap();
    framework.offer().await;
    small.fill();

    // The database file may have free pages for some more records.
    let mut refused = None;
    for round in 0..2_000 {
        let name = format!("new-{round}-{}", "x".repeat(200));
        if let Err(status) = server.framework(info(&name)).await {
            refused = Some((name, status));
            break;
        }
    }
    let (name, refused) = refused.expect("a full disk took 2,000 frameworks");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("is full"), "{}", refused.message());
    assert!(refused.message().contains(&dir.display().to_string()), "{}", refused.message());
    // The term has ended, and the machine was built again from the durable records.
    let ended = loop {
        if let Err(ended) = framework.event().await {
            break ended;
        }
    };
    assert_eq!(ended.code(), Code::Unavailable, "{}", ended.message());
    let before = server.cluster().await;
    assert!(before.frameworks.iter().all(|framework| framework.name != name));
    assert!(before.warnings.iter().any(|warning| warning.contains("is full")), "{before:#?}");
    assert_eq!(support::get(server.running.address, "/healthz").await.0, 503);
    assert!(support::get(server.running.address, "/metrics").await.1.contains("registry_ok 0"));

    // New frameworks and changes of roles are refused and leave no trace.
    let refused = server.framework(info("late")).await.err().unwrap();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let refused = server.agent(hello("n2")).await.err().unwrap();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let set = v1::SetRoleRequest {
        name: "*".to_owned(),
        weight: Some(9.0),
        opportunistic: None,
        gpu_shares: None,
    };
    let refused = server.operator().set_role(set.clone()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let now = server.cluster().await;
    assert_eq!(now.frameworks.len(), before.frameworks.len());
    assert_eq!(now.agents.len(), 1);
    assert!(now.roles.iter().all(|role| role.weight != 9.0));

    // Existing agents and frameworks reconnect and can launch tasks.
    let again = v1::Hello { agent_id: agent.id.clone(), epoch: agent.epoch, ..hello("n1") };
    let mut agent = server.agent(again).await.unwrap();
    let id = framework.caller.framework_id.clone();
    let again = v1::FrameworkInfo { framework_id: id, ..info("known") };
    let mut framework = server.framework(again).await.unwrap();
    let offer = framework.offer().await;
    framework.accept(&offer, vec![task("t")]).await.unwrap();
    let launch = agent.launch().await;
    agent.status(&launch, TaskState::Running, 1).await;
    assert_eq!(framework.update().await.state(), TaskState::Running);

    small.free();
    let healed = server
        .until("all well again", |cluster| {
            !cluster.warnings.iter().any(|warning| warning.contains("is full"))
        })
        .await;
    assert_eq!(support::get(server.running.address, "/healthz").await.0, 200);
    server.operator().set_role(set).await.unwrap();
    server.framework(info("late")).await.unwrap();
    server.running.stop().await.unwrap();

    // Every confirmed change is present after a restart.
    let server = Server::start(&dir).await;
    let cluster = server.cluster().await;
    assert_eq!(cluster.frameworks.len(), healed.frameworks.len() + 1);
    assert!(cluster.frameworks.iter().any(|framework| framework.name == "late"));
    assert!(cluster.roles.iter().any(|role| role.name == "*" && role.weight == 9.0));
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_start_with_a_full_disk_waits_for_space() {
    let Some(small) = Small::mount(8 << 20) else { return };
    small.fill();
    let config = config(&small.path().join("state"));
    let starting = tokio::spawn(async move { headroom_allocator::start(&config).await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!starting.is_finished(), "it neither waits nor says why");
    small.free();
    let running = starting.await.unwrap().unwrap();
    assert!(running.epoch > 0);
    running.stop().await.unwrap();
}

/// A volume of `role`'s with 5 MiB.
fn volume(id: &str) -> v1::Reserved {
    let reservation = v1::Reservation { role: "db".to_owned(), ..Default::default() };
    let (id, container_path) = (id.to_owned(), "data".to_owned());
    v1::Reserved {
        resources: Some(v1::Resources { disk_mib: 5.0, ..Default::default() }),
        reservations: vec![reservation],
        volume: Some(v1::Volume { id, container_path, principal: String::new() }),
    }
}

fn reserve(agent: &str, operation: Kind) -> v1::ReserveRequest {
    let operation = Some(v1::Operation { operation: Some(operation) });
    v1::ReserveRequest { agent_id: agent.to_owned(), operation }
}

#[tokio::test]
async fn a_volume_outlives_an_order_that_could_not_be_made_durable() {
    let Some(small) = Small::mount(16 << 20) else { return };
    let dir = small.path().join("state");
    let server = Server::start(&dir).await;
    let total = v1::Resources { disk_mib: 1e6, ..resources(4.0, 4_096.0) };
    let mut agent = server.agent(v1::Hello { total: Some(total), ..hello("n1") }).await.unwrap();
    let parts = |part| v1::Parts { parts: vec![part] };
    let disk = v1::Reserved { volume: None, ..volume("") };
    let disk = v1::Reserved {
        resources: Some(v1::Resources { disk_mib: 1e6, ..Default::default() }),
        ..disk
    };
    let reserved = reserve(&agent.id, Kind::Reserve(parts(disk)));
    server.operator().reserve(reserved).await.unwrap();
    server.operator().reserve(reserve(&agent.id, Kind::Create(parts(volume("v"))))).await.unwrap();
    small.fill();

    // The database file may have free pages for some more records.
    let mut refused = None;
    for round in 0..5_000 {
        let id = format!("{round}-{}", "x".repeat(200));
        let made = reserve(&agent.id, Kind::Create(parts(volume(&id))));
        if let Err(status) = server.operator().reserve(made).await {
            refused = Some(status);
            break;
        }
    }
    let refused = refused.expect("a full disk took 5,000 volumes");
    assert_eq!(refused.code(), Code::ResourceExhausted, "{}", refused.message());
    let destroy = reserve(&agent.id, Kind::Destroy(parts(volume("v"))));
    let refused = server.operator().reserve(destroy).await.unwrap_err();
    assert!(refused.code() != Code::Ok);
    // Its stream ends without an order.
    loop {
        match agent.order().await {
            Ok(Order::DestroyVolume(order)) => panic!("{order:?}"),
            Ok(_) => {}
            Err(_) => break,
        }
    }
    server.running.stop().await.unwrap();
    small.free();
    let server = Server::start(&dir).await;
    let again = v1::Hello { agent_id: agent.id.clone(), epoch: agent.epoch, ..hello("n1") };
    server.agent(again).await.unwrap();
    let cluster = server.cluster().await;
    let kept = cluster.agents[0].reserved.iter().filter_map(|part| part.volume.as_ref());
    assert!(kept.into_iter().any(|volume| volume.id == "v"), "{:?}", cluster.agents[0].reserved);
    server.running.stop().await.unwrap();
}
