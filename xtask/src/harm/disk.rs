//! The disk rows: PostgreSQL commits beside jobs that write, unpack and read.
//!
//! A job's speed is what the disk moves beyond the owner's own bytes. What the job has handed to the
//! page cache would count a gigabyte in one second, and then nothing.

use super::{
    job::{Job, Launcher},
    load::Load,
    loop_disk::LoopDisk,
    node::{LEND_ONLY, Node},
    options::{Contender, JobKind, Options, Row},
    paired::{Experiment, Owner, Pair, Targets, job_metric},
    report::{Line, Report},
    server::POSTGRESQL_WRITING,
    window::{Device, Meter, Window},
    workload,
};
use crate::demo::stop;
use anyhow::{Context as _, bail};
use headroom_harness::workspace::Workspace;
use nix::sys::stat::{major, minor};
use std::{
    fs,
    net::Ipv4Addr,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const JOBS: [JobKind; 4] = [JobKind::Writer, JobKind::Direct, JobKind::Unpacker, JobKind::Reader];
/// How long the owner sleeps. Rivals keep no state, so the first is enough for them.
const PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
const TRANSACTIONS_PER_S: f64 = 150.0;
const SPEED: &str = "job_percent_of_its_speed";
const SPEED_WINDOW_S: u64 = 4;
/// The C headers of the machine: thousands of small files.
const SOURCE_TREE: &str = "/usr/include";
/// Fields of a block device's `stat` file (Documentation/block/stat.rst). Sectors have 512 bytes.
const SECTORS_READ: usize = 2;
const SECTORS_WRITTEN: usize = 6;
const SECTORS_DISCARDED: usize = 13;
/// A disk that moves less between two polls is busy with the owner only.
const QUIET_SECTORS: u64 = 2_048;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The block device below a directory.
struct Disk {
    stat: PathBuf,
}

impl Disk {
    fn below(dir: &Path) -> anyhow::Result<Self> {
        let number = fs::metadata(dir)?.dev();
        let stat =
            PathBuf::from(format!("/sys/dev/block/{}:{}/stat", major(number), minor(number)));
        if !stat.exists() {
            bail!(
                "{} is on no block device: set TMPDIR to a directory on ext4 or XFS",
                dir.display()
            );
        }
        Ok(Self { stat })
    }

    fn sectors(&self) -> anyhow::Result<[u64; 3]> {
        let text = fs::read_to_string(&self.stat)?;
        let fields: Vec<u64> = text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let field = |at: usize| fields.get(at).copied().unwrap_or_default();
        Ok([SECTORS_READ, SECTORS_WRITTEN, SECTORS_DISCARDED].map(field))
    }
}

impl Device for Disk {
    fn bytes(&self) -> anyhow::Result<[u64; 2]> {
        let [read, written, _] = self.sectors()?;
        Ok([read * 512, written * 512])
    }

    /// A file system may discard the blocks of deleted files after `syncfs` has returned.
    fn settle(&self) -> anyhow::Result<()> {
        let (mut before, mut quiet_polls) = (0, 0);
        stop::wait("the disk to become quiet", SETTLE_TIMEOUT, || {
            let now: u64 = self.sectors()?.iter().sum();
            quiet_polls = if now - before < QUIET_SECTORS { quiet_polls + 1 } else { 0 };
            before = now;
            Ok((quiet_polls == 3).then_some(()))
        })
    }
}

/// The selected jobs with their input files, and the disk that they use.
struct Setup {
    /// It is mounted in the workspace, so it must be dropped first.
    _other_disk: Option<LoopDisk>,
    workspace: Workspace,
    disk: Disk,
    jobs: Vec<Job>,
}

impl Setup {
    /// `None`: no job was selected.
    fn new(row: Row, options: &Options) -> anyhow::Result<Option<Self>> {
        let kinds = options.jobs(match row {
            Row::DiskOther => &JOBS[..1],
            Row::DiskWake => &JOBS[..2],
            _ => &JOBS,
        });
        if kinds.is_empty() {
            return Ok(None);
        }
        let workspace = Workspace::new();
        let other_disk =
            (row == Row::DiskOther).then(|| LoopDisk::mount(workspace.path())).transpose()?;
        let disk = Disk::below(other_disk.as_ref().map_or(workspace.path(), |disk| &disk.0))?;
        let jobs = kinds.into_iter().map(|kind| prepare(kind, workspace.path()));
        let mut jobs: Vec<Job> = jobs.collect::<anyhow::Result<_>>()?;
        if let Some(LoopDisk(dir)) = &other_disk {
            // Many small files in a window, since the disk gets each one at once.
            let write = "dd if=/dev/zero of=file bs=1M count=200 conv=fsync status=none";
            jobs[0].script = format!("cd {} && while {write}; do :; done", dir.display());
        }
        Ok(Some(Self { _other_disk: other_disk, workspace, disk, jobs }))
    }

    /// The best of two runs, unless there is only one round: the first meets cold caches.
    fn full_speed(&self, options: &Options, job: &Job) -> anyhow::Result<f64> {
        (0..options.rounds().min(2)).try_fold(0.0, |best: f64, _| {
            Ok(best.max(speed(job, &self.without_owner(options, job, (Contender::Plain, None))?)))
        })
    }

    /// Measures a job while no owner uses the disk.
    fn without_owner(
        &self,
        options: &Options,
        job: &Job,
        (contender, node): (Contender, Option<&Node>),
    ) -> anyhow::Result<Window> {
        let meter = Meter {
            launcher: Launcher { contender, workspace: &self.workspace, node },
            load: None,
            device: Some(&self.disk),
            owner_groups: Vec::new(),
            length: options.window(SPEED_WINDOW_S),
        };
        let window = meter.beside(job).with_context(|| format!("the {} alone", job.kind))?;
        eprintln!("  {} {contender}, no owner: {window}", job.kind);
        Ok(window)
    }
}

fn prepare(kind: JobKind, dir: &Path) -> anyhow::Result<Job> {
    let input = dir.join(format!("{kind}.input")).display().to_string();
    let write = |file: &str, mib: u64| {
        format!("dd if=/dev/zero of={file} bs=1M count={mib} conv=fsync status=none")
    };
    let (preparation, work) = match kind {
        JobKind::Unpacker => (
            format!("tar -cf {input} -C {SOURCE_TREE} . && sync -f {input}"),
            format!(
                "mkdir tree && tar -xf {input} -C tree && sync -f . && rm -r tree && sync -f ."
            ),
        ),
        JobKind::Reader => (
            write(&input, workload::READ_FILE_MIB),
            format!("{} read {input}", workload::command()?),
        ),
        JobKind::Direct => (
            "true".to_owned(),
            "dd if=/dev/zero of=file bs=64k count=4000 oflag=direct conv=notrunc status=none"
                .to_owned(),
        ),
        _ => ("true".to_owned(), format!("{} && rm file", write("file", 1_024))),
    };
    if !Command::new("sh").args(["-c", &preparation]).status()?.success() {
        bail!("cannot prepare the {kind}: `{preparation}` failed");
    }
    Ok(Job::new(kind, format!("while {work}; do :; done")))
}

/// The bytes a second in the direction of the job's work.
fn speed(job: &Job, window: &Window) -> f64 {
    window.bytes_per_s[usize::from(job.kind != JobKind::Reader)]
}

fn targets(row: Row, contender: Contender) -> Targets {
    let p50_ratio = Some(1.15);
    match contender {
        Contender::Balanced | Contender::Strict if row == Row::DiskWake => {
            Targets { p99_ratio: Some(3.0), ..Targets::default() }
        }
        Contender::Balanced => {
            Targets { p50_ratio: None, p99_ratio: Some(1.5), job_percent: Some(15.0) }
        }
        Contender::Strict => Targets { p50_ratio, p99_ratio: Some(1.3), job_percent: None },
        _ => Targets::default(),
    }
}

pub(super) fn run(row: Row, options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let Some(setup) = Setup::new(row, options)? else { return Ok(()) };
    let owner =
        Owner::start(&setup.workspace, &POSTGRESQL_WRITING, Ipv4Addr::LOCALHOST.into(), None)?;
    let full_speeds = setup.jobs.iter().map(|job| setup.full_speed(options, job));
    let full_speeds = full_speeds.collect::<anyhow::Result<Vec<_>>>()?;
    for contender in options.contenders(&Contender::USUAL) {
        let pauses = PAUSES.iter().take(if contender.is_headroom() { 2 } else { 1 });
        let after = |pause: &'static Duration| {
            setup.jobs.iter().map(|job| Job { owner_pause: Some(*pause), ..job.clone() })
        };
        let jobs = if row == Row::DiskWake {
            pauses.flat_map(after).collect()
        } else {
            setup.jobs.clone()
        };
        let experiment = Experiment {
            row,
            options,
            workspace: &setup.workspace,
            jobs: &jobs,
            device: Some(&setup.disk),
            requests_per_s: TRANSACTIONS_PER_S,
        };
        for (series, full) in
            experiment.run(&owner, contender)?.into_iter().zip(full_speeds.iter().cycle())
        {
            let job = series.job;
            let percent =
                |it: &Pair| 100.0 * (speed(job, &it.beside) - speed(job, &it.alone)) / full;
            report.add(series.line((SPEED, &percent), targets(row, contender)));
        }
    }
    Ok(())
}

