//! Removes what a test process leaves behind if it is interrupted, is killed or crashes. Its
//! daemons end by themselves then (see `daemon`), but tasks, cgroups and directories remain.

use std::{
    io::Write as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::OnceLock,
};

/// Waits until its standard input is closed, which means that the test process has ended. Then
/// kills every process in the cgroups of that process's tests and removes their directories ($1*).
/// Its input names further cgroups. After an orderly end, nothing is left to remove.
const SCRIPT: &str = r#"
named=$(cat)
for round in $(seq 100); do
    groups=$(find /sys/fs/cgroup -depth -type d -path "*/$0*" 2>/dev/null; [ -z "$named" ] || ls -d $named 2>/dev/null)
    [ -n "$groups" ] || break
    for group in $groups; do
        while read -r pid; do kill -9 "$pid"; done < "$group/cgroup.procs"
        echo THAWED > "$group/freezer.state"
        rmdir "$group"
    done 2>/dev/null
    sleep 0.1
done
# A file system of a test's own, and what a Docker daemon mounts.
grep -o " $1[^ ]*" /proc/mounts | sort -r | xargs -r umount --lazy 2>/dev/null
rm -rf --one-file-system "$1"*
"#;

/// Prefix of the names of all cgroups and directories that the tests of this process create. A
/// guard process removes them. A test that mounts something must do so inside its directory.
pub(crate) fn prefix() -> &'static str {
    &guard().0
}

/// Has the guard also remove a cgroup whose name cannot have the prefix.
///
/// # Panics
/// The guard has exited.
pub fn add_cgroup(dir: &Path) {
    let mut input = guard().1.stdin.as_ref().expect("a pipe");
    input.write_all(format!("{}\n", dir.display()).as_bytes()).expect("the guard runs");
}

/// Whether this process is a guard, which exits by itself.
#[must_use]
pub fn is_guard(pid: nix::unistd::Pid) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(SCRIPT))
}

fn guard() -> &'static (String, Child) {
    static GUARD: OnceLock<(String, Child)> = OnceLock::new();
    GUARD.get_or_init(|| {
        let prefix = format!("headroom-test-{}-p", std::process::id());
        // A separate session keeps the SIGINT of Ctrl-C from the guard.
        let mut shell = Command::new("setsid");
        shell.args(["/bin/sh", "-c", SCRIPT, &prefix]).arg(std::env::temp_dir().join(&prefix));
        // The guard's input stays open until this process ends. No other process holds it, because
        // Rust closes it on exec.
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        (prefix, shell.spawn().expect("setsid and sh"))
    })
}
