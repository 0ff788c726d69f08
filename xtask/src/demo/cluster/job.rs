//! The three jobs, each with a result that is checked: Spark, MPI, and a framework that speaks Mesos' API.

use super::{
    super::{
        stop,
        up::{BATCH_ROLE, Cluster},
    },
    nodes::{SCIENCE_ROLE, Share, executors},
    programs::Programs,
};
use crate::workspace;
use anyhow::{Context as _, bail};
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread::available_parallelism,
    time::{Duration, Instant},
};

const PRIMES_BELOW: &str = "3000000";
const PI_STEPS: &str = "60000000";
/// Exits with 0 if the checksum is right.
const CHECKSUM: &str = "seq 100000000 | md5sum | grep --quiet 6168c3def05b133416812cdb4682ad89";
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A running job. Dropping it ends all its processes on this side of the cluster.
pub(super) struct Job {
    pub(super) what: &'static str,
    child: Child,
    started: Instant,
    output: PathBuf,
    /// What the output of a right run contains.
    result: &'static str,
    /// How long it took, in seconds, once it has ended well.
    pub(super) took_s: Option<f64>,
}

/// Counts primes with as many executors as find a place.
pub(super) fn spark(cluster: &Cluster, programs: &Programs) -> anyhow::Result<Job> {
    let spark = &programs.spark;
    // The driver is no part of the cluster: it must not keep the web service waiting.
    let mut submit = Command::new("nice");
    submit.arg("--adjustment=10").arg(spark.home.join("bin/spark-submit"));
    submit.env("SPARK_HOME", &spark.home).env("SPARK_LOCAL_IP", "127.0.0.1");
    submit.env("PYSPARK_PYTHON", &spark.python).env("MESOS_NATIVE_JAVA_LIBRARY", &spark.libmesos);
    submit.args(["--master", &format!("mesos://{}", cluster.address())]);
    let settings = [
        format!("spark.cores.max={}", executors(available_parallelism()?.get())),
        format!("spark.mesos.role={BATCH_ROLE}"),
        format!("spark.local.dir={}", cluster.dir().display()),
        "spark.executor.cores=1".into(),
        "spark.executor.memory=512m".into(),
        "spark.task.maxFailures=100".into(),
        "spark.ui.enabled=false".into(),
    ];
    submit.args(settings.iter().flat_map(|setting| ["--conf", setting]));
    submit.arg(workspace::root().join("examples/spark/primes.py")).arg(PRIMES_BELOW);
    Job::start(
        cluster,
        "Spark counts the primes below 3 million",
        submit,
        "there are 216816 primes",
    )
}

/// Computes pi with a gang of two.
pub(super) fn mpi(cluster: &Cluster, programs: &Programs, node: &Share) -> anyhow::Result<Job> {
    let mut gang = cluster.command(&["gang", "-n", "2", "--role", SCIENCE_ROLE]);
    gang.args(["--cpus", &format!("{:.3}", node.reserved_cpus() / 2.0), "--memory", "128MiB"]);
    gang.arg("--upload").arg(workspace::root().join("examples/gangs/mpi_pi.py")).arg("--");
    gang.arg(&programs.mpi_python).args(["mpi_pi.py", PI_STEPS]);
    Job::start(cluster, "an MPI program of two ranks computes pi", gang, "pi is 3.141592654")
}

/// Computes a checksum with a framework of 70 lines.
pub(super) fn mesos(cluster: &Cluster) -> anyhow::Result<Job> {
    let mut framework = Command::new("python3");
    framework.arg(workspace::root().join("examples/mesos/run.py"));
    framework.args([cluster.address(), CHECKSUM]);
    Job::start(cluster, "a Mesos framework computes a checksum", framework, "TASK_FINISHED")
}

impl Job {
    fn start(
        cluster: &Cluster,
        what: &'static str,
        mut command: Command,
        result: &'static str,
    ) -> anyhow::Result<Self> {
        let name = what.replace(' ', "-");
        let output = cluster.dir().join(name).with_extension("out");
        let file = File::create(&output)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.process_group(0).spawn();
        let child = child.with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { what, child, started: Instant::now(), output, result, took_s: None })
    }

    /// Looks whether it has ended, and with the right result. Returns whether it has.
    pub(super) fn check(&mut self) -> anyhow::Result<bool> {
        if self.took_s.is_some() {
            return Ok(true);
        }
        let Some(status) = self.child.try_wait()? else { return Ok(false) };
        let took_s = self.started.elapsed().as_secs_f64();
        let output = fs::read_to_string(&self.output)?;
        if !status.success() || !output.contains(self.result) {
            let lines: Vec<_> = output.lines().rev().take(15).collect();
            let last = lines.into_iter().rev().collect::<Vec<_>>().join("\n");
            bail!("{}: it failed ({status}):\n{last}", self.what);
        }
        eprintln!("     {}: {took_s:.0} s", self.what);
        self.took_s = Some(took_s);
        Ok(true)
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !matches!(self.child.try_wait(), Ok(None)) {
            return;
        }
        // Spark's driver is a JVM with a Python beside it.
        let group = Pid::from_raw(self.child.id() as i32);
        let _ = killpg(group, Signal::SIGTERM);
        let ended = || Ok(self.child.try_wait()?);
        let _ = stop::wait_through("a job to end", STOP_TIMEOUT, ended);
        let _ = killpg(group, Signal::SIGKILL);
        let _ = self.child.wait();
    }
}
