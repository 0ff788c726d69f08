//! `headroom doctor`: what this machine has and lacks for running tasks, what each absence costs, and the
//! command that fixes it. It needs no running cluster.

mod discard;
mod disk_limits;
mod disk_metrics;
mod free_cores;
mod isolation;
mod network;
mod page_cache;
mod running_agent;
mod trials;

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use headroom_agent::config::{Config, Flags};
use headroom_agent_cgroups::{Hierarchy, ping_systemd, uses_slices};
use headroom_agent_docker::DockerError;
use headroom_server::callers::identify_listener;
use headroom_types::report::NO_CGROUPS;
use nix::unistd::geteuid;
use serde::Serialize;

use crate::exit;
use crate::failure::Failure;
use crate::render::output::{Output, Tone};
use crate::state_dirs::default_agent_dir;

/// The first Linux that can run tasks: it has `pidfd_open`.
const LEAST_LINUX: (u32, u32) = (5, 3);
/// The first one with an idle class for whole control groups.
const IDLE_LINUX: (u32, u32) = (5, 15);
/// Where the kernel describes its own types.
const BTF: &str = "/sys/kernel/btf/vmlinux";
const BUS_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASE: &str = "/proc/sys/kernel/osrelease";
const NVIDIA_DEVICE: &str = "/dev/nvidiactl";
const NVIDIA_LIBRARY: &str = "libnvidia-ml.so.1";
/// Where Linux distributions keep the libraries of drivers.
const LIBRARIES: [&str; 4] =
    ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib"];

/// Check this machine for what Headroom needs, and show how to fix what is missing
#[derive(Debug, Args)]
#[command(after_help = "\
It checks only this machine. It creates a cgroup, loads eBPF programs and runs a script, and removes them again. If an agent runs here, it shows which owners that protects on each resource, and what has failed. `headroom why NODE` shows the same from any machine.

Exit code 1 if tasks can't run here, 0 otherwise.")]
pub(crate) struct DoctorArgs {
    /// Docker's socket [default: the agent's setting `docker_socket`]
    #[arg(long, env = "HEADROOM_DOCKER_SOCKET", value_name = "PATH")]
    docker_socket: Option<PathBuf>,
    /// The agent's settings file [default: /etc/headroom/agent.toml, if it exists]
    #[arg(long, env = "HEADROOM_AGENT_CONFIG", value_name = "FILE")]
    agent_config: Option<PathBuf>,
    /// The agent's state directory [default: the agent's setting `state_dir`]
    #[arg(long, env = "HEADROOM_AGENT_STATE_DIR", value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

/// One thing that Headroom uses.
#[derive(Debug, Serialize)]
struct Finding {
    what: &'static str,
    found: String,
    /// Empty if it is there.
    cost: &'static str,
    fix: &'static str,
    /// Whether no task can run without it.
    is_needed: bool,
}

#[derive(Serialize)]
struct Report<'a> {
    can_run_tasks: bool,
    can_lend: bool,
    agent_runs: bool,
    /// Why that agent lends nothing now.
    lending_reason: Option<String>,
    findings: &'a [Finding],
}

impl Finding {
    fn new(what: &'static str, found: impl Into<String>) -> Self {
        Finding { what, found: found.into(), cost: "", fix: "", is_needed: false }
    }

    /// It is missing, unless `is_there`.
    fn or(self, is_there: bool, cost: &'static str, fix: &'static str) -> Self {
        if is_there { self } else { Finding { cost, fix, ..self } }
    }

    fn is_there(&self) -> bool {
        self.cost.is_empty()
    }
}

