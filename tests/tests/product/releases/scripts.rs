//! One script gets the same output, JSON fields and exit codes from the last release and from this one.

use super::earlier_binary::EARLIER;
use headroom_harness::binaries;
use headroom_tests::{LONG, ReferenceCluster};
use std::{env, path::Path, path::PathBuf, process::Command, thread};
use tempfile::TempDir;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/upgrade");

/// Runs the script as an ordinary user of a new cluster, and returns what it has recorded.
fn record(client: &Path, daemons: &Path) -> TempDir {
    let record = TempDir::new().expect("a directory");
    let name = client.file_name().expect("a name").display();
    let installed = [
        (daemons, "/usr/local/sbin/headroom"),
        (client.parent().expect("a directory"), "/usr/local/src/client"),
        (Path::new(SCRIPTS), "/mnt/upgrade"),
        (record.path(), "/mnt/record"),
    ];
    let run = || {
        let mut cluster = ReferenceCluster::without_nodes(&installed).expect("this needs root");
        cluster.join(0, "");
        cluster.laptop.shell("root").out("chown ann /mnt/record");
        let line = format!(
            "install -D /usr/local/src/client/{name} .local/bin/headroom; HEADROOM_REVOCABLE=1 bash /mnt/upgrade/script.sh /mnt/record"
        );
        let done = cluster.laptop.shell("ann").spawn(&line).done_within(2 * LONG);
        assert_eq!(done.code, 0, "{}", done.err);
    };
    // Each cluster needs a thread with a network of its own.
    thread::scope(|scope| scope.spawn(run).join()).expect("the script");
    record
}

fn differences(old: &TempDir, new: &TempDir) -> String {
    let mut compare = Command::new("python3");
    compare.arg(Path::new(SCRIPTS).join("compare.py")).args([old.path(), new.path()]);
    let output = compare.output().expect("python3");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "cargo xtask test upgrade"]
fn a_script_gets_the_same_answers_as_from_the_earlier_binary() {
    let old = PathBuf::from(env::var_os(EARLIER).expect(EARLIER));
    let new = binaries::find("headroom");
    let expected = record(&old, &old);

    let planted = differences(&expected, &record(&Path::new(SCRIPTS).join("planted.sh"), &old));
    println!("planted:\n{planted}");
    for words in ["the exit code was 0, and is 5", ".owner is gone", "logs sum: the output was"] {
        assert!(planted.contains(words), "{words:?} was not found");
    }
    assert_eq!(planted.lines().count(), 3, "the earlier release differs from itself");

    let mut is_same = true;
    for (client, daemons) in [(&new, &new), (&old, &new), (&new, &old)] {
        let found = differences(&expected, &record(client, daemons));
        println!("{} with the daemons of {}:\n{found}", client.display(), daemons.display());
        is_same &= found.is_empty();
    }
    assert!(is_same, "a script would notice the differences above");
}
