//! Keys of a Compose file, seen from inside the containers.

use std::fs;

use headroom_tests::{Cluster, Docker, Done, IMAGE, Settings, Started, can_run, get, wait_until};
use serde_json::json;

const SECRET: &str = "hunter2-of-the-database";
const BASE: &str =
    "name: keys\nx-base: &base {image: IMAGE, command: sleep 1000, stop_grace_period: 0s}\n";
const SERVICES: &str = "\
services:
  db:
    <<: *base
    container_name: the-db
    command: busybox httpd -f -p 5432 -h /
    secrets: [password]
    cpuset: $NO_SUCH_VARIABLE
    environment: {VERSION: first}
  sidecar:
    <<: *base
    network_mode: service:db
    restart: always
  web:
    <<: *base
    command: sh
    tty: true
    stdin_open: true
    links: ['db:database']
    tmpfs: ['/run:exec']
    ulimits: {nofile: 321}
    volumes: ['disk:/disk']
    post_start: [{command: touch /disk/started}]
secrets:
  password: {environment: PASSWORD}
volumes:
  disk: {driver_opts: {type: none, o: bind, device: ./disk}}
";

fn run(cluster: &Cluster, services: &str) -> Done {
    let file = cluster
        .workspace
        .write("compose.yaml", &format!("{BASE}{services}").replace("IMAGE", IMAGE));
    cluster.headroom(&["job", "run", &file.display().to_string()])
}

/// The output of a line for the shell. `None`: it has failed.
fn inside(cluster: &Cluster, task: &str, line: &str) -> Option<String> {
    let done = cluster.headroom(&["exec", task, "--", "sh", "-c", line]);
    (done.code == 0).then(|| done.out.trim().to_owned())
}

#[test]
fn keys_are_applied_named_as_ignored_or_refused() {
    let Some(docker) = can_run().then(|| Docker::start_bridged(&[])).flatten() else { return };
    let cluster = Cluster::start_separately(&docker.settings(Settings::quick()));
    let _ = cluster.workspace.write(".env", &format!("PASSWORD={SECRET}\n"));
    fs::create_dir(cluster.workspace.path().join("disk")).expect("a directory");
    let done = run(&cluster, SERVICES);
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.err.contains("cpuset") && done.err.contains("NO_SUCH_VARIABLE"), "{done:?}");
    assert!(cluster.workspace.path().join("disk/started").exists());
    let line = "ulimit -n; busybox cp /bin/busybox /run; /run/busybox echo runs; \
                for db in database the-db; do busybox wget -qO- $db:5432/marker; done; \
                busybox ping -c 1 keys-web-1 > /dev/null";
    let expected = "321\nruns\nin the image\nin the image";
    assert_eq!(inside(&cluster, "keys-web-1", line).as_deref(), Some(expected));
    only_the_container_has_the_secret(&cluster, &docker);
    a_linked_directory_names_the_project(&cluster);

    let done = run(&cluster, &SERVICES.replace("first", "second"));
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(docker.run(&["exec", "the-db", "sh", "-c", "echo $VERSION"]), "second");
    wait_until("the sidecar is in the network of the new database", || {
        inside(&cluster, "keys-sidecar-1", "busybox wget -qO- 127.0.0.1:5432/marker").is_some()
    });
    cluster.expect_success(&["job", "stop", "keys"]);
    wait_until("its containers are gone", || docker.containers().is_empty());
    what_the_node_has_otherwise_is_left_alone(&cluster, &docker);
}

fn a_linked_directory_names_the_project(cluster: &Cluster) {
    let [release, link] = ["r42", "shop"].map(|name| cluster.workspace.path().join(name));
    // A service often has a directory of its name.
    fs::create_dir_all(release.join("web")).expect("a directory");
    fs::write(release.join("compose.yaml"), "services: {web: {image: a}, db: {image: b}}")
        .expect("a file");
    std::os::unix::fs::symlink(&release, &link).expect("a link");
    let mut command = cluster.command(&["job", "plan", "--json", "web"]);
    command.current_dir(&link).env("PWD", &link);
    let plan = Started::new(command, cluster.workspace.path()).done().json();
    let read = [&plan["name"], &plan["written_name"], &plan["selected"]];
    assert_eq!(read, [&json!("shop"), &json!("r42"), &json!(["web"])]);
}

fn only_the_container_has_the_secret(cluster: &Cluster, docker: &Docker) {
    assert_eq!(inside(cluster, "keys-db-1", "cat /run/secrets/password").as_deref(), Some(SECRET));
    let state = |address: &str| String::from_utf8_lossy(&get(address, "/state").1).into_owned();
    for shown in [
        docker.run(&["inspect", "the-db"]),
        cluster.expect_success(&["ps", "--all", "--json"]),
        cluster.expect_success(&["job", "status", "keys", "--json"]),
        state(&cluster.socket().to_string()),
    ] {
        assert!(shown.contains("keys-db-1") && !shown.contains(SECRET), "{shown}");
    }
}

fn what_the_node_has_otherwise_is_left_alone(cluster: &Cluster, docker: &Docker) {
    let _ = docker.run(&["create", "--name", "taken", IMAGE, "ls"]);
    let _ = docker.run(&["network", "create", "open"]);
    for (keys, shared, cause) in [
        ("volumes: ['v:/v']", "volumes: {v: {external: true}}", "docker volume create v"),
        (
            "volumes: ['disk:/v']",
            "volumes: {disk: {driver_opts: {type: tmpfs, device: tmpfs}}}",
            "driver_opts",
        ),
        ("networks: [n]", "networks: {n: {name: open, internal: true}}", "`internal`"),
        ("container_name: taken", "", "another container has that name"),
    ] {
        let done = run(cluster, &format!("services:\n  one: {{<<: *base, {keys}}}\n{shared}\n"));
        assert!(done.code != 0 && done.err.contains(cause), "{keys}: {done:?}");
        cluster.wait_until_empty();
    }
    let _ = docker.run(&["network", "rm", "open"]);
    wait_until("only the foreign container is left", || docker.containers() == ["taken"]);
    wait_until("its network is gone", || !docker.run(&["network", "ls"]).contains("keys_"));
    assert_eq!(docker.run(&["volume", "ls", "--quiet"]), "keys_disk");
}