pub(crate) async fn doctor(args: &DoctorArgs, output: Output) -> Result<u8, Failure> {
    let (config, unreadable) = settings(args);
    let has_slices =
        Hierarchy::detect().is_ok_and(|found| uses_slices(&found, &config.cgroup_parent));
    let answer = running_agent::ask(&config.state_dir);
    let has_cgroups = matches!(&answer, Some((_, Ok(node))) if node.lending_reason != NO_CGROUPS);
    let is_tried = geteuid().is_root() || !has_cgroups;
    let is_for_user = !geteuid().is_root() && config.state_dir == Config::default().state_dir;
    let sandboxes = if is_for_user { default_agent_dir() } else { config.state_dir.clone() };
    let findings = [
        root(geteuid().is_root()),
        kernel(&release()),
        trials::cgroups(is_tried),
        idle_class(&release()),
        there(
            "kernel types",
            BTF,
            "no metrics of how long tasks wait for a CPU",
            "install your distribution's own kernel: it has CONFIG_DEBUG_INFO_BTF",
        ),
    ];
    let others = [
        event_loop(),
        page_cache::check(),
        disk_metrics::check(&release()),
        disk_limits::check(&config.state_dir),
        free_cores::check(),
        callers(),
        docker(&config.docker_socket, has_slices).await,
    ];
    let mut findings: Vec<_> = findings
        .into_iter()
        .chain(is_tried.then(trials::ebpf))
        .chain(others)
        .chain(is_tried.then(|| trials::script(&sandboxes)))
        .chain(discard::check(&config.state_dir))
        .chain(network::check(&release(), &config))
        .chain(has_slices.then(systemd))
        .chain(gpus())
        .chain(isolation::isolation(&config))
        .chain(isolation::hidden_files(&config))
        .chain(isolation::accounts(&config))
        .chain(unreadable)
        .collect();
    trials::mark_dependents(&mut findings);
    let can_run_tasks = findings.iter().all(|it| it.is_there() || !it.is_needed);
    // The first three.
    let can_lend = findings.iter().take(3).all(Finding::is_there);
    let agent = answer.and_then(|(dir, answer)| running_agent::apply(&dir, answer, &mut findings));
    let report = Report {
        can_run_tasks,
        can_lend: can_lend || agent.as_ref().is_some_and(|agent| agent.lending),
        agent_runs: agent.is_some(),
        lending_reason: agent.filter(|agent| !agent.lending).map(|agent| agent.lending_reason),
        findings: &findings,
    };
    output.either(&report, || page(&report, output))?;
    Ok(if can_run_tasks { exit::OK } else { exit::FAILURE })
}

/// The directory itself, or the one in which it will be created.
fn nearest_existing(dir: &Path) -> &Path {
    dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/"))
}

fn page(report: &Report<'_>, output: Output) -> String {
    let mut lines = Vec::new();
    let mut explained = BTreeSet::new();
    for Finding { what, found, cost, fix, .. } in report.findings {
        let is_unconfirmed =
            !report.agent_runs && running_agent::GUARDS.iter().any(|it| it.0 == *what);
        let (word, tone) = if cost.is_empty() {
            (if is_unconfirmed { "ready" } else { "ok" }, Tone::Good)
        } else {
            ("lacks", Tone::Attention)
        };
        lines.push(format!("{} {what}: {found}", output.paint(format!("{word:6}"), tone)));
        // Several findings can have one cause.
        if !cost.is_empty() && explained.insert((cost, fix)) {
            lines.push(format!("         costs: {cost}"));
            lines.push(format!("         fix:   {fix}"));
        }
    }
    let of_agent = match &report.lending_reason {
        Some(reason) => format!("An agent runs here, and lends nothing now: {reason}."),
        None => "An agent runs here, and can lend what is idle.".to_owned(),
    };
    let verdict = match (report.can_run_tasks, report.can_lend) {
        (true, _) if report.findings.iter().any(|it| it.what == "sandboxes" && !it.is_there()) => {
            "Tasks of ordinary users can fail here until the sandboxes are fixed."
        }
        (true, _) if report.agent_runs => &of_agent,
        (false, _) => "No task can run here yet.",
        (true, false) => {
            "Tasks can run here, but without limits. A cluster that you start now lends nothing."
        }
        (true, true) => "Tasks can run here, and what they leave idle can be lent.",
    };
    if !report.findings.iter().any(|it| it.what == "agent") {
        lines.push(
            "\nNo running agent was found. --state-dir names the directory of one.".to_owned(),
        );
    }
    lines.push(format!("\n{}", output.paint(verdict, Tone::Strong)));
    lines.join("\n")
}

