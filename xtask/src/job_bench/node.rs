//! An allocator and an agent with default settings.

use anyhow::{Context as _, Result, ensure};
use headroom_harness::cluster::{Cluster, Settings};
use std::{fs, path::PathBuf, time::Instant};

/// The unit of times in /proc (proc_pid_stat(5)).
const TICKS_PER_SECOND: f64 = 100.0;

/// The flags of a job on lent resources.
pub(super) const BORROWER: [&str; 5] = ["--revocable", "--user", "nobody", "--role", "lab"];

pub(super) struct Node {
    pub(super) cluster: Cluster,
    /// The variables of the signed-in user whose commands these are. Empty: they are root's.
    user: Vec<(&'static str, PathBuf)>,
}

impl Node {
    pub(super) fn start() -> Self {
        Self { cluster: Cluster::start_separately(&Settings::default()), user: Vec::new() }
    }

    /// A node that only lends, once it has run an isolated task.
    pub(super) fn start_lending() -> Result<Self> {
        let cluster = Cluster::start_separately(&Settings::default().agent("lend_only = true\n"));
        // Those who could log in on the node are not isolated.
        let token = cluster
            .expect_success(&["token", "create", "ann", "--role", "lab", "--user", "nobody"]);
        let user = vec![
            ("HEADROOM_CREDENTIAL", cluster.workspace.write("token", &token)),
            ("HEADROOM_CA", cluster.workspace.write("ca", &cluster.expect_success(&["ca"]))),
        ];
        let node = Self { cluster, user };
        // Only in its own PID namespace does a task have so low an ID.
        node.time(
            &[&["run", "--timeout", "5m"], &BORROWER[..], &["--", "sh", "-c", "[ $$ -lt 10 ]"]]
                .concat(),
        )?;
        Ok(node)
    }

    /// Runs `headroom`, which must succeed. Returns its seconds and its output.
    pub(super) fn time(&self, line: &[&str]) -> Result<(f64, String)> {
        crate::demo::stop::check()?;
        let began = Instant::now();
        let output = self.cluster.command(line).envs(self.user.clone()).output()?;
        let (seconds, errors) = (began.elapsed().as_secs_f64(), output.stderr);
        ensure!(output.status.success(), "{line:?}: {}", String::from_utf8_lossy(&errors));
        Ok((seconds, String::from_utf8(output.stdout)?))
    }

    /// From the submission until `wait` returns. `rest`: further flags, and the command.
    pub(super) fn seconds_for_array(
        &self,
        name: &str,
        (tasks, cpus): (u32, &str),
        rest: &[&str],
    ) -> Result<f64> {
        let indices = format!("1-{tasks}");
        let submit = [&["run", "--name", name, "--array", &indices, "--cpus", cpus], rest].concat();
        let seconds = self.time(&submit)?.0 + self.time(&["wait", name])?.0;
        let record: serde_json::Value =
            serde_json::from_str(&self.time(&["inspect", name, "--json"])?.1)?;
        ensure!(record["counts"]["succeeded"] == tasks, "not all tasks have run: {record}");
        Ok(seconds)
    }

    pub(super) fn allocator_peak_mib(&self) -> Result<f64> {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.cluster.allocator().pid()))?;
        let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        Ok(kib.context("a process has a peak")?.parse::<f64>()? / 1024.0)
    }

    pub(super) fn allocator_cpu_seconds(&self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.cluster.allocator().pid()))?;
        let (_, fields) = stat.rsplit_once(')').context("a process has a name")?;
        // utime and stime.
        let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
        Ok(ticks.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
    }
}
