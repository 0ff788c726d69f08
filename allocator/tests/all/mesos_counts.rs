//! The metrics with Mesos' names count what really happens.

use crate::support::{
    Server,
    cluster::Cluster,
    hello,
    http::{asked, get, post},
    info, resources, task,
};
use headroom_proto::v1::{self, event::Event::Offers as Offered, held_task::Kind};
use serde_json::{Value, json};

#[tokio::test]
async fn events_are_counted() {
    let mut cluster = Cluster::start().await;
    let address = cluster.address();
    let metrics = || async { get(address, "/metrics/snapshot").await.json() };
    let of_framework = |what: &str| {
        format!("master/frameworks/f.{}/{what}", cluster.framework.caller.framework_id)
    };
    let [sent, accepted, declined, rescinded] = ["sent", "accepted", "declined", "rescinded"]
        .map(|of| of_framework(&format!("offers/{of}")));
    let now = metrics().await;
    for (name, count) in [
        ("messages_register_framework", 1.0),
        ("messages_reregister_framework", 0.0),
        ("messages_register_slave", 1.0),
        ("slave_registrations", 1.0),
        ("slave_reregistrations", 0.0),
        ("messages_launch_tasks", 1.0),
        ("messages_status_update", 1.0),
        ("valid_status_updates", 1.0),
        ("tasks_finished", 0.0),
    ] {
        assert_eq!(now[format!("master/{name}")], count, "{name}: {now:#}");
    }
    assert_eq!((&now[&sent], &now[&accepted]), (&json!(1.0), &json!(1.0)), "{now:#}");
    assert_eq!(now[of_framework("subscribed")], 1.0);
    assert_eq!(now["master/tasks_lost"], Value::Null, "nothing is called so here");

    // Two acknowledgements, one of them for no update, and a task that ends.
    let running =
        v1::TaskStatus { task_id: "t".to_owned(), uuid: vec![1; 16], ..v1::TaskStatus::default() };
    cluster.framework.acknowledge(&running).await;
    cluster.framework.acknowledge(&running).await;
    cluster.agent.status(&cluster.launch, v1::TaskState::Finished, 2).await;
    let finished = cluster.framework.update().await;
    cluster.framework.acknowledge(&finished).await;

    // The framework declines the first offer of a second agent and accepts the next one with an
    // invalid task.
    let second = cluster.server.agent(hello("n2")).await.unwrap();
    let mut offers = Vec::new();
    while offers.is_empty() {
        if let Offered(made) = cluster.framework.event().await.unwrap() {
            offers.extend(made.offers.into_iter().filter(|offer| offer.agent_id == second.id));
        }
    }
    let decline = v1::DeclineRequest {
        caller: cluster.framework.caller(),
        offer_ids: vec![offers.remove(0).offer_id],
        ..v1::DeclineRequest::default()
    };
    cluster.framework.client.decline(decline).await.unwrap();
    let revive = v1::ReviveRequest { caller: cluster.framework.caller(), ..Default::default() };
    cluster.framework.client.revive(revive).await.unwrap();
    let offer = cluster.framework.offer().await;
    let mut too_much = task("u");
    too_much.resources = Some(resources(1_000.0, 1.0));
    cluster.framework.accept(&offer, vec![too_much]).await.unwrap();
    assert_eq!(cluster.framework.update().await.state(), v1::TaskState::Error);
    let gone = json!({ "type": "MARK_AGENT_GONE", "mark_agent_gone": { "agent_id": { "value": second.id } } });
    assert_eq!(post(address, &gone).await.status, 200);

    let now = metrics().await;
    for (name, count) in [
        ("messages_status_update_acknowledgement", 3.0),
        ("valid_status_update_acknowledgements", 2.0),
        ("invalid_status_update_acknowledgements", 1.0),
        ("messages_status_update", 2.0),
        ("messages_register_slave", 2.0),
        ("messages_decline_offers", 1.0),
        ("messages_revive_offers", 1.0),
        ("messages_launch_tasks", 2.0),
        ("slave_registrations", 2.0),
        ("slave_removals", 1.0),
        ("tasks_finished", 1.0),
        ("tasks_error", 1.0),
        ("tasks_failed", 0.0),
    ] {
        assert_eq!(now[format!("master/{name}")], count, "{name}: {now:#}");
    }
    assert_eq!((&now[&accepted], &now[&declined]), (&json!(2.0), &json!(1.0)), "{now:#}");
    // Every offer is either outstanding or counted as accepted, declined or rescinded.
    let sum: f64 = [&accepted, &declined, &rescinded, &"master/outstanding_offers".to_owned()]
        .iter()
        .map(|name| now[*name].as_f64().unwrap())
        .sum();
    assert_eq!(now[&sent], sum, "{now:#}");
    let reported = asked(address, "GET_METRICS").await;
    let reported = reported["metrics"].as_array().unwrap();
    let removals =
        reported.iter().find(|metric| metric["name"] == "master/slave_removals").unwrap();
    assert_eq!(removals["value"], 1.0);
    drop(second);
    cluster.stop().await;
}

