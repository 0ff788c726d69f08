//! `headroom exec`, `headroom cp` and `run --interactive`: in processes and in Docker's containers.

mod services;

use std::{fs, os::unix::fs::symlink, process::Command};

use headroom_test_support::needs;
use headroom_tests::{Cluster, Docker, Done, IMAGE, Settings, Started, can_run, wait_until};

/// Runs a line of the shell, in which `$H` is the command.
fn shell(cluster: &Cluster, line: &str) -> Done {
    // The shell splits `$H` at spaces, which the path of the checkout can have.
    let link = cluster.workspace.path().join("headroom");
    if !link.exists() {
        symlink(cluster.command(&[]).get_program(), &link).expect("a link");
    }
    let program = link.display();
    let mut command = Command::new("sh");
    command.args(["-c", line]).env("H", format!("{program} --address {}", cluster.address()));
    command.current_dir(cluster.workspace.path());
    Started::new(command, cluster.workspace.path()).done()
}

/// What holds for every kind of task. `dir`: where it may write.
fn can_be_visited(cluster: &Cluster, task: &str, dir: &str) {
    let done =
        cluster.headroom(&["exec", task, "--", "sh", "-c", "echo $WORD; echo no >&2; exit 3"]);
    assert_eq!((done.code, &*done.out, &*done.err), (3, "its own\n", "no\n"));
    let done = shell(cluster, &format!("head -c 5000000 /dev/zero | $H exec -i {task} wc -c"));
    assert_eq!(done.out.trim(), "5000000", "{done:?}");
    let typed = "printf 'test -t 0 && exit 7\\n'";
    let done =
        shell(cluster, &format!("{typed} | script -qec \"$H exec -it {task} sh\" /dev/null"));
    assert_eq!(done.code, 7, "{done:?}");

    let there = format!("{task}:{dir}");
    let line = format!("mkdir -p a/b; echo ü > 'a/b/c d'; $H cp a {there} && $H cp {there}/a back");
    assert_eq!(shell(cluster, &line).code, 0);
    assert_eq!(cluster.expect_success(&["exec", task, "cat", &format!("{dir}/a/b/c d")]), "ü\n");
    let back = fs::read_to_string(cluster.workspace.path().join("back/b/c d"));
    assert_eq!(back.expect("the copy"), "ü\n");
    let done = shell(cluster, &format!("$H cp {there}/missing ."));
    assert!(done.code != 0 && done.err.contains("missing"), "{done:?}");
}

#[test]
fn an_exec_session_can_do_what_the_task_can_and_no_more() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = ["--user", "nobody", "--env", "WORD=its own", "--", "sleep", "1000"];
    let run = cluster.run_named("host", &line);
    can_be_visited(&cluster, "host", ".");
    assert_eq!(cluster.expect_success(&["exec", "host", "--", "id", "-un"]), "nobody\n");
    let as_user = |user| {
        cluster.expect_success(&["exec", "-u", user, "host", "sh", "-c", "echo $(id -u) $WORD"])
    };
    assert_eq!((as_user("root"), as_user("nobody")), ("0\n".into(), "65534 its own\n".into()));
    assert_eq!(cluster.headroom(&["exec", "host", "no-such-program"]).code, 127);

    let secret = cluster.workspace.write("secret", "of root");
    assert_eq!(shell(&cluster, "chmod 600 secret").code, 0);
    let sandbox = cluster.sandbox_file("stdout").expect("a sandbox").with_file_name("link");
    symlink(secret.parent().expect("a directory"), sandbox).expect("a link");
    let done = shell(&cluster, "$H cp host:link/secret stolen");
    assert!(done.code != 0 && !cluster.workspace.path().join("stolen").exists(), "{done:?}");

    let alone = cluster.task_pids();
    let helper = cluster.start(&["exec", "host", "sleep", "1000"]);
    wait_until("it counts as the task's", || cluster.task_pids().len() > alone.len());
    drop(helper);
    wait_until("it ends with its caller", || cluster.task_pids() == alone);

    cluster.expect_success(&["kill", "host"]);
    let _ = run.done();
    assert_eq!(shell(&cluster, "$H cp 'host:a/b/c d' result && cat result").out, "ü\n");
    assert!(cluster.headroom(&["exec", "host", "id"]).err.contains("has ended"));
}

#[test]
fn a_container_is_visited_inside_its_image() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let line = ["--docker", IMAGE, "--env", "WORD=its own", "--", "sleep", "1000"];
    let _run = cluster.run_named("boxed", &line);
    can_be_visited(&cluster, "boxed", "/tmp");
    assert_eq!(cluster.expect_success(&["exec", "boxed", "cat", "/marker"]), "in the image\n");
    assert_eq!(cluster.expect_success(&["exec", "-u", "1234", "boxed", "id", "-u"]), "1234\n");
}

#[test]
fn a_port_on_the_loopback_of_a_container_is_forwarded() {
    needs!(Curl);
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let line =
        ["--docker", IMAGE, "--", "busybox", "httpd", "-f", "-p", "127.0.0.1:8080", "-h", "/"];
    let _run = cluster.run_named("boxed", &line);
    let fetched = shell(
        &cluster,
        "$H forward boxed 18080:8080 >&2 & curl -s --retry 20 --retry-delay 1 --retry-all-errors 127.0.0.1:18080/marker
         kill $!",
    );
    assert_eq!(fetched.out, "in the image\n", "{fetched:?}");
}

#[test]
fn a_run_gets_its_callers_input_and_variables() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "echo typed | MINE=all $H run -i --env-all -- sh -c 'cat; echo $MINE; exit 4'";
    let done = shell(&cluster, line);
    assert_eq!((done.code, &*done.out), (4, "typed\nall\n"), "{done:?}");
    cluster.wait_until_empty();
}
