//! Chooses between io_uring and pread by measuring both on this machine's own files.
//!
//! Neither is faster everywhere, because formatting a cgroup file takes longer than the system call
//! that io_uring saves.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::uring::{BATCH_FILES, BUFFER_BYTES, Ring};

/// Number of measurements for each backend. The median counts.
const ROUNDS: usize = 41;
/// Number of files in the measured batch: about what an agent with ten tasks reads.
const MEASURED_FILES: usize = 48;
/// io_uring must take less than this share of pread's time. It costs memory, and some hosts monitor
/// its use.
const URING_MAX_SHARE: f64 = 0.9;

/// How files are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// One io_uring submission per batch.
    Uring,
    /// One pread per file.
    Pread,
}

/// The operator's choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Choice {
    /// The faster one on this machine.
    #[default]
    Auto,
    /// io_uring, if the kernel allows it.
    Uring,
    /// pread.
    Pread,
}

/// The backend in use, and the measurements behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChoiceReport {
    /// The backend in use.
    pub backend: Backend,
    /// The operator's choice.
    pub choice: Choice,
    /// Median time of a batch with pread, if measured.
    pub pread_batch_ns: Option<u64>,
    /// Median time of a batch with io_uring, if measured.
    pub uring_batch_ns: Option<u64>,
    /// Number of files in the measured batch.
    pub batch_files: usize,
    /// Why it was chosen.
    pub reason: String,
}

impl fmt::Display for ChoiceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ns = |ns: Option<u64>| ns.map_or("not measured".into(), |ns| format!("{ns} ns"));
        write!(
            f,
            "{:?} ({}); a batch of {} files: pread {}, io_uring {}",
            self.backend,
            self.reason,
            self.batch_files,
            ns(self.pread_batch_ns),
            ns(self.uring_batch_ns)
        )
    }
}

/// Chooses a backend. Returns the ring if it is io_uring.
pub(super) fn choose(choice: Choice, probes: &[PathBuf]) -> (ChoiceReport, Option<Ring>) {
    let mut report = ChoiceReport {
        backend: Backend::Pread,
        choice,
        pread_batch_ns: None,
        uring_batch_ns: None,
        batch_files: 0,
        reason: "configured".into(),
    };
    if choice == Choice::Pread {
        return (report, None);
    }
    let ring = match Ring::new(BATCH_FILES as u32) {
        Ok(ring) => ring,
        Err(e) => {
            report.reason = format!("the kernel refuses io_uring: {e}");
            return (report, None);
        }
    };
    let files: Vec<File> = probes.iter().filter_map(|path| File::open(path).ok()).collect();
    if files.is_empty() {
        report.reason = format!("none of the {} files for measuring can be opened", probes.len());
    } else {
        match measure(ring, &files, &mut report) {
            Ok(ring) if choice == Choice::Uring || is_uring_faster(&report) => {
                report.backend = Backend::Uring;
                report.reason = reason(choice, "io_uring is clearly faster");
                return (report, Some(ring));
            }
            Ok(_) => report.reason = "io_uring is not clearly faster".into(),
            Err(e) => report.reason = format!("io_uring failed: {e}"),
        }
    }
    (report, None)
}

fn reason(choice: Choice, measured: &str) -> String {
    if choice == Choice::Auto { measured.into() } else { "configured".into() }
}

fn is_uring_faster(report: &ChoiceReport) -> bool {
    match (report.uring_batch_ns, report.pread_batch_ns) {
        (Some(uring), Some(pread)) => (uring as f64) < URING_MAX_SHARE * pread as f64,
        _ => false,
    }
}

/// Measures both backends alternately on the same batch, so that a busy moment affects both.
fn measure(mut ring: Ring, files: &[File], report: &mut ChoiceReport) -> io::Result<Ring> {
    let batch: Vec<&File> = files.iter().cycle().take(MEASURED_FILES).collect();
    let fds: Vec<i32> = batch.iter().map(|file| file.as_raw_fd()).collect();
    let mut buffer = vec![0; BUFFER_BYTES * fds.len()];
    let mut answers = vec![0; fds.len()];
    let (mut pread, mut uring) = (Vec::with_capacity(ROUNDS), Vec::with_capacity(ROUNDS));
    for _ in 0..ROUNDS {
        let started = Instant::now();
        for (file, part) in batch.iter().zip(buffer.chunks_exact_mut(BUFFER_BYTES)) {
            file.read_at(part, 0)?;
        }
        pread.push(started.elapsed().as_nanos() as u64);
        let started = Instant::now();
        ring.read(&fds, &mut buffer, BUFFER_BYTES, &mut answers)?;
        uring.push(started.elapsed().as_nanos() as u64);
        if let Some(refused) = answers.iter().find(|answer| **answer < 0) {
            return Err(io::Error::from_raw_os_error(-refused));
        }
    }
    report.batch_files = fds.len();
    report.pread_batch_ns = Some(median(&mut pread));
    report.uring_batch_ns = Some(median(&mut uring));
    Ok(ring)
}

fn median(values: &mut [u64]) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

/// Files that every Linux has. They are used at the agent's start, when there are no containers.
pub(super) fn default_probes() -> Vec<PathBuf> {
    let paths = [
        "/proc/self/stat",
        "/proc/pressure/cpu",
        "/proc/pressure/memory",
        "/proc/pressure/io",
        "/sys/fs/cgroup/cpu.stat",
        "/sys/fs/cgroup/unified/cpu.stat",
        "/sys/fs/cgroup/cpuacct/cpuacct.usage",
        "/sys/fs/cgroup/memory/memory.usage_in_bytes",
    ];
    paths.iter().map(PathBuf::from).filter(|path: &PathBuf| Path::exists(path)).collect()
}
