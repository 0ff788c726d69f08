//! What the jobs of driver and executors share. They are jobs of `headroom run`, with the user's directories.

use std::env;
use std::path::Path;
use std::time::Duration;

use clap::Parser;
use headroom_client::directories::{self, Marker, SharedDirectories};
use headroom_proto::v1::{JobNode, ListJobNodesRequest};

use super::error::SparkError;
use super::installation::sandbox;
use crate::client::{Client, Subject, Translate as _};
use crate::commands::run::{args::RunArgs, lent_default, plan::Plan};
use crate::failure::Failure;
use crate::user::current_user;

/// A task begins as a fork of its node's `headroom`, and finds that here, also in an image.
pub(super) const OWN_BINARY: &str = "/proc/self/exe";
/// These lead a task without an image to the user's Spark, Java and Python.
const INHERITED: [&str; 11] = [
    "CONDA_PREFIX",
    "HADOOP_CONF_DIR",
    "JAVA_HOME",
    "LD_LIBRARY_PATH",
    "PATH",
    "PYSPARK_DRIVER_PYTHON",
    "PYSPARK_PYTHON",
    "PYTHONPATH",
    "SPARK_CONF_DIR",
    "SPARK_DIST_CLASSPATH",
    "VIRTUAL_ENV",
];
pub(super) const NOT_SHARED_NOTE: &str = "headroom: no node shares this directory, so the driver and each executor \
    have their own files; keep data in a file system or store that all of them reach";
/// For a task whose program, or that program's loader, does not exist.
pub(super) const NO_PROGRAM_HINT: &str =
    "Spark needs glibc and bash there; images that are based on Alpine or BusyBox lack them";
const MAX_NAMED_NODES: usize = 3;
/// After a restart of the allocator, nodes need a moment to reconnect.
const MAX_NODE_POLLS: u32 = 10;
const NODE_POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Parser)]
struct RunLine {
    #[command(flatten)]
    run: RunArgs,
}

/// The arguments of `headroom run FLAGS -- COMMAND`.
pub(super) fn run_args(
    flags: Vec<String>,
    image: Option<&str>,
    command: &str,
) -> Result<RunArgs, Failure> {
    let mut line = vec!["run".to_owned()];
    line.extend(flags);
    if let Some(image) = image {
        line.extend([format!("--image={image}"), "--no-entrypoint".to_owned()]);
    }
    line.push(command.to_owned());
    let parsed = RunLine::try_parse_from(line).map_err(|error| {
        let text = error.to_string();
        Failure::Usage(text.lines().next().unwrap_or_default().replacen("error: ", "", 1))
    });
    Ok(parsed?.run)
}

/// Has the task run an internal command of its node's `headroom`.
pub(super) fn set_command(plan: &mut Plan, name: &str, arguments: impl Iterator<Item = String>) {
    let argv = [OWN_BINARY.to_owned(), name.to_owned()].into_iter().chain(arguments);
    plan.task.command.get_or_insert_default().argv = argv.collect();
}

/// Sets a variable of the task, unless it has one of that name.
pub(super) fn add_variable(plan: &mut Plan, name: &str, value: String) {
    plan.task.command.get_or_insert_default().environment.entry(name.to_owned()).or_insert(value);
}

pub(super) fn inherit_installation(plan: &mut Plan, spark_home: &Path) {
    add_variable(plan, "SPARK_HOME", spark_home.display().to_string());
    for name in INHERITED {
        if let Ok(value) = env::var(name) {
            add_variable(plan, name, value);
        }
    }
}

/// Where a job can run.
#[derive(Debug)]
pub(super) struct Placement {
    /// The nodes that can take it now.
    pub(super) hostnames: Vec<String>,
    /// The working directory, if the job gets it and the home. Otherwise, why it does not, unless it was not to.
    pub(super) directory: Result<String, Option<SparkError>>,
}

/// Gives the job this process's working directory and home, if any node shares the former.
pub(super) async fn place(
    plan: &mut Plan,
    shares_directory: bool,
    client: &Client,
) -> Result<Placement, Failure> {
    let here = env::current_dir().map_err(SparkError::file("find", "."))?;
    // Only one node has a sandbox.
    let is_in_sandbox = |path: &Path| sandbox().is_some_and(|sandbox| path.starts_with(sandbox));
    let directory = here.to_string_lossy().into_owned();
    let home = directories::home().filter(|home| !is_in_sandbox(Path::new(home)));
    let mut markers = Vec::new();
    if shares_directory && !is_in_sandbox(&here) {
        markers.push(Marker::new(&directory, false));
        markers.extend(home.iter().map(|home| Marker::new(home, true)));
    }
    let asked: Vec<_> = markers.iter().map(|marker| marker.0.clone()).collect();
    let request = ListJobNodesRequest {
        login: current_user(),
        directory: asked.first().cloned(),
        other_directories: asked.iter().skip(1).cloned().collect(),
        skips_slow_nodes: false,
    };
    for _ in 0..MAX_NODE_POLLS {
        let answer = client.jobs().list_job_nodes(request.clone()).await;
        let failed = |status| client.failure("cannot list the nodes", &status, Subject::Nothing);
        let cluster = answer.map_err(failed)?.into_inner();
        let is_lent = plan.framework.only_revocable
            || cluster.only_lends && lent_default::choice() != Some(false);
        let mut nodes = cluster.nodes;
        nodes.retain(|node| is_lent || !node.lends_only);
        let open = nodes.iter().filter(|node| node.connected && !node.is_closed);
        let mut hostnames: Vec<_> = open.map(|node| node.hostname.clone()).collect();
        if asked.is_empty() {
            return Ok(Placement { hostnames, directory: Err(None) });
        }
        if let Some(shared) = SharedDirectories::find(&asked, &nodes, is_lent) {
            hostnames.retain(|hostname| shared.hostnames.contains(hostname));
            share(plan, shared, &directory, home);
            return Ok(Placement { hostnames, directory: Ok(directory) });
        }
        if nodes.iter().any(|node| node.directory.is_some()) {
            let error = SparkError::NotShared { directory, problems: problems(&nodes, is_lent) };
            return Ok(Placement { hostnames, directory: Err(Some(error)) });
        }
        tokio::time::sleep(NODE_POLL_INTERVAL).await;
    }
    Err(SparkError::SilentNodes(directory).into())
}

fn share(plan: &mut Plan, shared: SharedDirectories, directory: &str, home: Option<String>) {
    plan.policy.hostnames = shared.hostnames;
    plan.job.later_nodes = shared.later_nodes;
    for (name, value) in shared.variables {
        add_variable(plan, name, value);
    }
    if let Some(image) = plan.task.image_mut() {
        image.directories = home.iter().cloned().chain([directory.to_owned()]).collect();
    }
    if let Some(home) = home {
        add_variable(plan, "HOME", home);
    }
}

fn problems(nodes: &[JobNode], is_lent: bool) -> String {
    let line = |node: &JobNode| {
        let problem = directories::problem(node.directory.as_ref()?, is_lent);
        Some(format!("\n{}: {problem}", node.hostname))
    };
    nodes.iter().filter_map(line).take(MAX_NAMED_NODES).collect()
}
