//! A job beside the owner: started by Headroom or by one of its rivals, and removed without a trace.

use super::{
    node::Node,
    options::{Contender, JobKind},
    service::Service,
};
use crate::demo::stop;
use anyhow::{Context as _, bail};
use headroom_harness::workspace::Workspace;
use nix::unistd::syncfs;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

/// Lent work may use all idle CPUs, whatever it requests. It has no memory limit, as the rivals' jobs.
const REQUEST: [&str; 7] =
    ["--revocable", "--cpus", "0.05", "--memory", "64MiB", "--limit-memory", "65536GiB"];
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct Job {
    pub(super) kind: JobKind,
    /// Runs in an empty directory. Anything on its standard error is a failure.
    pub(super) script: String,
    /// Whether it appends a byte to the file `progress` for each finished piece of work.
    pub(super) has_progress: bool,
    /// The owner has no load for this long, from the job's start until the window.
    pub(super) owner_pause: Option<Duration>,
}

impl Job {
    pub(super) const fn new(kind: JobKind, script: String) -> Self {
        Self { kind, script, has_progress: false, owner_pause: None }
    }

    pub(super) fn label(&self) -> String {
        self.owner_pause.map_or_else(
            || self.kind.to_string(),
            |pause| format!("{}+{}s", self.kind, pause.as_secs()),
        )
    }
}

/// Who starts jobs.
#[derive(Clone, Copy)]
pub(super) struct Launcher<'a> {
    pub(super) contender: Contender,
    pub(super) workspace: &'a Workspace,
    /// Headroom's contenders need one.
    pub(super) node: Option<&'a Node>,
}

enum Process<'a> {
    Lent(&'a Node, String),
    Service(Service),
}

/// Dropping it kills the job.
pub(super) struct Running<'a> {
    process: Option<Process<'a>>,
    dir: PathBuf,
}

impl<'a> Launcher<'a> {
    /// Returns when the job's script has begun.
    pub(super) fn start(&self, job: &Job) -> anyhow::Result<Running<'a>> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let name = format!("{}-{}", job.kind, STARTED.fetch_add(1, Ordering::Relaxed));
        let script = self.workspace.write(&format!("{name}.sh"), &job.script);
        let marker = script.with_extension("dir");
        let prefix =
            if self.contender == Contender::Chrt { "chrt --idle 0 ionice -c3" } else { "" };
        let line = format!(
            "mkdir {name} && cd {name} && : > progress && pwd > {} && exec {prefix} sh {} 2> errors",
            marker.display(),
            script.display()
        );
        let mut running = Running { process: Some(self.spawn(&name, &line)?), dir: PathBuf::new() };
        let dir = || fs::read_to_string(&marker).ok()?.strip_suffix('\n').map(PathBuf::from);
        let started = stop::wait("the job to start", START_TIMEOUT, || Ok(dir()));
        running.dir = started.with_context(|| running.why_not_started())?;
        Ok(running)
    }

    fn spawn(&self, name: &str, line: &str) -> anyhow::Result<Process<'a>> {
        if let Some(node) = self.node.filter(|_| self.contender.is_headroom()) {
            node.run(name, &REQUEST, line)?;
            return Ok(Process::Lent(node, name.to_owned()));
        }
        let service = Service::start(self.workspace, name, line)?;
        if self.contender == Contender::Weights {
            service.set_lowest_weights()?;
        }
        Ok(Process::Service(service))
    }
}

impl Running<'_> {
    /// The cgroups that count its CPU time.
    pub(super) fn groups(&self) -> Vec<PathBuf> {
        match &self.process {
            Some(Process::Lent(node, _)) => node.lent_groups(),
            Some(Process::Service(service)) => service.group.dirs.clone(),
            None => Vec::new(),
        }
    }

    pub(super) fn progress(&self) -> u64 {
        fs::metadata(self.dir.join("progress")).map_or(0, |file| file.len())
    }

    pub(super) fn is_running(&mut self) -> bool {
        match &mut self.process {
            Some(Process::Lent(node, _)) => node.has_lent_tasks(),
            Some(Process::Service(service)) => service.is_running(),
            None => false,
        }
    }

    /// Whether the agent has preempted it. It must have exited.
    pub(super) fn was_preempted(&self) -> anyhow::Result<bool> {
        let Some(Process::Lent(node, name)) = &self.process else { return Ok(false) };
        let task = stop::wait("the task's last status", START_TIMEOUT, || {
            Ok(Some(node.cluster.task(name)).filter(|task| task["state"] != "running"))
        })?;
        Ok(task["reason"]
            .as_str()
            .is_some_and(|reason| reason.to_lowercase().contains("preempted")))
    }

    /// The message of its last status, if it is a lent task.
    pub(super) fn status_message(&self) -> String {
        let Some(Process::Lent(node, name)) = &self.process else { return String::new() };
        node.cluster.task(name)["message"].as_str().unwrap_or_default().to_owned()
    }

    pub(super) fn errors(&self) -> String {
        fs::read_to_string(self.dir.join("errors")).unwrap_or_default()
    }

    /// Kills the job, deletes its files, and waits until the disk has all that.
    pub(super) fn remove(mut self) -> anyhow::Result<()> {
        self.kill()?;
        remove_durably(&self.dir)
    }

    /// As [`Self::remove`], with an error if the job had exited or failed.
    pub(super) fn finish(mut self) -> anyhow::Result<()> {
        let (errors, was_running) = (self.errors(), self.is_running());
        self.remove()?;
        if let Some(error) = errors.lines().next() {
            bail!("the job failed: {error}");
        }
        if !was_running {
            bail!("the job exited or was preempted");
        }
        Ok(())
    }

    fn kill(&mut self) -> anyhow::Result<()> {
        match self.process.take() {
            Some(Process::Lent(node, name)) => node.kill_lent(&name),
            _ => Ok(()),
        }
    }

    fn why_not_started(&self) -> String {
        match &self.process {
            Some(Process::Lent(node, name)) => {
                node.headroom(&["why", name]).unwrap_or_else(|error| error.to_string())
            }
            Some(Process::Service(service)) => service.log(),
            None => String::new(),
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        // An earlier error is on its way.
        let _ = self.kill();
    }
}

fn remove_durably(dir: &Path) -> anyhow::Result<()> {
    let file_system = File::open(dir.parent().unwrap_or(dir))?;
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    Ok(syncfs(&file_system)?)
}
