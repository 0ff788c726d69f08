//! A test can use only the tools that it declares, whatever the machine has.

use std::{env, fs, process::Command};

use headroom_test_support::{Tool, ToolDirectory, is_privileged, needs, write_script};

/// Runs a line of shell as a test. Returns whether it has passed, and its output.
fn run_as_test(runner: &mut Command, line: &str) -> (bool, String) {
    let output = runner.args(["--", "sh", "-c", line]).output().expect("the supervisor starts");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn supervisor() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    command.args(["supervise", "--timeout-s=180"]);
    command
}

#[track_caller]
fn assert_fails_for_curl(line: &str) {
    let (has_passed, output) = run_as_test(&mut supervisor(), line);
    assert!(!has_passed && output.contains("add `needs!(Curl)`"), "{line}: {output}");
}

#[test]
fn an_undeclared_tool_fails_a_test_even_if_the_test_ignores_its_failure() {
    assert_fails_for_curl("curl --version");
    assert_fails_for_curl("curl --version > /dev/null 2>&1 || true");
}

#[test]
fn an_undeclared_tool_is_noticed_by_its_absolute_path_and_in_an_isolated_task() {
    if !is_privileged() {
        return;
    }
    assert_fails_for_curl("! /usr/bin/curl --version");
    assert_fails_for_curl(
        "unshare --mount --net --pid --fork sh -c 'mount -o remount,bind,ro /usr/bin
         setpriv --reuid 65534 env -i /bin/sh -c \"curl --version\"'; true",
    );
}

#[test]
fn a_program_that_the_list_lacks_is_not_found() {
    let dir = tempfile::tempdir().unwrap();
    write_script(dir.path().join("unlisted"), "#!/bin/sh\n");
    let path = format!("{}:{}", dir.path().display(), env::var("PATH").unwrap());
    let (has_passed, output) = run_as_test(supervisor().env("PATH", path), "unlisted");
    assert!(!has_passed && output.contains("unlisted: not found"), "{output}");

    let (has_passed, output) =
        run_as_test(&mut supervisor(), "IFS=:; for dir in $PATH; do ls $dir; done");
    assert!(has_passed && output.lines().any(|name| name == "cat"), "{output}");
    for name in output.lines() {
        let mut known = ToolDirectory::known_programs();
        assert!(known.any(|program| program.rsplit('/').next() == Some(name)), "{name}");
    }
}

#[test]
fn a_tool_runs_if_the_test_or_its_suite_has_declared_it() {
    needs!(Curl);
    assert!(Command::new("curl").arg("--version").output().unwrap().status.success());
    let (has_passed, output) = run_as_test(supervisor().arg("--declare=Curl"), "curl --version");
    assert!(has_passed, "{output}");
}

#[test]
fn a_tool_is_missing_unless_the_machine_has_all_its_programs() {
    let machine = tempfile::tempdir().unwrap();
    let install = |program: &'static str| {
        write_script(machine.path().join(program), "#!/bin/sh\n");
        (program, machine.path().join(program))
    };
    let path = machine.path().join("tools");
    fs::create_dir(&path).unwrap();
    let directory = ToolDirectory::create(&path, &["git", "redis-cli"].map(install)).unwrap();
    let runs = |program| Command::new(path.join(program)).output().unwrap().status.success();
    assert!(!runs("git"));
    for _ in 0..2 {
        assert!(directory.add(Tool::Git).unwrap() && runs("git"));
    }
    assert!(!directory.add(Tool::Redis).unwrap() && !runs("redis-cli"));
}

#[test]
fn a_dynamically_linked_busybox_does_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let installed = [("/bin/busybox", env::current_exe().unwrap())];
    let directory = ToolDirectory::create(dir.path(), &installed).unwrap();
    assert!(!directory.add(Tool::Busybox).unwrap());
}
