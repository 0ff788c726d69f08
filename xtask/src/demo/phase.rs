//! One phase of the demo: the service, with or without a batch job on what it leaves idle.

use super::{
    batch::Batch,
    cpu::CpuUse,
    log::{self, Waits},
    stop,
    up::{Cluster, Node, Reclaim, terminate},
};
use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use std::{
    fmt, fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Child, ChildStdout},
    sync::mpsc,
    thread::{self, available_parallelism},
    time::Duration,
};

/// What a phase shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Alone,
    Lending,
    NoReclaim,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Alone => "1/3  the service alone",
            Self::Lending => {
                "2/3  its idle CPUs lent to a batch job, and taken back when it is busy"
            }
            Self::NoReclaim => {
                "3/3  the same, but nothing is taken back (to show what reclaim is for)"
            }
        })
    }
}

/// The service's part of the node.
const RESERVED: f64 = 0.9;
/// For the service to be known as idle before anything is lent.
const LEAD: Duration = Duration::from_secs(10);
/// From one burst to the next: long enough for lent work to have its CPUs again.
const EVERY_MS: u64 = 3_000;
const BURST_MS: u64 = 600;
/// Above this part of the node used by other programs, waits are theirs as much as ours.
/// Throttling alone shows as 0.07: the node's CPU time is counted in ticks, that of cgroups exactly.
const DISTURBED: f64 = 0.1;
/// A CPU that stands still delays a request as a whole, so much less of this moves a 99th percentile.
const MAX_STEAL: f64 = 0.03;
const SERVICE: &str = "service";
/// Seconds on an idle machine take a minute on one that others keep busy.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// After a burst, until the demo asks how much is lent. During a burst, that command would delay the requests itself.
const LENT_PAUSE: Duration = Duration::from_millis(950);

/// What to run.
pub(super) struct Phase<'a> {
    pub(super) headroom: &'a Path,
    pub(super) bursts: u32,
    pub(super) request_steps: u64,
    pub(super) kind: Kind,
}

/// One burst.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Burst {
    /// How long each request took.
    pub(super) request_ns: Vec<u64>,
}

/// The metrics of a phase. What was not measured is absent.
#[derive(Serialize)]
pub(super) struct Outcome {
    pub(super) node_cpus: f64,
    pub(super) service_reserved_cpus: f64,
    pub(super) bursts: usize,
    /// Part of the node's CPU time that was used, 0 to 1.
    pub(super) utilization: f64,
    /// CPUs that programs outside of the demo used, on average.
    pub(super) others_cpus: f64,
    /// Part of the node's CPU time that its hypervisor withheld, 0 to 1.
    pub(super) steal: f64,
    /// CPUs lent, on average.
    pub(super) lent_cpus: f64,
    /// Part of the CPU time that nobody else used which the batch job got, 0 to 1.
    pub(super) batch_part_of_idle: f64,
    pub(super) files_compressed: u64,
    pub(super) service_waits: Option<Waits>,
    pub(super) service_request_ms_p99: f64,
    /// How the agent could measure (docs/concepts/measuring.md).
    pub(super) measurement_mode: String,
    pub(super) absences: Vec<String>,
    /// Why the node did not lend at the end.
    pub(super) lending_reason: Option<String>,
}

impl Outcome {
    /// Above 1, other programs or other virtual machines have spoiled the metrics.
    pub(super) fn disturbance(&self) -> f64 {
        (self.others_cpus / (self.node_cpus * DISTURBED)).max(self.steal / MAX_STEAL)
    }

    pub(super) fn is_disturbed(&self) -> bool {
        self.disturbance() > 1.0
    }

    /// One line for a person who waits.
    pub(super) fn summary(&self) -> String {
        let p99 = self.service_waits.as_ref().and_then(|waits| waits.wait_ms_p99);
        let waits = p99.map_or("not measured".into(), |ms| format!("{ms:.1} ms"));
        format!(
            "CPU in use {:.0} %, lent {:.2} CPUs, the service's waits (p99) {waits}; other processes used {:.2} CPUs",
            self.utilization * 100.0,
            self.lent_cpus,
            self.others_cpus,
        )
    }
}

