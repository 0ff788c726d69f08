//! Services start and stop in the order of their dependencies, and `job run` names what fails.

use super::{Shop, container};
use headroom_test_support::needs;
use headroom_tests::{IMAGE, Registry, Settings, wait_until};
use std::{fs, process::Command};

/// The image of `db` has the check. `extra` fails, and is not required.
const ORDER: &str = r#"
services:
  db:
    <<: *base
    image: checked
    volumes: [./out:/out]
    stop_grace_period: 1m
    command: sh -c 'trap "echo db stopped >> /out/log; exit" TERM; sleep 1; touch /out/ready; sleep 1000 & wait'
  extra: {<<: *base, command: sh -c 'exit 1'}
  app:
    <<: *base
    volumes: [./out:/out]
    stop_grace_period: 1m
    command: sh -c 'trap "sleep 1; echo app stopped >> /out/log; exit" TERM; ls /out > /out/log; sleep 1000 & wait'
    depends_on:
      db: {condition: service_healthy}
      extra: {condition: service_completed_successfully, required: false}
"#;

const UNHEALTHY: &str = r#"
services:
  db: {<<: *base, command: sleep 1000, healthcheck: {test: exit 1, interval: 200ms, retries: 2}}
  app: {<<: *base, command: sleep 1000, depends_on: {db: {condition: service_healthy}}}
"#;

const FOLLOWER: &str = "
services:
  db: {<<: *base, image: db, command: sleep 1000}
  follower: {<<: *base, command: sleep 1000, depends_on: {db: {condition: service_started, restart: true}}}
  other: {<<: *base, command: sleep 1000, depends_on: [db]}
";

#[test]
fn dependencies_hold_at_the_start_and_at_the_stop() {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    shop.docker.image_with("checked", "HEALTHCHECK --interval=5m CMD test -e /out/ready");
    shop.write(ORDER);
    let done = shop.headroom(&["job", "run"]);
    assert!(done.code == 0 && done.err.contains("shop-extra-1 has failed"), "{done:?}");
    assert!(shop.ok(&["job", "status"]).contains("running (healthy)"));
    wait_until("it has started", || shop.read("out/log").contains("ready"));
    shop.ok(&["job", "stop"]);
    assert_eq!(shop.read("out/log"), "log\nready\napp stopped\ndb stopped\n");

    shop.write(UNHEALTHY);
    shop.refuses("shop-db-1 is unhealthy");
    let why = shop.headroom(&["why", "shop-app-1"]);
    assert!(why.code == 5 && why.out.contains("waits until shop-db-1 is healthy"), "{why:?}");
    shop.ok(&["job", "stop"]);

    shop.write("services:\n  app: {<<: *base, command: /missing, restart: always}\n");
    assert!(shop.refuses("shop-app-1 could not start").contains("/missing"));
    shop.ok(&["job", "stop"]);
}

#[test]
fn a_private_image_is_pulled_with_the_caller_s_login_and_restarts_without_its_registry() {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    let Some(registry) = Registry::start() else { return };
    let (image, config) = (format!("{}/private:1", registry.address()), registry.config());
    let _ = shop.docker.run(&["tag", IMAGE, &image]);
    let _ = shop.docker.run(&["--config", &config.display().to_string(), "push", &image]);
    let _ = shop.docker.run(&["rmi", &image]);
    let private = format!(
        "{{<<: *base, image: '{image}', pull_policy: always, restart: always, command: sleep 1000}}"
    );
    let other = "{<<: *base, command: sleep 1000}";
    shop.write(&format!("services:\n  app: {private}\n  other: {other}\n"));
    shop.refuses("docker_config");
    fs::create_dir(shop.cluster.workspace.path().join("login")).expect("a directory");
    let _ = shop.cluster.workspace.write("login/config.json", &registry.credentials());
    shop.ok(&["job", "run", "app"]);
    let first = container(&shop.docker, "shop-app-1");
    shop.ok(&["job", "run", "other"]);
    shop.ok(&["job", "run"]);
    assert_eq!(
        container(&shop.docker, "shop-app-1"),
        first,
        "neither its file nor its image has changed"
    );

    drop(registry);
    let _ = shop.docker.run(&["kill", &first]);
    wait_until("it runs again", || {
        !["", &first].contains(&container(&shop.docker, "shop-app-1").as_str())
    });
    shop.ok(&["job", "stop"]);
}

#[test]
fn a_project_starts_despite_a_duplicate_network_and_a_dependent_follows_a_new_image() {
    needs!(Curl);
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    shop.docker.image_with("db", "ENV VERSION=one");
    leave_two_networks(&shop);
    shop.write(FOLLOWER);
    shop.ok(&["job", "run"]);
    let containers =
        || ["shop-follower-1", "shop-other-1"].map(|task| container(&shop.docker, task));
    let before = containers();
    shop.docker.image_with("db", "ENV VERSION=two");
    shop.ok(&["job", "run"]);
    let after = containers();
    assert_eq!((before[0] == after[0], before[1] == after[1]), (false, true));
    shop.ok(&["job", "stop"]);
}

/// As two starts do whose requests overlap. Docker 25 and later refuses the second one.
fn leave_two_networks(shop: &Shop) {
    let owner =
        shop.cluster.workspace.state().join("agent").canonicalize().expect("the agent's state");
    let network =
        serde_json::json!({ "Name": "shop_default", "Labels": { "headroom.agent": owner } });
    for _ in 0..2 {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--unix-socket"]).arg(shop.docker.socket());
        curl.args(["--json", &network.to_string(), "http://localhost/networks/create"]);
        assert!(curl.output().expect("curl").status.success());
    }
}
