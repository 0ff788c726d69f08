//! `headroom up`: allocator and agent in one process, state in one directory.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use headroom_agent::config::{Config as AgentConfig, Flags as AgentFlags, Switch};
use headroom_agent::daemon::boxed;
use headroom_allocator_service::config::{Config, Overrides, find_address};
use headroom_client::Allocators;
use headroom_server::log::{self, LogFormat};
use nix::unistd::geteuid;
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::render::output::Output;
use crate::signals::Signals;
use crate::state_dirs::default_state_dir;

/// Where commands look for a cluster by default.
const USUAL: &str = "http://127.0.0.1:5050";
const WITHOUT_CGROUPS: &str = "Tasks run here, but without limits, and nothing is lent. `headroom doctor` says what is missing.";
/// How often, and after which pause, it looks whether the node is there.
const MAX_POLLS: u32 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Run a single-node cluster: allocator and agent in one process
///
/// Tasks keep running when you stop it with Ctrl-C, and are adopted when it starts again with the same state
/// directory. `headroom down` removes everything. Further settings go into files (docs/reference/settings.md).
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  headroom up\n  headroom up --state-dir /tmp/hr --listen 127.0.0.1:6060"
)]
pub(crate) struct UpArgs {
    /// Directory for all state [default: /var/lib/headroom as root, else ~/.local/state/headroom]
    #[arg(long, env = "HEADROOM_STATE_DIR", value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Address and port for all services [default: 127.0.0.1:5050]
    #[arg(long, env = "HEADROOM_LISTEN", value_name = "ADDRESS", value_parser = find_address)]
    listen: Option<SocketAddr>,
    /// Settings of the allocator (TOML)
    #[arg(long, value_name = "FILE")]
    allocator_config: Option<PathBuf>,
    /// Settings of the agent (TOML)
    #[arg(long, value_name = "FILE")]
    agent_config: Option<PathBuf>,
    /// Parent of Headroom's cgroups
    #[arg(long, env = "HEADROOM_CGROUP_PARENT", value_name = "NAME")]
    cgroup_parent: Option<String>,
    /// Offer no guaranteed resources; only lend what this machine's other processes leave idle
    #[arg(long, env = "HEADROOM_LEND_ONLY")]
    lend_only: bool,
    /// CPUs to offer [default: all]
    #[arg(long, env = "HEADROOM_CPUS", value_parser = some_cpus)]
    cpus: Option<f64>,
    /// Measure with eBPF where the kernel allows it [default: on]
    #[arg(long, env = "HEADROOM_EBPF")]
    ebpf: Option<Switch>,
    /// Reclaim lent resources under pressure; turn off only for benchmarks [default: on]
    #[arg(long, env = "HEADROOM_RECLAIM")]
    reclaim: Option<Switch>,
    /// How long a task counts with its full request before its idle CPUs are lent [default: 10m]
    #[arg(long, env = "HEADROOM_FORECAST_YOUNG", value_parser = humantime::parse_duration)]
    forecast_young: Option<Duration>,
    /// How far ahead CPU is forecast; a third of it passes before anything is lent [default: 10m]
    #[arg(long, env = "HEADROOM_FORECAST_HORIZON", value_parser = humantime::parse_duration)]
    forecast_horizon: Option<Duration>,
    /// The share of forecasts that may be violated [default: 0.01]
    #[arg(long, env = "HEADROOM_FORECAST_TARGET", value_name = "SHARE")]
    forecast_target: Option<f64>,
    /// Format of the log [default: text]
    #[arg(long, env = "HEADROOM_LOG_FORMAT", value_enum)]
    log_format: Option<LogFormat>,
    /// Minimum log level: error, warn, info, debug or trace; modules can differ [default: info]
    #[arg(long, env = "HEADROOM_LOG")]
    log_level: Option<String>,
}

fn some_cpus(text: &str) -> Result<f64, String> {
    let cpus = text.parse::<f64>().ok().filter(|cpus| *cpus > 0.0 && cpus.is_finite());
    cpus.ok_or_else(|| "a node offers more than 0 CPUs, such as 1.5".to_owned())
}

/// The message when the cluster is ready.
#[derive(Serialize)]
struct Serving {
    address: String,
    state_dir: PathBuf,
}

