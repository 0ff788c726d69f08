//! Trains models and runs an MPI program on gangs of two, by the commands of `docs/guides/gangs-and-mpi.md`.
//! `cargo xtask test ml` installs the libraries and runs these tests.

use std::{env, fs, os::unix::fs::symlink, path::Path, process::Command};

use headroom_tests::{Cluster, Settings, Started, can_run, program};

/// Directory of the Python environment, set by `cargo xtask test ml`.
const LIBRARIES: &str = "HEADROOM_ML";

/// The document's command with this script.
pub(crate) fn line(script: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let text = fs::read_to_string(root.join("docs/guides/gangs-and-mpi.md")).expect("a document");
    let text = text.replace("\\\n", "");
    let line = text.lines().find(|line| line.starts_with("headroom gang") && line.contains(script));
    line.expect("a command with the script").to_owned()
}

/// Runs the command as a reader would. Returns what each rank printed in its last line.
fn run(script: &str) -> [String; 2] {
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 64.0\n"));
    let (dir, root) = (cluster.workspace.path(), Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let libraries = env::var_os(LIBRARIES).expect("cargo xtask test ml sets it");
    symlink(Path::new(&libraries).join("venv"), dir.join("ml")).expect("a link");
    symlink(root.join("examples"), dir.join("examples")).expect("a link");
    let headroom = program("headroom");
    let programs = Path::new(headroom.get_program()).parent().expect("a folder").display();
    let mut bash = Command::new("bash");
    bash.args(["-c", &line(script)]).current_dir(dir).env("HEADROOM_ADDRESS", cluster.address());
    bash.env("PATH", format!("{programs}:{}", env::var("PATH").unwrap_or_default()));
    let done = Started::new(bash, dir).done();
    assert_eq!(done.code, 0, "{script}: {}{}", done.out, done.err);
    cluster.wait_until_empty();
    ["[0] ", "[1] "].map(|rank| {
        let last = done.out.lines().filter_map(|line| line.strip_prefix(rank)).next_back();
        last.unwrap_or_default().to_owned()
    })
}

/// Both tasks must end with the same model, which is right for nearly all rows.
fn trains(script: &str) {
    if can_run() {
        let [first, second] = run(script);
        assert!(first.starts_with("right: 0.99") && first == second, "{first}, {second}");
    }
}

#[test]
#[ignore = "cargo xtask test ml"]
fn lightgbm_trains_one_model() {
    trains("lightgbm_train.py");
}

#[test]
#[ignore = "cargo xtask test ml"]
fn xgboost_trains_one_model() {
    trains("xgboost_train.py");
}

#[test]
#[ignore = "cargo xtask test ml"]
fn an_mpi_program_needs_no_mpiexec() {
    if can_run() {
        let sums = run("mpi_sum.py");
        assert_eq!(sums, [0, 1].map(|rank| format!("rank {rank} of 2: the sum is 3")));
    }
}
