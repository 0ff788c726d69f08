//! Whatever becomes of a test or of the runner, nothing of the test is left.

use std::{
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
    process::{Command, Stdio},
};

use headroom_harness::cgroups;
use headroom_test_support::missing_privilege;

/// It leaves a process in another session, and with root a cgroup. Then it prints its pid, that process and its network.
const LEAKY_TEST: &str = r#"
    setsid sleep 1000 &
    [ -z "$0" ] || mkdir "$0/headroom-test-$$-left" || exit
    echo $$ $! $(readlink /proc/self/ns/net)
"#;

#[test]
fn nothing_outlives_an_exit_a_timeout_or_the_runner() {
    let is_privileged = missing_privilege().is_none();
    let cgroup = if is_privileged { cgroups::mount_points().remove(0) } else { "".into() };
    for (ending, timeout_s, words) in
        [("exit 3", 600, "exited with 3"), ("wait", 3, "timed out"), ("wait", 600, "interrupted")]
    {
        let mut runner = Command::new("sh");
        runner.args(["-c", r#""$@"; exit"#, "sh", env!("CARGO_BIN_EXE_xtask"), "supervise"]);
        runner.arg(format!("--timeout-s={timeout_s}"));
        runner.args(["--", "sh", "-c", &format!("{LEAKY_TEST}{ending}")]).arg(&cgroup);
        let mut runner = runner.stderr(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(runner.stderr.take().unwrap());
        let mut said = String::new();
        output.read_line(&mut said).unwrap();
        if words == "interrupted" {
            runner.kill().unwrap();
        }
        output.read_to_string(&mut said).unwrap();
        assert!(!runner.wait().unwrap().success() && said.contains(words), "{said}");
        let [test, leaked, network, ..] = Vec::from_iter(said.split_whitespace())[..] else {
            panic!("{said}")
        };
        assert!(!Path::new("/proc").join(leaked).exists(), "{said}");
        assert!(cgroups::with_prefix(&format!("headroom-test-{test}-")).is_empty());
        assert_eq!(
            Path::new("/proc/self/ns/net").read_link().unwrap() != Path::new(network),
            is_privileged
        );
    }
}