#[tokio::test]
async fn reregistrations_and_refusals_have_their_own_counters() {
    let mut cluster = Cluster::start().await;
    let address = cluster.address();
    // The agent's stream breaks, and it registers again with its task.
    let held = v1::HeldTask {
        handle: cluster.launch.handle,
        framework_id: cluster.launch.framework_id.clone(),
        state: v1::TaskState::Running.into(),
        task_id: "t".to_owned(),
        resources: Some(resources(1.0, 128.0)),
        role: "*".to_owned(),
        ..v1::HeldTask::default()
    };
    let agent_id = cluster.agent.id.clone();
    let again = v1::Hello { agent_id, tasks: vec![held], ..hello("n1") };
    let mut agent = cluster.server.agent(again).await.unwrap();
    assert_eq!(agent.id, cluster.agent.id);
    std::mem::swap(&mut agent, &mut cluster.agent);
    drop(agent);
    let known = v1::FrameworkInfo {
        framework_id: cluster.framework.caller.framework_id.clone(),
        ..info("f")
    };
    cluster.framework = cluster.server.framework(known).await.unwrap();
    // Unacknowledged updates come first.
    cluster.framework.update().await;
    let offer = cluster.framework.offer().await;

    // If a whole ACCEPT is refused, its offer remains valid.
    let reservation = v1::Reservation { role: "r".to_owned(), ..Default::default() };
    let unreserve = v1::operation::Operation::Unreserve(v1::Parts {
        parts: vec![v1::Reserved {
            resources: Some(resources(1.0, 0.0)),
            reservations: vec![reservation],
            volume: None,
        }],
    });
    let accept = v1::AcceptRequest {
        caller: cluster.framework.caller(),
        offer_ids: vec![offer.offer_id],
        operations: vec![v1::Operation { operation: Some(unreserve) }],
        ..v1::AcceptRequest::default()
    };
    cluster.framework.client.accept(accept).await.unwrap_err();
    let kill = v1::KillRequest {
        caller: cluster.framework.caller(),
        task_id: "nobody".to_owned(),
        ..v1::KillRequest::default()
    };
    cluster.framework.client.kill(kill).await.unwrap();
    let reconcile =
        v1::ReconcileRequest { caller: cluster.framework.caller(), ..Default::default() };
    cluster.framework.client.reconcile(reconcile).await.unwrap();
    let suppress = v1::SuppressRequest { caller: cluster.framework.caller(), ..Default::default() };
    cluster.framework.client.suppress(suppress).await.unwrap();

    let now = get(address, "/metrics/snapshot").await.json();
    let accepted =
        format!("frameworks/f.{}/offers/accepted", cluster.framework.caller.framework_id);
    for (name, count) in [
        ("messages_register_slave", 1.0),
        ("messages_reregister_slave", 1.0),
        ("slave_registrations", 1.0),
        ("slave_reregistrations", 1.0),
        ("slave_removals", 0.0),
        ("messages_register_framework", 1.0),
        ("messages_reregister_framework", 1.0),
        ("messages_kill_task", 1.0),
        ("messages_reconcile_tasks", 1.0),
        ("messages_suppress_offers", 1.0),
        ("messages_launch_tasks", 1.0),
        (&accepted, 1.0),
    ] {
        assert_eq!(now[format!("master/{name}")], count, "{name}: {now:#}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn executors_and_tasks_of_silent_agents_do_not_count_as_running() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let framework = server.framework(info("f")).await.unwrap();
    let held = |handle: u64, name: &str, kind: Kind| v1::HeldTask {
        handle,
        framework_id: framework.caller.framework_id.clone(),
        task_id: name.to_owned(),
        resources: Some(resources(1.0, 128.0)),
        state: v1::TaskState::Running.into(),
        role: "*".to_owned(),
        kind: Some(kind),
        ..v1::HeldTask::default()
    };
    let tasks = vec![held(1, "e", Kind::IsExecutor(true)), held(2, "t", Kind::ExecutorHandle(1))];
    let agent = server.agent(v1::Hello { tasks, ..hello("n1") }).await.unwrap();
    let cluster = server.cluster().await;
    let executors = cluster.tasks.iter().filter(|task| task.is_executor);
    assert_eq!(executors.map(|task| &*task.task_id).collect::<Vec<_>>(), ["e"], "{cluster:#?}");
    let counted = async || {
        let text = get(server.running.address, "/metrics").await.text();
        text.lines().filter(|line| line.starts_with("headroom_tasks{")).collect::<String>()
    };
    assert_eq!(counted().await, "headroom_tasks{state=\"running\"} 1.0");
    drop(agent);
    server.until("the agent is away", |cluster| !cluster.agents[0].connected).await;
    assert_eq!(counted().await, "headroom_tasks{state=\"unreachable\"} 1.0");
    server.running.stop().await.unwrap();
}