fn root(is_root: bool) -> Finding {
    let who = if is_root { "root" } else { "an ordinary user" };
    let cost = "a cluster that you start runs tasks only as you, without limits, and lends nothing";
    Finding::new("rights", who).or(is_root, cost, "sudo headroom up")
}

fn kernel(release: &str) -> Finding {
    let cost = "no task can start";
    let fix = "upgrade to a kernel of Linux 5.3 or later";
    let finding = Finding::new("Linux", release).or(is_from(release, LEAST_LINUX), cost, fix);
    Finding { is_needed: true, ..finding }
}

fn event_loop() -> Finding {
    let checked = headroom_linux::poller::check_io_uring();
    let found = match &checked {
        Ok(()) => "the agent waits for timers and pressure events in one ring".to_owned(),
        Err(error) => format!("the kernel refuses it: {error}"),
    };
    let cost = "next to nothing: the agent falls back to ppoll for the same events";
    let fix = "sudo sysctl kernel.io_uring_disabled=0, or allow io_uring in the seccomp profile";
    Finding::new("io_uring", found).or(checked.is_ok(), cost, fix)
}

/// Whether the kernel says whose a connection on this machine is.
fn callers() -> Finding {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let address = listener.as_ref().ok().and_then(|listener| listener.local_addr().ok());
    let is_there = address.is_some_and(|address| identify_listener(address).is_some());
    let found = if is_there {
        "the kernel identifies them"
    } else {
        "the kernel module tcp_diag is missing"
    };
    let cost = "agents and commands on this machine cannot be identified";
    let finding = Finding::new("callers", found).or(is_there, cost, "sudo modprobe tcp_diag");
    Finding { is_needed: true, ..finding }
}

fn idle_class(release: &str) -> Finding {
    let is_there = is_from(release, IDLE_LINUX);
    let found =
        if is_there { "lent work runs only while a CPU is idle" } else { "since Linux 5.15" };
    let cost = "lent work takes a little of the CPU that its owner needs";
    Finding::new("idle class", found).or(is_there, cost, "upgrade the kernel")
}

fn there(what: &'static str, path: &str, cost: &'static str, fix: &'static str) -> Finding {
    // Some kernels have the file and refuse to read it.
    let read = fs::File::open(path).and_then(|mut file| std::io::Read::read(&mut file, &mut [0]));
    let found = match &read {
        Ok(_) => path.to_owned(),
        Err(error) => format!("{path}: {error}"),
    };
    Finding::new(what, found).or(read.is_ok(), cost, fix)
}

/// The agent's settings. If they cannot be read: the defaults, and a finding that says so.
fn settings(args: &DoctorArgs) -> (Config, Option<Finding>) {
    let flags = Flags {
        config: args.agent_config.clone(),
        state_dir: args.state_dir.clone(),
        cgroup_parent: std::env::var("HEADROOM_CGROUP_PARENT").ok(),
        ..Flags::default()
    };
    let (mut config, unreadable) = match Config::load(&flags) {
        Ok(config) => (config, None),
        Err(error) => {
            let cost = "the checks above assume the default settings";
            let fix = "correct the file, or run `sudo headroom doctor` if you may not read it";
            (
                Config::default(),
                Some(Finding::new("settings", error.to_string()).or(false, cost, fix)),
            )
        }
    };
    config.docker_socket = args.docker_socket.clone().unwrap_or(config.docker_socket);
    if let Ok(members) = headroom_agent::link::membership::MemberFile::read(&config) {
        config = config.with_allocators(members.allocators());
    }
    (config, unreadable)
}

async fn docker(socket: &Path, has_slices: bool) -> Finding {
    let Some(error) = headroom_agent_docker::absence(socket, has_slices).await else {
        return Finding::new("Docker", socket.display().to_string());
    };
    let cost = "no tasks in Docker containers; all others run";
    let (cost, fix) = match &error {
        DockerError::Denied { .. } => (
            "nothing if the agent runs as root, but you cannot check Docker",
            "sudo headroom doctor",
        ),
        DockerError::Away { .. } if socket.exists() || has_dockerd() => {
            (cost, "sudo systemctl start docker")
        }
        DockerError::Away { .. } => (cost, "sudo apt install docker.io"),
        _ => (cost, "change the setting that is named above"),
    };
    Finding::new("Docker", error.to_string()).or(false, cost, fix)
}