impl Phase<'_> {
    /// About how long the phase takes.
    pub(super) fn seconds(&self) -> u64 {
        let lead = if self.kind == Kind::Alone { 0 } else { LEAD.as_secs() };
        lead + u64::from(self.bursts) * EVERY_MS / 1_000 + 5
    }

    pub(super) fn run(&self) -> anyhow::Result<Outcome> {
        let cpus = available_parallelism()?.get();
        let service_reserved_cpus = cpus as f64 * RESERVED;
        let reclaim = if self.kind == Kind::NoReclaim { Reclaim::Off } else { Reclaim::On };
        let cluster = Cluster::start(self.headroom, &[Node::whole_machine(reclaim)])?;
        cluster.lend(true)?;
        let mut service = self.start_service(&cluster, service_reserved_cpus)?;
        let reported = bursts_of(service.stdout.take().context("the service has no output")?);
        let batch = if self.kind == Kind::Alone {
            None
        } else {
            stop::pause(LEAD)?;
            Batch::start(&cluster, cpus)?
        };
        fs::write(cluster.start_file(), "")?;
        let measured = self.measure(&cluster, &mut service, batch.as_ref(), &reported);
        drop(batch);
        terminate(&mut service);
        let measured = measured?;
        let agent = cluster.agent()?;
        let log = cluster.finish()?;
        let node_cpus = agent["total"]["cpus"].as_f64().unwrap_or(cpus as f64);
        let requests = measured.bursts.iter().flat_map(|burst| &burst.request_ns);
        Ok(Outcome {
            node_cpus,
            service_reserved_cpus,
            bursts: measured.bursts.len(),
            utilization: measured.cpu.utilization,
            others_cpus: measured.cpu.others_cpus,
            steal: measured.cpu.stolen,
            lent_cpus: measured.lent_cpus,
            batch_part_of_idle: measured.cpu.lent_part_of_idle,
            files_compressed: measured.files,
            service_waits: log::waits(&log, SERVICE),
            service_request_ms_p99: p99_ms(requests.copied().collect()),
            measurement_mode: agent["measurement_mode"].as_str().unwrap_or("?").to_owned(),
            absences: log::absences(&log),
            lending_reason: agent["lending_reason"]
                .as_str()
                .filter(|it| !it.is_empty())
                .map(str::to_owned),
        })
    }

    fn start_service(&self, cluster: &Cluster, cpus: f64) -> anyhow::Result<Child> {
        let xtask = std::env::current_exe()?;
        let xtask = xtask.to_str().context("the path of this program is not UTF-8")?;
        let start = cluster.start_file();
        let start = start.to_str().context("the temporary directory's path is not UTF-8")?;
        let (cpus, bursts) = (format!("{cpus:.3}"), self.bursts.to_string());
        let (every, burst) = (EVERY_MS.to_string(), BURST_MS.to_string());
        let task = ["--name", SERVICE, "--cpus", &cpus, "--memory", "256MiB", "--"];
        let program = [xtask, "demo-service", "--start", start, "--bursts", &bursts];
        let steps = self.request_steps.to_string();
        let times = ["--request-steps", &steps, "--every-ms", &every, "--burst-ms", &burst];
        let service = cluster.run(&[&task[..], &program, &times].concat())?;
        stop::wait("the service to run", START_TIMEOUT, || {
            Ok(cluster.runs(SERVICE)?.then_some(()))
        })?;
        Ok(service)
    }

    /// From the first burst to the service's end.
    fn measure(
        &self,
        cluster: &Cluster,
        service: &mut Child,
        batch: Option<&Batch>,
        told: &mpsc::Receiver<Burst>,
    ) -> anyhow::Result<Measured> {
        let first = stop::wait("the first burst", START_TIMEOUT, || Ok(told.try_recv().ok()))?;
        let (mut bursts, mut lent) = (vec![first], Vec::new());
        let before = (cluster.cpu_times()?, batch.map_or(0, Batch::files));
        let timeout = Duration::from_secs(self.seconds()) + START_TIMEOUT;
        stop::wait("the service's last burst", timeout, || {
            let ended = service.try_wait()?;
            bursts.extend(told.try_iter());
            if bursts.len() >= self.bursts as usize {
                return Ok(Some(()));
            }
            if let Some(status) = ended {
                bail!("the service ended early ({status}, {} bursts)", bursts.len());
            }
            if lent.len() < bursts.len() {
                thread::sleep(LENT_PAUSE);
                lent.push(cluster.agent()?["lent"]["cpus"].as_f64().unwrap_or(0.0));
            }
            Ok(None)
        })?;
        Ok(Measured {
            cpu: cluster.cpu_times()?.since(before.0, available_parallelism()?.get() as f64),
            lent_cpus: lent.iter().sum::<f64>() / lent.len().max(1) as f64,
            files: batch.map_or(0, Batch::files) - before.1,
            bursts,
        })
    }
}

struct Measured {
    cpu: CpuUse,
    lent_cpus: f64,
    files: u64,
    bursts: Vec<Burst>,
}

fn bursts_of(output: ChildStdout) -> mpsc::Receiver<Burst> {
    let (tell, told) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            if let Ok(burst) = serde_json::from_str(&line) {
                let _ = tell.send(burst);
            }
        }
    });
    told
}

/// The 99th percentile; 0 of nothing.
pub(super) fn p99_ms(mut ns: Vec<u64>) -> f64 {
    ns.sort_unstable();
    quantile_ms(&ns, 990)
}

/// The nearest-rank quantile of sorted times, in thousandths; 0 of nothing.
pub(super) fn quantile_ms(sorted_ns: &[u64], thousandths: usize) -> f64 {
    let rank = (sorted_ns.len() * thousandths).div_ceil(1_000);
    sorted_ns.get(rank.saturating_sub(1)).map_or(0.0, |ns| *ns as f64 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::p99_ms;

    #[test]
    fn nearest_rank() {
        assert_eq!(p99_ms((1..=20).map(|ms| ms * 1_000_000).collect()), 20.0);
        assert_eq!(p99_ms((1..=200).map(|ms| ms * 1_000_000).collect()), 198.0);
        assert_eq!(p99_ms(Vec::new()), 0.0);
    }
}