/// Compares each job as a contender runs it with the same job unrestricted.
pub(super) fn run_idle(row: Row, options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let Some(setup) = Setup::new(row, options)? else { return Ok(()) };
    let start =
        || Owner::start(&setup.workspace, &POSTGRESQL_WRITING, Ipv4Addr::LOCALHOST.into(), None);
    let owner = (row == Row::DiskOther).then(start).transpose()?;
    let load = owner.as_ref().map(|it| Load::start(&it.target, TRANSACTIONS_PER_S)).transpose()?;
    for contender in options.contenders(&[Contender::Balanced]) {
        // A new node each time: the unrestricted job is an owner, and a limit outlasts its owner.
        let node = || contender.is_headroom().then(|| Node::start(options, contender, LEND_ONLY));
        for job in &setup.jobs {
            let plain = || setup.without_owner(options, job, (Contender::Plain, None));
            let lent = || setup.without_owner(options, job, (contender, node().as_ref()));
            // Fields are evaluated in the order in which they are written.
            let pair = |round: u32| match round % 2 {
                0 => Ok(Pair { beside: lent()?, alone: plain()? }),
                _ => Ok(Pair { alone: plain()?, beside: lent()? }),
            };
            let pairs =
                (0..if owner.is_some() { options.rounds() } else { options.rounds.unwrap_or(2) })
                    .map(pair)
                    .collect::<anyhow::Result<Vec<_>>>();
            stop::check()?;
            let percent = |it: &Pair| 100.0 * speed(job, &it.beside) / speed(job, &it.alone);
            let least = (contender == Contender::Balanced).then_some(95.0);
            load.as_ref().map_or(Ok(()), Load::catch_up)?;
            let metric = pairs.and_then(|pairs| job_metric(&pairs, (SPEED, &percent), least));
            let line = Line::new(
                row,
                owner.as_ref().map_or("none", |it| it.name),
                &job.kind.to_string(),
                contender,
            );
            report.add(line.with(metric.map(|metric| vec![metric])));
        }
    }
    Ok(())
}
