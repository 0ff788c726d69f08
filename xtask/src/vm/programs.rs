//! The programs for the virtual machine: test programs and the product, from a normal debug build.

use std::{fs, path::PathBuf, process::Stdio};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::workspace;

/// Filters for the agent's unit tests that use the kernel.
const AGENT_FILTERS: [&str; 5] =
    ["files::", "network::", "pressure_events::", "probe::", "supervisor::"];
/// Modules of `agent/tests/all` without tests.
const AGENT_HELPERS: [&str; 3] = ["http", "main", "support"];
/// Whole-product tests that depend on the kernel.
const PRODUCT: [&str; 10] = [
    "task_exit",
    "metrics",
    "lending",
    "degraded",
    "limits",
    "memory",
    "promotion",
    "restart_agent",
    "sandboxes",
    "unified",
];
/// A filter also matches in the middle of a name, and the guest lacks the programs and bridges of the reference cluster.
const WITHOUT_REFERENCE_CLUSTER: &str = "--skip=lent_servers::";
/// Filters for the Docker tests that depend on the kernel. There are few, because a Docker daemon
/// starts slowly in emulation.
const DOCKER_FILTERS: [&str; 2] = ["docker::a_command_runs", "docker::exceeding_the_memory_limit"];

/// A test program with its arguments.
#[derive(Debug)]
pub(super) struct Run {
    /// The name for people, such as `agent/containers`.
    pub(super) name: String,
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
}

/// Builds everything and lists the programs to run.
pub(super) fn build(only: Option<&str>, filter: Option<&str>) -> Result<Vec<Run>> {
    let built = cargo(&["build", "--profile=test", "--bins", "--tests"])?;
    let mut runs: Vec<Run> =
        built.lines().flat_map(|line| runs_of(line, only, filter).unwrap_or_default()).collect();
    runs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(runs)
}

/// Builds and returns cargo's messages.
fn cargo(arguments: &[&str]) -> Result<String> {
    let mut command = workspace::cargo();
    command.args(arguments).args(["--quiet", "--message-format", "json-render-diagnostics"]);
    command.stderr(Stdio::inherit());
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Converts cargo's message `compiler-artifact` to runs, one for each selected module of a test binary.
fn runs_of(message: &str, only: Option<&str>, filter: Option<&str>) -> Option<Vec<Run>> {
    let message: Value = serde_json::from_str(message).ok()?;
    if message["profile"]["test"] != true {
        return None;
    }
    let program = PathBuf::from(message["executable"].as_str()?);
    let target = &message["target"];
    let (name, kind) = (target["name"].as_str()?, target["kind"][0].as_str()?);
    let package = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
    let run = |name: String, module: &str, own: &[&str]| {
        let arguments = match (filter, own) {
            // Filters add up, so a second one cannot narrow the module.
            (Some(filter), _) => vec![filter.to_owned()],
            (None, []) => vec![format!("{module}::")],
            (None, own) => own.iter().map(|&own| own.to_owned()).collect(),
        };
        Run { name, program: program.clone(), arguments }
    };
    let mut runs: Vec<_> = match (package.strip_prefix(workspace::root()).ok()?.to_str()?, kind) {
        ("agent/cgroups", "lib") => vec![run("agent/cgroups/unit".to_owned(), "tests", &[])],
        (package @ ("agent" | "agent/measure" | "agent/runtime"), "lib") => {
            vec![run(format!("{package}/unit"), "", &AGENT_FILTERS)]
        }
        ("agent", "test") => {
            let files = fs::read_dir(package.join("tests/all")).ok()?.flatten();
            let names = files.filter_map(|file| file.file_name().into_string().ok());
            let modules = names.filter_map(|name| Some(name.strip_suffix(".rs")?.to_owned()));
            let modules = modules.filter(|module| !AGENT_HELPERS.contains(&module.as_str()));
            modules.map(|module| run(format!("agent/{module}"), &module, &[])).collect()
        }
        ("tests", "test") if name == "product" => {
            let modules = PRODUCT.map(|module| {
                let own = [&format!("{module}::"), WITHOUT_REFERENCE_CLUSTER];
                run(format!("product/{module}"), module, &own)
            });
            modules
                .into_iter()
                .chain([run("product/docker".to_owned(), "", &DOCKER_FILTERS)])
                .collect()
        }
        _ => return None,
    };
    runs.retain(|run| only.is_none_or(|only| run.name.contains(only)));
    runs.truncate(if filter.is_some() { 1 } else { usize::MAX });
    Some(runs)
}
