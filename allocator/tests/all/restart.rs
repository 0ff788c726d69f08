//! Restarts with a valid, a damaged and an occupied state directory.

use crate::support::{Server, config, held, hello, info, task};
use headroom_allocator::{ServeError, start};
use headroom_allocator_core::epoch::Epoch;
use headroom_allocator_service::{
    config::{Config, RoleConfig},
    state::registry::{Embedded, RegistryError, begin},
};
use headroom_proto::v1::{self, TaskState, allocator_message::Message as Told};
use std::{
    fs,
    time::{Duration, SystemTime},
};

#[tokio::test]
async fn a_restart_keeps_frameworks_roles_and_tasks() {
    let dir = tempfile::tempdir().unwrap();
    let first = Server::start(dir.path()).await;
    let (agent, mut framework, launch) = first.launched(task("t")).await;
    let set = v1::SetRoleRequest {
        name: "r".to_owned(),
        weight: Some(3.0),
        opportunistic: None,
        gpu_shares: None,
    };
    first.operator().set_role(set).await.unwrap();
    first.running.stop().await.unwrap();
    let ended = framework.event().await.unwrap_err();
    assert_eq!(ended.code(), tonic::Code::Unavailable, "{}", ended.message());

    let second = Server::start(dir.path()).await;
    let cluster = second.cluster().await;
    assert!(cluster.epoch > agent.epoch);
    let role = cluster.roles.iter().find(|role| role.name == "r").unwrap();
    assert_eq!(role.weight, 3.0);
    assert_eq!(cluster.frameworks[0].name, "f");
    assert!(!cluster.frameworks[0].connected);

    let again = v1::Hello {
        agent_id: agent.id.clone(),
        epoch: agent.epoch,
        tasks: vec![held(&launch)],
        ..hello("n1")
    };
    let back = second.agent(again).await.unwrap();
    assert_eq!(back.id, agent.id);
    let id = framework.caller.framework_id.clone();
    let again = v1::FrameworkInfo { framework_id: id.clone(), ..info("f") };
    let framework = second.framework(again).await.unwrap();
    assert_eq!(framework.caller.framework_id, id);
    let cluster = second.cluster().await;
    assert_eq!(cluster.tasks.len(), 1);
    assert_eq!(cluster.tasks[0].state(), TaskState::Running);
    second.running.stop().await.unwrap();
}

#[tokio::test]
async fn work_goes_on_after_the_registry_was_lost() {
    let (dir, empty) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for _ in 0..2 {
        Server::start(dir.path()).await.running.stop().await.unwrap();
    }
    let first = Server::start(dir.path()).await;
    let (agent, framework, launch) = first.launched(task("t")).await;
    first.running.stop().await.unwrap();

    let second = Server::start(empty.path()).await;
    let again = v1::Hello {
        agent_id: agent.id.clone(),
        epoch: agent.epoch,
        tasks: vec![held(&launch)],
        ..hello("n1")
    };
    // The new registry may begin below the agent's epoch. Then the first try raises it.
    let mut back = match second.agent(again.clone()).await {
        Ok(back) => back,
        Err(early) => {
            assert_eq!(early.code(), tonic::Code::Unavailable, "{}", early.message());
            second.agent(again).await.unwrap()
        }
    };
    assert!(back.epoch > agent.epoch, "it would refuse our orders");
    assert_eq!(back.id, agent.id);
    let id = framework.caller.framework_id.clone();
    let again = v1::FrameworkInfo { framework_id: id.clone(), ..info("f") };
    let mut framework = second.framework(again).await.unwrap();
    let kill = v1::KillRequest {
        caller: framework.caller(),
        task_id: "t".to_owned(),
        ..Default::default()
    };
    framework.client.kill(kill).await.unwrap();
    let order = back.order().await.unwrap();
    let Told::Kill(kill) = order else { panic!("not the first order: {order:?}") };
    assert_eq!(kill.handle, launch.handle);
    second.running.stop().await.unwrap();
    let third = Server::start(empty.path()).await;
    assert!(u64::from(third.running.epoch) > back.epoch, "the epoch was not durable");
    third.running.stop().await.unwrap();
}

/// A new framework got the id of an older one that had not come back yet.
#[test]
fn an_empty_registry_begins_above_the_epochs_of_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let yesterday = SystemTime::UNIX_EPOCH.elapsed().unwrap() - Duration::from_secs(24 * 3_600);
    let (epoch, _) = begin(&mut Embedded::open(dir.path()).unwrap(), None).unwrap();
    assert!(epoch.number > Epoch::before_first(yesterday, u32::MAX), "{epoch:?}");
}

#[tokio::test]
async fn a_restored_copy_knows_what_it_cannot_know() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("registry.redb");
    Server::start(dir.path()).await.running.stop().await.unwrap();
    let copy = fs::read(&file).unwrap();
    let first = Server::start(dir.path()).await;
    let id = first.framework(info("later")).await.unwrap().caller.framework_id;
    first.running.stop().await.unwrap();

    fs::write(&file, copy).unwrap();
    let second = Server::start(dir.path()).await;
    let again = v1::FrameworkInfo { framework_id: id.clone(), ..info("later") };
    assert_eq!(second.framework(again).await.unwrap().caller.framework_id, id);
    second.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_framework_that_was_torn_down_stays_so() {
    let dir = tempfile::tempdir().unwrap();
    let first = Server::start(dir.path()).await;
    let framework = first.framework(info("f")).await.unwrap();
    let caller = framework.caller();
    first.scheduler().teardown(v1::TeardownRequest { caller }).await.unwrap();
    first.running.stop().await.unwrap();

    let second = Server::start(dir.path()).await;
    let framework_id = framework.caller.framework_id;
    let again = v1::FrameworkInfo { framework_id, ..info("f") };
    let refused = second.framework(again).await.err().unwrap();
    assert_eq!(refused.code(), tonic::Code::NotFound, "{}", refused.message());
    second.running.stop().await.unwrap();
}