pub(crate) async fn up(args: &UpArgs, output: Output) -> Result<(), Failure> {
    let state = args.state_dir.clone().unwrap_or_else(default_state_dir);
    // Supervisors have other working directories, so the path must be absolute.
    let state = std::path::absolute(state)
        .map_err(|source| Failure::Io { action: "cannot find the state directory", source })?;
    let mut config = allocator_config(args, state.join("allocator"))?;
    let mut agent = agent_config(args, state.join("agent"))?;
    config.docker_socket.clone_from(&agent.docker_socket);
    config.first_node_only_lends = agent.lend_only;
    log::init(&config.log).map_err(usage)?;
    let (mut signals, _third_signal) = Signals::listen()?;
    for dir in [&config.state_dir, &agent.state_dir] {
        crate::foreign_files::record(dir)
            .map_err(|error| start(format_args!("{}: {error}", dir.display())))?;
    }
    let running = headroom_allocator::start(&config).await.map_err(start)?;
    let address: Allocators = running.address.to_string().parse().map_err(start)?;
    agent.allocator = Some(address.clone());
    let serving = Serving { address: address.to_string(), state_dir: state };
    output.either(&serving, || {
        format!(
            "headroom serves on {}; state in {}; Ctrl-C stops it, and tasks keep running until `headroom down`",
            serving.address,
            serving.state_dir.display()
        )
    })?;
    let (ended, stop) = tokio::sync::oneshot::channel::<()>();
    tokio::spawn(welcome(address, agent.lend_only && !agent.is_strict(), output));
    let mut agent = tokio::spawn(boxed::run(agent, Box::pin(async { drop(stop.await) })));
    let mut error = None;
    let stopped = running
        .until(async {
            tokio::select! {
                _ = signals.next() => {}
                over = &mut agent => error = Some(over),
            }
            // The agent's stream must end first, so that nothing waits for it.
            drop(ended);
        })
        .await;
    if let Some(Ok(Err(error))) = error {
        return Err(start(error));
    }
    stopped.map_err(start)
}

/// Prints what to do next when the node is there, so that it stands below the log of the start.
async fn welcome(address: Allocators, lends_only: bool, output: Output) {
    if output.json {
        return;
    }
    let mut flags = if lends_only { " --here" } else { "" };
    for _ in 0..MAX_POLLS {
        let cluster = match Client::connect(&address).await {
            Ok(client) => client.cluster(false).await.ok(),
            Err(_) => None,
        };
        if let Some(agent) =
            cluster.and_then(|it| it.agents.into_iter().find(|agent| agent.connected))
        {
            if agent.total.is_some_and(|total| total.cpus < 1.0) && !lends_only {
                flags = " --cpus 0.1";
            }
            if headroom_proto::measurement_mode(&agent.rung) == "none" {
                let _ = output.line(format_args!("\n{WITHOUT_CGROUPS}"));
            }
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // Whoever has closed the output misses nothing else.
    let _ = output.line(to_paste(&address.to_string(), geteuid().is_root(), flags));
}

/// Two lines for another terminal.
fn to_paste(address: &str, is_root: bool, flags: &str) -> String {
    let at = match address {
        USUAL => String::new(),
        other => format!(" --address {other}"),
    };
    let sudo = if is_root { "sudo " } else { "" };
    let run = format!("headroom{at} run{flags} -- echo hello");
    let invite = format!("{sudo}headroom{at} invite");
    let width = run.len();
    format!(
        "\nReady. In another terminal:\n  {run}    # runs a task\n  {invite:width$}    # prints a command that adds a node\n"
    )
}

fn allocator_config(args: &UpArgs, state_dir: PathBuf) -> Result<Config, Failure> {
    Config::load(&Overrides {
        config: args.allocator_config.clone(),
        listen: args.listen,
        state_dir: Some(state_dir),
        log_format: args.log_format,
        log_level: args.log_level.clone(),
        ..Overrides::default()
    })
    .map_err(usage)
}

fn agent_config(args: &UpArgs, state_dir: PathBuf) -> Result<AgentConfig, Failure> {
    AgentConfig::load(&AgentFlags {
        config: args.agent_config.clone(),
        state_dir: Some(state_dir),
        cgroup_parent: args.cgroup_parent.clone(),
        cpus: args.cpus,
        lend_only: args.lend_only,
        ebpf: args.ebpf,
        reclaim: args.reclaim,
        forecast_young_s: args.forecast_young.map(|young| young.as_secs()),
        forecast_horizon_s: args.forecast_horizon.map(|horizon| horizon.as_secs()),
        forecast_target: args.forecast_target,
        ..AgentFlags::default()
    })
    .map_err(usage)
}

fn usage(fault: impl std::fmt::Display) -> Failure {
    Failure::Usage(fault.to_string())
}

fn start(fault: impl std::fmt::Display) -> Failure {
    Failure::Call { action: "cannot run", message: fault.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_to_paste_reach_this_cluster() {
        let usual = to_paste(USUAL, true, "");
        assert!(usual.contains("  headroom run") && usual.contains("  sudo headroom invite"));
        assert!(
            to_paste("http://127.0.0.1:6060", false, "")
                .contains("--address http://127.0.0.1:6060 run")
        );
        assert!(to_paste(USUAL, true, " --here").contains("run --here -- echo"));
    }

    #[test]
    fn a_node_without_cpus_is_refused() {
        assert_eq!(some_cpus("1.5"), Ok(1.5));
        assert!(["0", "-1", "NaN", "x"].iter().all(|text| some_cpus(text).is_err()));
    }
}
