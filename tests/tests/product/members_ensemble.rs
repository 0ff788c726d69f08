//! A closed cluster with several allocators, on separate hosts: who joins with one line follows from one leader to
//! the next, and nobody leads without the cluster's key.

use headroom_test_support::needs;
use headroom_tests::{Allocators, Json, can_run, wait_for, wait_until};
use tokio::runtime::Runtime;
use zookeeper_client::Client;

const CREDENTIALS: &str = "/log_replicas/headroom/records/credential";

/// The session of a cluster's path, for `runtime`.
fn client(runtime: &Runtime, url: &str) -> Client {
    runtime.block_on(Client::connect(&url.replace("zk://", ""))).expect("a session")
}

/// A session that may read and write a closed cluster's records.
pub(crate) async fn session_with_key(url: &str, key_pem: &str) -> Client {
    let key = headroom_tls::Key::from_pem(key_pem).expect("a key");
    let login = format!("headroom-cluster:{}", key.password_for("zookeeper"));
    let connector = Client::connector().with_auth("digest", login.as_bytes());
    connector.connect(&url.replace("zk://", "")).await.expect("a session")
}

/// What the registry says of itself.
fn meta(url: &str) -> Json {
    let runtime = Runtime::new().expect("a runtime");
    let read = client(&runtime, url).get_data("/log_replicas/headroom");
    let (content, _) = runtime.block_on(read).expect("a registry");
    serde_json::from_slice(&content).expect("JSON")
}

/// Ends all invitations in the registry, as time does.
fn end_invitations(url: &str, key_pem: &str) {
    let runtime = Runtime::new().expect("a runtime");
    let client = runtime.block_on(session_with_key(url, key_pem));
    let names = runtime.block_on(client.list_children(CREDENTIALS)).expect("credentials");
    for name in names {
        let path = format!("{CREDENTIALS}/{name}");
        let (content, _) = runtime.block_on(client.get_data(&path)).expect("a credential");
        let mut credential: Json = serde_json::from_slice(&content).expect("JSON");
        if credential["until_s"].is_u64() {
            credential["until_s"] = 1.into();
            let content = credential.to_string();
            let written = client.set_data(&path, content.as_bytes(), None);
            let _ = runtime.block_on(written).expect("written");
        }
    }
}

#[test]
fn an_allocator_joins_with_one_line_and_leads_its_members() {
    needs!(Curl);
    let Some(hosts) = can_run().then(|| Allocators::hosts(3)).flatten() else { return };
    let (first, second, node) = (0, 1, 2);
    let leader = hosts.start_allocator(first, &[]);
    wait_until("it leads", || leader.err().contains("listening"));
    let agent = hosts.join_node(node, &hosts.invite(first, &[]));
    hosts.wait_for_node(first);
    let invitation = hosts.invite(first, &["--allocator"]);
    let joined = hosts.join_allocator(second, &invitation);
    let address = hosts.address(second);
    hosts.wait_for(first, &["status"], |status| status["standbys"][0] == *address);

    // The standby's metrics need a token, as the leader's do.
    let token = hosts.headroom(first, &["token", "create", "grafana", "--viewer"]).json();
    let token = format!("grafana:{}", token["secret"].as_str().expect("a secret"));
    let answers = |token, status: &str| hosts.metrics_status(second, node, token) == status;
    wait_until("it takes the token", || answers(Some(&token), "200"));
    assert!(answers(None, "401") && answers(Some("grafana:wrong"), "401"));
    assert_eq!(hosts.headroom(first, &["revoke", "grafana"]).code, 0);
    wait_until("it refuses the token", || answers(Some(&token), "401"));

    // The standby proves the cluster's key, and so gets the input files of jobs.
    let file = hosts.dir(first).join("data");
    std::fs::write(&file, "input").expect("a file");
    let queue = ["run", "--queue", "--cpus", "999", "--upload", &file.to_string_lossy(), "true"];
    assert_eq!(hosts.headroom(first, &queue).code, 0);
    let copies = hosts.dir(second).join("allocator/inputs");
    let is_copy =
        |entry: std::fs::DirEntry| std::fs::read(entry.path()).is_ok_and(|it| it == b"input");
    wait_until("it has the file", || {
        std::fs::read_dir(&copies).into_iter().flatten().flatten().any(is_copy)
    });

    // Somebody else has pasted the same line.
    let refused = hosts.join_allocator(node, &invitation).done();
    assert!(refused.code == 1 && refused.err.contains("it was used"), "{refused:?}");

    // The member has joined before that allocator, and hears of it.
    let membership = hosts.dir(node).join("agent/meta/membership.json");
    let knows = || std::fs::read_to_string(&membership).is_ok_and(|text| text.contains(&address));
    wait_until("the member knows both allocators", knows);
    let person = hosts.invite(first, &["--person", "alice", "--operator"]);
    let signed_in = hosts.paste(node, &["join"], &person);
    assert_eq!(signed_in.code, 0, "{signed_in:?}");
    hosts.start_long_task(node);

    // The next leader knows the invitations of the last one, and when they end.
    let late = hosts.invite(first, &[]);
    let key =
        std::fs::read_to_string(hosts.dir(first).join("allocator/cluster.key")).expect("a key");
    end_invitations(&hosts.zookeeper.as_ref().expect("an ensemble").url("headroom"), &key);
    let bob = hosts.invite(first, &["--person", "bob"]);
    hosts.kill(leader);
    hosts.wait_for_long_task(node);
    let signed_in = hosts.paste(first, &["join"], &bob);
    assert_eq!(signed_in.code, 0, "{signed_in:?}");
    let refused = hosts.join_node(first, &late).done();
    let ended = refused.err.contains("expired at 1970-01-01T00:00:01Z, and it is 20");
    assert!(refused.code != 0 && ended, "{refused:?}");

    // Without an invitation, and without settings that name the ensemble.
    hosts.kill(joined);
    let joined = hosts.join_allocator(second, "");
    hosts.wait_for_long_task(node);

    // It has the right address and the registry, but another key.
    std::fs::rename(hosts.dir(first).join("allocator/cluster.key"), hosts.dir(first).join("saved"))
        .expect("a key");
    let keyless = hosts.start_allocator(first, &[]);
    wait_until("it says why", || hosts.health(first).contains("lacks its key"));
    hosts.kill(joined);
    wait_until("the other one is gone", || hosts.health(second).is_empty());
    assert!(hosts.health(first).contains("headroom key restore"), "{}", hosts.health(first));
    assert!(
        !keyless.err().contains("loaded the registry"),
        "an epoch has begun: {}",
        keyless.err()
    );
    assert_ne!(hosts.headroom(node, &["status"]).code, 0, "it was followed");
    let (saved, state) = (hosts.dir(first).join("saved"), hosts.dir(first).join("allocator"));
    let restore = ["key", "restore", &saved.to_string_lossy(), "--state-dir"];
    let restored = hosts.headroom(first, &[&restore[..], &[&state.to_string_lossy()]].concat());
    assert_eq!(restored.code, 0, "{restored:?}");
    hosts.wait_for_long_task(node);
    drop((agent, keyless));
}

