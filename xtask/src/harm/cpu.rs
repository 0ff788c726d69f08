//! The CPU rows: servers that answer from memory, beside jobs that compute and build.

use super::{
    job::Job,
    node::Node,
    options::{Contender, JobKind, Options, Row},
    paired::{Experiment, Owner, Pair, Series, Targets},
    report::Report,
    server::{MEMCACHED, POSTGRESQL_WRITING, Server},
};
use headroom_harness::workspace::Workspace;
use std::{net::Ipv4Addr, thread::available_parallelism};

/// The servers that get a local client, and its requests in a second.
const LOCAL: [(&Server, f64); 2] = [(&MEMCACHED, 3_000.0), (&POSTGRESQL_WRITING, 150.0)];
const JOBS: [JobKind; 2] = [JobKind::Compute, JobKind::Build];
/// The share of the CPUs that a server reserves as a task.
const RESERVED: f64 = 0.9;
/// The build compiles this many functions at a time, in about a tenth of a second.
const FUNCTIONS: usize = 20;

pub(super) fn run(row: Row, options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let (workspace, cpus) = (Workspace::new(), available_parallelism()?.get());
    let jobs: Vec<_> =
        options.jobs(&JOBS).iter().map(|kind| job(*kind, &workspace, cpus)).collect();
    if jobs.is_empty() {
        return Ok(());
    }
    for server in options.servers()? {
        let local = LOCAL.into_iter().find(|(local, _)| local.name == server.name);
        let (server, requests_per_s) = match (row, local) {
            (Row::CpuLocal, Some(local)) => local,
            (Row::CpuLocal, None) => continue,
            _ => (server, server.requests_per_cpu_s * cpus as f64),
        };
        let experiment = Experiment {
            row,
            options,
            workspace: &workspace,
            jobs: &jobs,
            device: None,
            requests_per_s,
        };
        let start = || Owner::start(&workspace, server, Ipv4Addr::LOCALHOST.into(), None);
        let service = (row != Row::CpuTasks).then(start).transpose()?;
        for contender in options.contenders(&Contender::USUAL) {
            let all = match &service {
                Some(owner) => experiment.run(owner, contender)?,
                None => run_as_task(&experiment, server, contender)?,
            };
            for series in all {
                let targets = targets(contender, server, series.job);
                let percent = |pair: &Pair| 100.0 * pair.beside.share_of_idle_cpu;
                let share = ("job_percent_of_idle_cpu", &percent as _);
                report.add(series.line(share, targets));
            }
        }
    }
    Ok(())
}

/// Has Headroom start the server, on a node of which it reserves most.
fn run_as_task<'a>(
    experiment: &Experiment<'a>,
    server: &Server,
    contender: Contender,
) -> anyhow::Result<Vec<Series<'a>>> {
    let node = Node::start(experiment.options, contender, "");
    let workspace = &node.cluster.workspace;
    let (line, questions) = server.prepare(workspace.path(), Ipv4Addr::LOCALHOST.into())?;
    let cpus = format!("{:.3}", available_parallelism()?.get() as f64 * RESERVED);
    node.run(server.name, &["--cpus", &cpus, "--memory", "512MiB"], &line)?;
    let (target, groups) = (questions.wait()?, workspace.cgroups.parents());
    let owner = Owner { name: server.name, target, groups, _service: None };
    let series = experiment.run_on(Some(&node), &owner, contender);
    // After SIGKILL, PostgreSQL would leave its shared memory behind.
    let stopped = node.stop_task(server.name);
    series.and_then(|series| stopped.map(|()| series))
}

/// One worker for each CPU.
fn job(kind: JobKind, workspace: &Workspace, cpus: usize) -> Job {
    let is_build = kind == JobKind::Build;
    let worker = if is_build {
        let source = workspace.write("source.c", &source());
        let compile = format!("TMPDIR=. cc -O2 -pipe -c {} -o $cpu.o", source.display());
        format!("while {compile} && test -s $cpu.o && rm $cpu.o; do echo >> progress; done")
    } else {
        "sha256sum /dev/zero".to_owned()
    };
    let script = format!("for cpu in $(seq {cpus}); do {worker} & done; wait");
    Job { has_progress: is_build, ..Job::new(kind, script) }
}

fn source() -> String {
    let function = |number| {
        format!(
            "int f{number}(int *a, int n) {{ int s = {number}; for (int i = 0; i < n; i++) \
             for (int j = i; j < n; j++) s += a[i] > a[j] ? printf(\"%d\", s) : abs(a[j] % 7); return s; }}\n"
        )
    };
    "#include <stdio.h>\n#include <stdlib.h>\n".to_owned()
        + &(0..FUNCTIONS).map(function).collect::<String>()
}

fn targets(contender: Contender, server: &Server, job: &Job) -> Targets {
    let balanced = match job.kind {
        _ if server.name != MEMCACHED.name => 1.3,
        JobKind::Build => 1.5,
        _ => 1.05,
    };
    let (p99_ratio, job_percent) = match contender {
        Contender::Balanced => (Some(balanced), Some(90.0)),
        Contender::Strict => (Some(1.15), Some(40.0)),
        _ => (None, None),
    };
    Targets { p50_ratio: None, p99_ratio, job_percent }
}
