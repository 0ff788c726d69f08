//! The network row: nginx answers over a shaped link, beside a download and an upload.
//!
//! Three network namespaces stand for the node, a router and the far side. The router shapes both
//! directions, so the queue is outside of the node, as that of a real uplink is.

use super::{
    job::Job,
    options::{Contender, JobKind, Options, Row},
    paired::{Experiment, Owner, Pair, Targets},
    report::Report,
    server::NGINX,
    target::in_network,
    window::Device,
};
use crate::demo::stop;
use anyhow::{Context as _, bail};
use headroom_harness::workspace::Workspace;
use nix::sched::{CloneFlags, unshare};
use std::{
    fs::{self, File},
    io::{self, Read as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::fd::AsRawFd as _,
    process::{self, Command},
    sync::Arc,
    thread,
    time::Duration,
};

const JOBS: [JobKind; 2] = [JobKind::Download, JobKind::Upload];
/// Priorities and weights do nothing on a link, so the rivals would repeat `cpu-only`.
const CONTENDERS: [Contender; 3] = [Contender::CpuOnly, Contender::Balanced, Contender::Strict];
const LINK_MBIT: u32 = 100;
const QUEUE_MS: u32 = 50;
/// The answers take about a fifth of the link.
const REQUESTS_PER_S: f64 = 300.0;
const NODE: Ipv4Addr = Ipv4Addr::new(10, 38, 1, 2);
const FAR: Ipv4Addr = Ipv4Addr::new(10, 38, 2, 2);
const INTERFACE: &str = "uplink";
/// The state in /proc/net/tcp of a closed socket whose data has not all arrived.
const FIN_WAIT1: &str = "04";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The node's end of the link, which is in the namespace of this thread.
struct Link;

impl Device for Link {
    fn bytes(&self) -> anyhow::Result<[u64; 2]> {
        let table = fs::read_to_string("/proc/thread-self/net/dev")?;
        let row =
            table.lines().find_map(|line| line.trim().strip_prefix(INTERFACE)?.strip_prefix(':'));
        let fields: Vec<_> = row.unwrap_or_default().split_whitespace().collect();
        let [received, _, _, _, _, _, _, _, sent, ..] = fields[..] else {
            bail!("/proc/net/dev has no row of {INTERFACE}");
        };
        Ok([received.parse()?, sent.parse()?])
    }

    /// The kernel still sends what a killed upload had left in its socket.
    fn settle(&self) -> anyhow::Result<()> {
        stop::wait("the link to drain", DRAIN_TIMEOUT, || {
            let sockets = fs::read_to_string("/proc/thread-self/net/tcp")?;
            let is_draining = |line: &str| line.split_whitespace().nth(3) == Some(FIN_WAIT1);
            Ok((!sockets.lines().any(is_draining)).then_some(()))
        })
    }
}

pub(super) fn run(options: &Options, report: &mut Report) -> anyhow::Result<()> {
    if options.jobs(&JOBS).is_empty() {
        return Ok(());
    }
    let (node, router, far) = (new_network()?, new_network()?, Arc::new(new_network()?));
    connect(&node, &router, &far)?;
    let port = in_network(&far, serve_transfers)?;
    in_network(&node, || measure(options, report, &far, port))
}

fn measure(
    options: &Options,
    report: &mut Report,
    far: &Arc<File>,
    port: u16,
) -> anyhow::Result<()> {
    let workspace = Workspace::new();
    let owner = Owner::start(&workspace, &NGINX, NODE.into(), Some(Arc::clone(far)))?;
    let jobs: Vec<_> = options.jobs(&JOBS).into_iter().map(|kind| job(kind, port)).collect();
    let experiment = Experiment {
        row: Row::Link,
        options,
        workspace: &workspace,
        jobs: &jobs,
        device: Some(&Link),
        requests_per_s: REQUESTS_PER_S,
    };
    for contender in options.contenders(&CONTENDERS) {
        let targets = match contender {
            Contender::Balanced => {
                Targets { p50_ratio: None, p99_ratio: Some(1.3), job_percent: Some(50.0) }
            }
            _ => Targets::default(),
        };
        for series in experiment.run(&owner, contender)? {
            let direction = usize::from(series.job.kind == JobKind::Upload);
            let percent = |pair: &Pair| {
                let [alone, beside] = [pair.alone, pair.beside].map(|it| it.bytes_per_s[direction]);
                100.0 * (beside - alone) / (f64::from(LINK_MBIT) * 1e6 / 8.0 - alone)
            };
            report.add(series.line(("job_percent_of_unused_link", &percent), targets));
        }
    }
    Ok(())
}

/// One TCP connection. Its first byte asks the far side to send or to receive.
fn job(kind: JobKind, port: u16) -> Job {
    let transfer = match kind {
        JobKind::Download => "printf d >&3 && exec cat <&3 > /dev/null",
        _ => "exec cat /dev/zero >&3",
    };
    let script = format!("exec bash -c 'exec 3<> /dev/tcp/{FAR}/{port} && {transfer}'");
    Job { kind, script, has_progress: false, owner_pause: None }
}

/// Serves the jobs until the process exits. Returns the port.
fn serve_transfers() -> anyhow::Result<u16> {
    let listener = TcpListener::bind((FAR, 0))?;
    let port = listener.local_addr()?.port();
    let transfer = |mut stream: TcpStream| {
        let mut first = [0];
        stream.read_exact(&mut first)?;
        match &first {
            b"d" => io::copy(&mut File::open("/dev/zero")?, &mut stream),
            _ => io::copy(&mut stream, &mut io::sink()),
        }
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || transfer(stream));
        }
    });
    Ok(port)
}

/// It exists as long as the file, or a socket or process in it.
fn new_network() -> anyhow::Result<File> {
    let create = || {
        unshare(CloneFlags::CLONE_NEWNET).context("cannot create a network namespace")?;
        Ok(File::open("/proc/thread-self/ns/net")?)
    };
    thread::spawn(create).join().unwrap_or_else(|_| bail!("a thread panicked"))
}

fn connect(node: &File, router: &File, far: &File) -> anyhow::Result<()> {
    for (side, (network, address)) in [(1, (node, NODE)), (2, (far, FAR))] {
        let path = format!("/proc/{}/fd/{}", process::id(), network.as_raw_fd());
        let of_router = format!(
            "ip link add side{side} type veth peer name {INTERFACE} netns {path}
            ip address add 10.38.{side}.1/24 dev side{side}
            ip link set side{side} up
            tc qdisc add dev side{side} root tbf rate {LINK_MBIT}mbit burst 128kb latency {QUEUE_MS}ms
            echo 1 > /proc/sys/net/ipv4/ip_forward"
        );
        configure(router, &of_router)?;
        let of_side = format!(
            "ip link set lo up
            ip address add {address}/24 dev {INTERFACE}
            ip link set {INTERFACE} up
            ip route add default via 10.38.{side}.1"
        );
        configure(network, &of_side)?;
    }
    Ok(())
}

fn configure(network: &File, script: &str) -> anyhow::Result<()> {
    let output = in_network(network, || Ok(Command::new("sh").args(["-ec", script]).output()?))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        bail!("cannot set up the link, which needs iproute2, veth and tbf: {}", error.trim());
    }
    Ok(())
}
