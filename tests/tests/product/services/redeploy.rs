//! A redeploy stops the old container first. One that is start-first fails no request.

use super::{Shop, container};
use headroom_tests::{Settings, wait_until};

/// `api` listens only after a second. `client` asks it by name, and by the address that the name had at first, as
/// nginx does.
const API: &str = r#"
services:
  api:
    <<: *base
    image: api
    restart: always
    command: sh -c 'sleep 1; echo $$VERSION > /tmp/index.html; exec busybox httpd -f -p 80 -h /tmp'
    deploy: {replicas: REPLICAS, update_config: {order: start-first}}
  client:
    <<: *base
    volumes: [./out:/out]
    command:
      - sh
      - -c
      - |
        until busybox wget -qO /dev/null http://api; do sleep 0.1; done; sleep 2
        first=$$(busybox ping -c 1 api | busybox sed -n 's/.*from \([0-9.]*\).*/\1/p')
        while true; do for host in api $$first; do
          busybox wget -qO- http://$$host >> /out/answers || echo failed >> /out/answers
        done; sleep 0.02; done
"#;

fn redeploy(replicas: usize) {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    let text = API.replace("REPLICAS", &replicas.to_string());
    let answers = || shop.read("out/answers");
    let serves_only = |version: &str| {
        wait_until(version, || answers().ends_with(&format!("{version}\n").repeat(20)));
    };
    shop.docker.image_with("api", "ENV VERSION=one");
    shop.write(&text);
    shop.ok(&["job", "run"]);
    serves_only("one");
    let client = container(&shop.docker, "shop-client-1");

    // The file is the same, and its image is another.
    shop.docker.image_with("api", "ENV VERSION=two");
    shop.ok(&["job", "run"]);
    assert_eq!(shop.docker.containers().len(), replicas + 1, "the old ones have exited");
    serves_only("two");

    shop.docker.image_with("api", "ENV VERSION=three");
    shop.write(&text.replace("sleep 1; echo", "echo broken >&2; exit 7; echo"));
    assert!(shop.refuses("failed with exit code 7").contains("broken"));
    let so_far = answers().len();
    wait_until("more answers", || answers().len() > so_far + 200);
    serves_only("two");

    shop.write(&text.replace("image: api", "image: 127.0.0.1:1/misspelt"));
    shop.refuses("nothing was changed");
    assert_eq!(container(&shop.docker, "shop-client-1"), client);
    let answers = answers();
    shop.ok(&["job", "stop", "--detach"]);
    let failed = answers.lines().filter(|line| !["one", "two"].contains(line)).count();
    println!("{replicas} replicas: {failed} of {} requests failed", answers.lines().count());
    assert_eq!(failed, 0);
    shop.cluster.wait_until_empty();
}

#[test]
fn one_replica_is_replaced_without_a_failed_request() {
    redeploy(1);
}

#[test]
fn three_replicas_are_replaced_without_a_failed_request() {
    redeploy(3);
}

#[test]
fn two_versions_of_a_scheduler_never_tick_together() {
    const SCHEDULER: &str = "
services:
  scheduler:
    <<: *base
    restart: always
    environment: {VERSION: one}
    command: sh -c 'while sleep 0.05; do echo $$VERSION $$(busybox date +%s); done'
";
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    shop.write(SCHEDULER);
    shop.ok(&["job", "run"]);
    shop.write(&SCHEDULER.replace("VERSION: one", "VERSION: two"));
    shop.ok(&["job", "run"]);
    let seconds = |version: &str| -> Vec<u64> {
        let log = shop.ok(&["job", "logs", "shop", "scheduler"]);
        log.lines().filter_map(|line| line.strip_prefix(version)?.trim().parse().ok()).collect()
    };
    wait_until("the new version ticks", || !seconds("two").is_empty());
    let last_old = seconds("one").into_iter().max().expect("a tick");
    let first_new = seconds("two").into_iter().min().expect("a tick");
    assert!(last_old <= first_new, "{last_old} {first_new}");
}