#[tokio::test]
async fn what_an_operator_set_counts_more_than_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let of_file = |weight| {
        let role = RoleConfig { weight, ..RoleConfig::default() };
        Config { roles: [("web".to_owned(), role)].into(), ..config(dir.path()) }
    };
    let weight = async |server: &Server| {
        let roles = server.cluster().await.roles;
        roles.iter().find(|role| role.name == "web").unwrap().weight
    };
    let server = Server::with(&of_file(2.0)).await;
    assert_eq!(weight(&server).await, 2.0);
    server.running.stop().await.unwrap();

    let server = Server::with(&of_file(4.0)).await;
    assert_eq!(weight(&server).await, 4.0, "the file was changed, and nobody set it");
    let name = "web".to_owned();
    let set = v1::SetRoleRequest {
        name: name.clone(),
        weight: Some(7.0),
        opportunistic: None,
        gpu_shares: None,
    };
    server.operator().set_role(set).await.unwrap();
    server.running.stop().await.unwrap();

    let server = Server::with(&of_file(4.0)).await;
    assert_eq!(weight(&server).await, 7.0);
    server.operator().reset_role(v1::ResetRoleRequest { name }).await.unwrap();
    assert_eq!(weight(&server).await, 4.0);
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_second_allocator_on_the_same_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let refused = start(&config(dir.path())).await.unwrap_err();
    assert!(matches!(refused, ServeError::Registry(RegistryError::InUse { .. })), "{refused}");
    let text = refused.to_string();
    assert!(text.contains(&dir.path().display().to_string()), "{text}");
    assert!(text.contains(&std::process::id().to_string()), "{text}");
    server.running.stop().await.unwrap();
    start(&config(dir.path())).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn an_occupied_port_is_refused_and_uses_up_no_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let mut taken = config(other.path());
    taken.listen = server.running.address;
    let refused = start(&taken).await.unwrap_err();
    assert!(
        matches!(
            refused,
            ServeError::Listen(
                headroom_allocator_service::access::listeners::ListenError::AddressInUse(_)
            )
        ),
        "{refused}"
    );
    assert!(!other.path().join("registry.redb").exists());
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn an_empty_registry_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    Server::start(dir.path()).await.running.stop().await.unwrap();
    let file = dir.path().join("registry.redb");
    fs::write(&file, []).unwrap();
    let refused = start(&config(dir.path())).await.unwrap_err();
    assert!(matches!(refused, ServeError::Registry(RegistryError::Empty { .. })), "{refused}");
    assert!(refused.to_string().contains("remove it to start"), "{refused}");
    assert_eq!(fs::metadata(&file).unwrap().len(), 0, "the file was changed");
    fs::remove_file(&file).unwrap();
    start(&config(dir.path())).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn a_registry_in_a_newer_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    Server::start(dir.path()).await.running.stop().await.unwrap();
    let database = redb::Database::open(dir.path().join("registry.redb")).unwrap();
    let write = database.begin_write().unwrap();
    let meta = redb::TableDefinition::<&str, u64>::new("meta");
    write.open_table(meta).unwrap().insert("format", 99).unwrap();
    write.commit().unwrap();
    drop(database);
    let refused = start(&config(dir.path())).await.unwrap_err();
    let newer = matches!(refused, ServeError::Registry(RegistryError::Newer { found: 99, .. }));
    assert!(newer && refused.to_string().contains("use the newer allocator"), "{refused}");
}

#[tokio::test]
async fn a_damaged_registry_is_reported_and_not_changed() {
    for damage in
        [b"not a registry at all, but long enough to have a head".to_vec(), vec![0; 9_000]]
    {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("registry.redb");
        fs::write(&file, &damage).unwrap();
        let refused = start(&config(dir.path())).await.unwrap_err();
        assert!(
            matches!(refused, ServeError::Registry(RegistryError::Damaged { .. })),
            "{refused}"
        );
        assert!(refused.to_string().contains("registry.redb"), "{refused}");
        assert_eq!(fs::read(&file).unwrap(), damage, "the file was changed");
    }
}

#[tokio::test]
async fn a_registry_with_a_damaged_page_is_reported_and_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    for name in ["a", "b", "c"] {
        drop(server.framework(info(name)).await.unwrap());
    }
    server.running.stop().await.unwrap();
    let file = dir.path().join("registry.redb");
    let mut bytes = fs::read(&file).unwrap();
    let needle = b"\"failover_timeout_ms\"";
    let at: Vec<_> = (0..bytes.len() - needle.len())
        .filter(|at| &bytes[*at..*at + needle.len()] == needle)
        .collect();
    assert!(!at.is_empty(), "the registry is not written in readable form");
    for at in at {
        bytes[at + 3] ^= 0xff;
    }
    fs::write(&file, &bytes).unwrap();
    let refused = start(&config(dir.path())).await.unwrap_err();
    assert!(matches!(refused, ServeError::Registry(RegistryError::Damaged { .. })), "{refused}");
    assert!(file.exists());
}
