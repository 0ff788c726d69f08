//! The loop of a sweep: submit a table, see which rows have failed, repair them, and fetch the results.

use super::{SMALL, exit_code, in_workspace, inspect, submit, try_submit};
use headroom_test_support::needs;
use headroom_tests::{Cluster, Done};
use std::fs;

/// `line` is split at its spaces.
fn headroom(cluster: &Cluster, line: &str) -> Done {
    in_workspace(cluster, &line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_failed_row_is_shown_repaired_and_fetched() {
    needs!(Git);
    let Some(cluster) = Cluster::quick() else { return };
    let dir = cluster.workspace.path();
    let read = |path: &str| fs::read_to_string(dir.join(path)).unwrap_or_default();
    fs::create_dir(dir.join("code")).expect("a directory");
    let script =
        "mkdir out; echo \"$1\" > out/$HEADROOM_ROW_RUN_NAME.txt; touch a.csv b.csv c.tmp\n";
    let _ = cluster
        .workspace
        .write("code/job.sh", &format!("test $HEADROOM_ROW_RUN_NAME = one || exit 7; {script}"));
    let _ = cluster.workspace.write("code/input.csv", "");
    let _ = cluster
        .workspace
        .write("grid", "\u{feff}run name;note\r\none;\"$(exit 1); a  b\"\r\n;\r\ntwo;=1+1\r\n");
    let flags = [
        "run",
        "--name",
        "grid",
        "--each-row",
        "grid",
        "--dir",
        "code",
        "--wait",
        "-o",
        "out/{run name}.txt",
        "-o",
        "*.csv",
    ];
    let done = in_workspace(
        &cluster,
        &[&flags[..], &SMALL, &["--", "sh", "job.sh", "--note={note}"]].concat(),
    );
    assert_eq!((done.code, &*done.out), (7, "grid\n"), "{done:?}");
    for shows in [
        "inspect grid",
        "job status grid",
        "job logs grid",
        "job history grid --csv",
        "ps -a",
        "ps -a --json",
    ] {
        assert!(headroom(&cluster, shows).out.contains("run name=two note==1+1"), "{shows}");
    }
    assert_eq!(inspect(&cluster, "grid-2")["tasks"][0]["row"]["note"], "=1+1");

    let _ = cluster.workspace.write("code/job.sh", script);
    let done = headroom(&cluster, "job retry grid --failed --dir code --memory 48MiB");
    assert_eq!(
        (&*done.out, exit_code(&cluster, "grid")),
        ("starting grid-2 again\n", 0),
        "{done:?}"
    );
    assert_eq!(
        headroom(&cluster, "job history grid-2 --json").json()["tasks"][0]["memory_mib"],
        48.0
    );
    let done = headroom(&cluster, "job fetch grid results");
    assert_eq!(
        (done.code, &*read("results/1/out/one.txt")),
        (0, "--note=$(exit 1); a  b\n"),
        "{done:?}"
    );
    let fetched = ["a.csv", "b.csv", "c.tmp", "input.csv"]
        .map(|name| dir.join("results/2").join(name).exists());
    assert_eq!(fetched, [true, true, false, false]);
    let manifest = "folder,task_id,state,exit_code,run name,note\n1,grid-1,succeeded,0,one,$(exit 1); a  b\n2,grid-2,succeeded,0,two,'=1+1\n";
    assert_eq!(read("results/manifest.csv"), manifest);

    assert_eq!(headroom(&cluster, "job retry grid --array 1").out, "starting grid-1 again\n");
    assert_eq!(exit_code(&cluster, "grid"), 0);
    let done = headroom(&cluster, "job fetch grid results");
    assert!(done.code == 0 && done.err.contains("moved earlier results"), "{done:?}");
    assert_eq!(
        (headroom(&cluster, "job rm grid").code, headroom(&cluster, "inspect grid").code),
        (0, 4)
    );
}

#[test]
fn a_foreground_run_fetches_what_a_glob_matches() {
    let Some(cluster) = Cluster::quick() else { return };
    let script =
        "mkdir -p out/deep; touch out/deep/a.png out/b.png out/c.txt; ln -s /etc out/link.png";
    let done = try_submit(&cluster, "plots", "-o out/**/*.png", script);
    assert!(done.code == 125 && done.err.contains("not included: out/link.png"), "{done:?}");
    let exists = |name| cluster.workspace.path().join("out").join(name).exists();
    assert_eq!(
        ["deep/a.png", "b.png", "c.txt", "link.png"].map(exists),
        [true, true, false, false]
    );
    let done = try_submit(&cluster, "none", "-o *.csv", "true");
    assert!(done.code == 125 && done.err.contains("no file matches"), "{done:?}");
    // The task's standard output and error are files of its sandbox too.
    let done = try_submit(&cluster, "all", "-o *", "true");
    assert!(done.code == 125 && done.err.contains("it wrote no *"), "{done:?}");
}

#[test]
fn a_job_is_rebound_to_a_repaired_one() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "prepare", "--queue", "exec sleep 1000");
    submit(&cluster, "report", "--after prepare", "true");
    assert_eq!(headroom(&cluster, "job delete prepare").code, 1);
    cluster.expect_success(&["job", "cancel", "prepare"]);
    assert_ne!(exit_code(&cluster, "prepare"), 0);
    submit(&cluster, "prepare", "--queue", "true");
    cluster.expect_success(&["job", "retry", "report", "--after", "prepare"]);
    assert_eq!(exit_code(&cluster, "report"), 0);
}
