//! One measurement: of the owner alone, of a job alone, or of both.

use super::{
    job::{Job, Launcher, Running},
    load::{Latency, Load},
};
use crate::demo::{cpu::CpuTimes, stop};
use anyhow::bail;
use serde::Serialize;
use std::{
    fmt,
    path::PathBuf,
    thread::available_parallelism,
    time::{Duration, Instant},
};

/// From the start of a job until the steady state.
const WARM_UP: Duration = Duration::from_secs(3);

/// The disk or link that owner and job share.
pub(super) trait Device {
    /// A counter of the bytes that it has moved for anybody, in each of two directions.
    fn bytes(&self) -> anyhow::Result<[u64; 2]>;

    /// Waits until it has done what a killed job left to it.
    fn settle(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Window {
    /// `None`: there was no load.
    pub(super) latency: Option<Latency>,
    /// Read and written, or received and sent.
    pub(super) bytes_per_s: [f64; 2],
    /// The pieces of work that the job finished.
    pub(super) progress: u64,
    /// Of the CPU time that nobody else used, the share that the job got.
    pub(super) share_of_idle_cpu: f64,
    pub(super) cpu_utilization: f64,
    /// What neither owner, job, agent nor clients used: the kernel's threads, and noise.
    pub(super) other_cpus: f64,
    /// The share of the CPU time that the hypervisor gave to other machines.
    pub(super) stolen: f64,
}

/// Takes the measurements of one contender.
pub(super) struct Meter<'a> {
    pub(super) launcher: Launcher<'a>,
    pub(super) load: Option<&'a Load>,
    pub(super) device: Option<&'a dyn Device>,
    /// The owner's cgroup in each hierarchy.
    pub(super) owner_groups: Vec<PathBuf>,
    pub(super) length: Duration,
}

impl Meter<'_> {
    pub(super) fn alone(&self, pause: Option<Duration>) -> anyhow::Result<Window> {
        if let Some((load, pause)) = self.load.zip(pause) {
            load.pause()?;
            stop::pause(pause)?;
        }
        self.with_latency(self.observe(None)?)
    }

    /// Returns when nothing is left of the job: no process, dirty page or overdue request.
    pub(super) fn beside(&self, job: &Job) -> anyhow::Result<Window> {
        self.load.filter(|_| job.owner_pause.is_some()).map_or(Ok(()), Load::pause)?;
        let running = self.launcher.start(job)?;
        stop::pause(job.owner_pause.unwrap_or(WARM_UP))?;
        let window = self.observe(Some(&running))?;
        running.finish()?;
        self.device.map_or(Ok(()), Device::settle)?;
        if job.has_progress && window.progress == 0 {
            bail!("the job did no work: it finished nothing in {} s", self.length.as_secs());
        }
        self.with_latency(window)
    }

    fn observe(&self, job: Option<&Running<'_>>) -> anyhow::Result<Window> {
        let (owner, of_job) =
            ([self.owner_groups.clone()], Vec::from_iter(job.map(Running::groups)));
        let daemons =
            self.launcher.node.iter().flat_map(|node| [&node.agent, node.cluster.allocator()]);
        let daemons: Vec<_> = daemons.map(|daemon| daemon.pid().cast_unsigned()).collect();
        let counters = || {
            let bytes = self.device.map_or(Ok([0; 2]), Device::bytes)?;
            let cpu = CpuTimes::now(&owner, &of_job, &daemons)?;
            anyhow::Ok((Instant::now(), cpu, bytes, job.map_or(0, Running::progress)))
        };
        let (start, cpu_before, bytes_before, progress_before) = counters()?;
        self.load.map_or(Ok(()), |load| load.open_window(self.length))?;
        stop::pause(self.length)?;
        let (end, cpu, bytes, progress) = counters()?;
        let cpu = cpu.since(cpu_before, available_parallelism()?.get() as f64);
        let per_s = |at: usize| (bytes[at] - bytes_before[at]) as f64 / (end - start).as_secs_f64();
        Ok(Window {
            latency: None,
            bytes_per_s: [per_s(0), per_s(1)],
            progress: progress.saturating_sub(progress_before),
            share_of_idle_cpu: cpu.lent_part_of_idle,
            cpu_utilization: cpu.utilization,
            other_cpus: cpu.others_cpus,
            stolen: cpu.stolen,
        })
    }

    fn with_latency(&self, window: Window) -> anyhow::Result<Window> {
        let latency = self.load.map(Load::latency).transpose()?;
        if latency.is_some_and(|latency| latency.served == 0) {
            bail!("the owner served nothing in {} s", self.length.as_secs());
        }
        Ok(Window { latency, ..window })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Latency { requests, p50_ms, p99_ms, .. }) = self.latency {
            write!(formatter, "p50 {p50_ms:.3} ms, p99 {p99_ms:.3} ms of {requests}; ")?;
        }
        if self.bytes_per_s != [0.0; 2] {
            let [inward, outward] = self.bytes_per_s.map(|bytes| bytes / 1e6);
            write!(formatter, "in {inward:.1} MB/s, out {outward:.1} MB/s; ")?;
        }
        let [used, job] = [self.cpu_utilization, self.share_of_idle_cpu].map(|share| share * 100.0);
        write!(
            formatter,
            "CPU {used:.0} %, job {job:.0} % of idle, others {:.2}",
            self.other_cpus
        )?;
        write!(formatter, ", steal {:.1} %", self.stolen * 100.0)
    }
}