fn has_dockerd() -> bool {
    ["/usr/bin", "/usr/sbin", "/usr/local/bin"]
        .iter()
        .any(|dir| Path::new(dir).join("dockerd").exists())
}

/// On hosts where the agent's cgroups are slices.
fn systemd() -> Finding {
    let answer = ping_systemd(BUS_TIMEOUT);
    let found = answer.clone().err().unwrap_or_else(|| "the agent's cgroups are slices".to_owned());
    let cost =
        "no tasks in Docker containers if Docker uses the cgroup driver systemd; all others run";
    let fix = "sudo systemctl start dbus (package: dbus)";
    Finding::new("systemd", found).or(answer.is_ok(), cost, fix)
}

/// Nothing if the machine has no GPU of NVIDIA.
fn gpus() -> Option<Finding> {
    let has_library = LIBRARIES.iter().any(|dir| Path::new(dir).join(NVIDIA_LIBRARY).exists());
    let found =
        if has_library { NVIDIA_LIBRARY.to_owned() } else { format!("no {NVIDIA_LIBRARY}") };
    let fix = "install the whole driver, such as the package nvidia-driver";
    let finding = Finding::new("GPUs", found).or(has_library, "its GPUs are not offered", fix);
    Path::new(NVIDIA_DEVICE).exists().then_some(finding)
}

fn release() -> String {
    fs::read_to_string(RELEASE).map(|text| text.trim().to_owned()).unwrap_or_default()
}

/// Whether a kernel's release, such as `6.1.0-18-amd64`, is this version or a later one.
fn is_from(release: &str, least: (u32, u32)) -> bool {
    let mut parts = release.split(|letter: char| !letter.is_ascii_digit());
    let mut next = || parts.next().and_then(|part| part.parse().ok());
    matches!((next(), next()), (Some(major), Some(minor)) if (major, minor) >= least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        assert!(is_from("5.15.0-91-generic", IDLE_LINUX) && is_from("6.1", IDLE_LINUX));
        assert!(!is_from("5.4.0", IDLE_LINUX) && !is_from("", LEAST_LINUX));
    }

    #[tokio::test]
    async fn docker_is_checked_at_the_agents_socket() {
        let dir = tempfile::tempdir().unwrap();
        let (file, socket) = (dir.path().join("agent.toml"), dir.path().join("docker.sock"));
        fs::write(&file, format!("docker_socket = {socket:?}")).unwrap();
        let mut args =
            DoctorArgs { state_dir: None, docker_socket: None, agent_config: Some(file.clone()) };
        assert_eq!(settings(&args).0.docker_socket, socket);
        // A socket on which nobody listens any more.
        drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
        let stopped = docker(&socket, false).await;
        assert!(stopped.found.contains(socket.to_str().unwrap()), "{stopped:?}");
        assert_eq!(stopped.fix, "sudo systemctl start docker");
        fs::write(&file, "docker_socket = 7").unwrap();
        args.docker_socket = Some("/given".into());
        let (config, unreadable) = settings(&args);
        assert!(config.docker_socket.ends_with("given") && unreadable.is_some());
    }

    #[test]
    fn each_absence_has_its_cost_and_its_command() {
        let findings = [root(false), kernel("4.9.0"), idle_class("5.4"), root(true)];
        let report = Report {
            agent_runs: false,
            lending_reason: None,
            can_run_tasks: false,
            can_lend: false,
            findings: &findings,
        };
        let output = Output { json: false, color: false, color_errors: false };
        let page = page(&report, output);
        assert!(page.contains("sudo headroom up") && page.contains("no task can start"), "{page}");
        assert_eq!(page.matches("fix:").count(), 3, "{page}");
        assert!(page.contains("ok     rights: root"), "{page}");
    }
}
