//! Batch jobs as users meet them: results, names, arrays, result files and the job API.

mod answers;
mod api;
mod arrays;
mod batches;
mod control;
mod differential;
mod inputs;
mod lost_nodes;
mod results;
mod sweeps;

use headroom_tests::{Cluster, Done, Json, Started, wait_for};

const SMALL: [&str; 4] = ["--cpus", "0.01", "--memory", "16MiB"];

/// `headroom run` for a shell command. `flags` are separated by spaces.
fn try_submit(cluster: &Cluster, name: &str, flags: &str, script: &str) -> Done {
    let flags: Vec<_> = flags.split_whitespace().collect();
    in_workspace(
        cluster,
        &[&["run", "--name", name], &SMALL[..], &flags, &["--", "sh", "-c", script]].concat(),
    )
}

fn submit(cluster: &Cluster, name: &str, flags: &str, script: &str) {
    let done = try_submit(cluster, name, flags, script);
    assert_eq!(done.code, 0, "{done:?}");
}

fn in_workspace(cluster: &Cluster, line: &[&str]) -> Done {
    let mut command = cluster.command(line);
    command.current_dir(cluster.workspace.path());
    Started::new(command, cluster.workspace.path()).done()
}

fn inspect(cluster: &Cluster, job: &str) -> Json {
    cluster.headroom(&["inspect", job, "--json"]).json()
}

/// Returns the record once the job is in this state.
fn wait_for_state(cluster: &Cluster, job: &str, state: &str) -> Json {
    wait_for(&format!("{job} is {state}"), || {
        Some(inspect(cluster, job)).filter(|it| it["state"] == state)
    })
}

fn exit_code(cluster: &Cluster, job: &str) -> i32 {
    cluster.headroom(&["wait", job]).code
}