#[test]
fn closing_a_cluster_names_the_standbys_that_could_not_lead() {
    needs!(Curl);
    let Some(hosts) = can_run().then(|| Allocators::hosts(3)).flatten() else { return };
    let leader = hosts.start_allocator(0, &["--open"]);
    wait_until("it leads", || leader.err().contains("listening"));
    let standby = hosts.start_allocator(1, &["--open"]);
    let address = hosts.address(1);
    hosts.wait_for(0, &["status"], |status| status["standbys"][0] == *address);
    let places = format!("{},{address}", hosts.address(0));
    let _agent = hosts.start_agent(2, &["--allocator", &places]);
    hosts.start_long_task(0);
    let warned = hosts.headroom(0, &["secure", "--warn"]);
    let names = warned.out.contains(&format!("allocator {address}: it lacks the cluster's key"));
    assert!(warned.code == 0 && names && warned.out.contains("--join"), "{warned:?}");
    let url = |path| hosts.zookeeper.as_ref().expect("an ensemble").url(path);
    assert_eq!(meta(&url("headroom"))["key"], Json::Null);
    let closed = hosts.headroom(0, &["secure", "--yes"]);
    assert_eq!(closed.code, 0, "{closed:?}");
    // An allocator with another key can't lead from now on.
    let demanded = meta(&url("headroom"));
    assert!(demanded["key"].is_string(), "{demanded}");
    wait_until("it leaves the election", || hosts.health(1).contains("lacks its key"));
    hosts.wait_for(0, &["status"], |status| status["standbys"] == Json::Array(Vec::new()));

    hosts.kill(standby);
    let joined = hosts.join_allocator(1, &hosts.invite(0, &["--allocator"]));
    hosts.wait_for(0, &["status"], |status| status["standbys"][0] == *address);
    hosts.kill(leader);
    wait_until("the next one leads", || hosts.health(1) == "ok\n");
    hosts.wait_for_long_task(1);

    // Another place has the same members, for the same key.
    hosts.kill(joined);
    let key = hosts.dir(1).join("allocator/cluster.key").display().to_string();
    let copied = wait_for("the session ends", || {
        let done = hosts
            .headroom(1, &["registry", "copy", &url("headroom"), &url("other"), "--key", &key]);
        (done.code == 0).then_some(done)
    });
    assert!(copied.out.contains("1 credential"), "{copied:?}");
    assert_eq!(meta(&url("other"))["key"], demanded["key"]);
}
