//! The page cache row: a service reads a file every second, beside a job that reads or allocates more
//! than is free. What the service must read from the disk again is its loss.

use super::{
    balloon::{self, Balloon, FILL_TIMEOUT},
    job::{Job, Launcher},
    node::{LEND_ONLY, Node},
    options::{Contender, JobKind, Options, Row},
    report::{Bound, Line, Metric, Report},
    service::Service,
    workload,
};
use crate::demo::stop;
use anyhow::bail;
use headroom_harness::workspace::Workspace;

const JOBS: [JobKind; 2] = [JobKind::Scanner, JobKind::Hog];
/// Priorities and weights do nothing for memory, so the rivals would only risk the machine.
const CONTENDERS: [Contender; 2] = [Contender::CpuOnly, Contender::Balanced];
/// In percent of all memory. Beside the hot file, 16 % are free.
const HOT_PERCENT: u64 = 10;
const JOB_PERCENT: u64 = 22;
const SCANS: u32 = 4;
const MOST_LOST_PERCENT: f64 = 5.0;
/// The kernel counts a file as active after two reads. The agent has seen that after the others.
const WARM_UP_READS: usize = 4;

/// The owner. It writes a line to its log after each read.
struct Reader {
    service: Service,
    bytes: u64,
}

impl Reader {
    fn start(workspace: &Workspace) -> anyhow::Result<Self> {
        let mib = balloon::mib(HOT_PERCENT)?;
        let line = format!(
            "dd if=/dev/zero of=hot bs=1M count={mib} conv=fsync status=none && \
             while cat hot > /dev/null; do echo >&2; sleep 1; done"
        );
        Ok(Self { service: Service::start(workspace, "hot", &line)?, bytes: mib << 20 })
    }

    /// Returns what it has read from the disk so far.
    fn wait_for_reads(&mut self, count: usize) -> anyhow::Result<u64> {
        let wanted = self.service.log().lines().count() + count;
        stop::wait("the owner to read its file", FILL_TIMEOUT, || {
            if !self.service.is_running() {
                bail!("the owner exited: {}", self.service.log().trim());
            }
            Ok((self.service.log().lines().count() >= wanted).then_some(()))
        })?;
        self.service.read_bytes()
    }
}

pub(super) fn run(
    options: &Options,
    balloon: &mut Balloon,
    report: &mut Report,
) -> anyhow::Result<()> {
    let jobs = options.jobs(&JOBS).into_iter().map(job).collect::<anyhow::Result<Vec<_>>>()?;
    if jobs.is_empty() {
        return Ok(());
    }
    balloon.inflate()?;
    let workspace = Workspace::new();
    let mut owner = Reader::start(&workspace)?;
    for contender in options.contenders(&CONTENDERS) {
        let node = contender.is_headroom().then(|| Node::start(options, contender, LEND_ONLY));
        let launcher = Launcher { contender, workspace: &workspace, node: node.as_ref() };
        for job in &jobs {
            let rounds = (0..options.rounds.unwrap_or(1)).map(|_| round(launcher, job, &mut owner));
            let rounds = rounds.collect::<anyhow::Result<Vec<_>>>();
            stop::check()?;
            let metrics = balloon.check().and(rounds).map(|rounds| metrics(&rounds, contender));
            let line = Line::new(Row::Cache, "hot file", &job.kind.to_string(), contender);
            report.add(line.with(metrics));
        }
    }
    Ok(())
}

fn job(kind: JobKind) -> anyhow::Result<Job> {
    let mib = balloon::mib(JOB_PERCENT)?;
    let work = match kind {
        // The holes of a sparse file fill the page cache as data does, and faster than any disk.
        JobKind::Scanner => format!(
            "truncate -s {mib}M file; for scan in $(seq {SCANS}); do cat file > /dev/null; done; rm file"
        ),
        _ => format!("{} allocate {mib} 5 3 > /dev/null", workload::command()?),
    };
    Ok(Job {
        kind,
        script: format!("set -e; {work}; echo >> progress"),
        has_progress: true,
        owner_pause: None,
    })
}

/// The percentage of its file that the owner lost, and whether the job was preempted.
fn round(launcher: Launcher<'_>, job: &Job, owner: &mut Reader) -> anyhow::Result<(f64, bool)> {
    let before = owner.wait_for_reads(WARM_UP_READS)?;
    let mut running = launcher.start(job)?;
    stop::wait("the job to exit", FILL_TIMEOUT, || Ok((!running.is_running()).then_some(())))?;
    let was_preempted = running.progress() == 0;
    if was_preempted && !running.was_preempted()? {
        bail!("the job neither ran to its end nor was preempted: {}", running.errors().trim());
    }
    running.remove()?;
    // The first may have begun beside the job.
    let lost = owner.wait_for_reads(2)? - before;
    Ok((100.0 * lost as f64 / owner.bytes as f64, was_preempted))
}

fn metrics(rounds: &[(f64, bool)], contender: Contender) -> Vec<Metric> {
    let is_guarded = matches!(contender, Contender::Balanced | Contender::Strict);
    let target = is_guarded.then_some(Bound::AtMost(MOST_LOST_PERCENT));
    let preempted = rounds.iter().filter(|(_, was_preempted)| *was_preempted).count();
    vec![
        Metric::new("lost_percent", rounds.iter().map(|(lost, _)| *lost), target),
        Metric::new("jobs_finished", [(rounds.len() - preempted) as f64], None),
        Metric::new("jobs_preempted", [preempted as f64], None),
    ]
}
