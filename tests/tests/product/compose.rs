//! `headroom job`: Docker Compose files, with a real Docker daemon and its networks.

mod differential;
mod keys;

use std::fs;

use headroom_tests::{Cluster, Docker, Done, IMAGE, Settings, can_run, wait_until};

/// `db` serves a file from its volume, once it is well; `web` finds it by its name and writes it down.
const SHOP: &str = "\
name: shop
services:
  web:
    image: IMAGE
    command: sh -c 'busybox wget -qO- http://db:5432/index.html; echo as $$WHO; exec sleep 1000'
    environment: {WHO: first}
    depends_on: {db: {condition: service_healthy}}
    restart: always
    stop_grace_period: 200ms
  db:
    image: IMAGE
    command: sh -c 'mkdir -p /data; cat /notes/word >> /data/index.html; exec busybox httpd -f -p 5432 -h /data'
    volumes: ['data:/data', './notes:/notes:ro']
    healthcheck: {test: busybox wget -qO- http://127.0.0.1:5432/index.html, interval: 1s}
    restart: always
    stop_grace_period: 200ms
volumes:
  data:
";

fn job(cluster: &Cluster, line: &[&str]) -> Done {
    let done = cluster.headroom(&[&["job"], line].concat());
    assert_eq!(done.code, 0, "{line:?}: {done:?}");
    done
}

/// The running container of a task.
fn container(docker: &Docker, task: &str) -> String {
    let filter = format!("label=headroom.task={task}");
    docker.run(&["ps", "--quiet", "--filter", &filter])
}

#[test]
fn services_of_a_file_find_each_other_and_only_what_changes_starts_again() {
    let Some(docker) = can_run().then(|| Docker::start_bridged(&[])).flatten() else { return };
    let cluster = Cluster::start_separately(&docker.settings(Settings::quick()));
    let file = cluster.workspace.path().join("compose.yaml");
    let path = file.display().to_string();
    let write = |text: &str| fs::write(&file, text.replace("IMAGE", IMAGE)).expect("the file");
    write(SHOP);
    fs::create_dir(cluster.workspace.path().join("notes")).expect("a directory");
    fs::write(cluster.workspace.path().join("notes/word"), "found\n").expect("a file");
    let done = job(&cluster, &["run", &path]);
    assert!(
        done.out.contains("shop-db-1 running") && done.out.contains("shop-web-1 running"),
        "{done:?}"
    );
    let says = |words: &str| {
        wait_until(words, || job(&cluster, &["logs", "shop", "web"]).out.contains(words));
    };
    says("found\nas first\n");
    let before = [container(&docker, "shop-db-1"), container(&docker, "shop-web-1")];

    write(&SHOP.replace("WHO: first", "WHO: second"));
    job(&cluster, &["run", &path]);
    let after = container(&docker, "shop-web-1");
    says("found\nas second\n");
    assert_eq!(
        container(&docker, "shop-web-1"),
        after,
        "it was replaced when the command returned"
    );
    assert_eq!(container(&docker, "shop-db-1"), before[0]);
    assert_ne!(container(&docker, "shop-web-1"), before[1]);

    job(&cluster, &["restart", "shop", "db"]);
    wait_until("the database starts again", || container(&docker, "shop-db-1") != before[0]);
    let status = job(&cluster, &["status", "shop", "--json"]).json();
    assert_eq!(status["tasks"][0]["service"], "db", "{status}");
    assert!(job(&cluster, &["list"]).out.contains("shop"));

    job(&cluster, &["stop", "shop"]);
    cluster.wait_until_empty();
    wait_until("its network is gone", || !docker.run(&["network", "ls"]).contains("shop_default"));
    assert!(docker.run(&["volume", "ls"]).contains("shop_data"), "the data stays");
}
