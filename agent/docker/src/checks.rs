//! What is done for a container while it runs: its checks and its time limit. What `supervisor/checks`
//! does for processes of the node is done here by asking Docker, and from within the container's network.

use std::cell::RefCell;
use std::convert::Infallible;
use std::fs::File;
use std::future::pending;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::thread;
use std::time::Duration;

use bollard::models::ExecConfig;
use headroom_agent_core::termination::EndCause;
use headroom_agent_runtime::{
    containers::{Check, CheckKind, Command, HealthCheck, Monitoring},
    outputs::Output,
    supervisor::{CheckLog, CheckResults, Members, enforce_hours_end, run_check, timeout},
};
use headroom_linux::log_line;
use headroom_types::task_status::CheckResult;
use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::main_process::is_ending;
use super::{Daemon, DockerError};

/// Is over when the container must end, for this reason.
pub(super) type Duty = Pin<Box<dyn Future<Output = EndCause>>>;

/// Who looks at a container.
pub(super) struct CheckRunner {
    pub(super) daemon: Daemon,
    /// The container's.
    pub(super) name: String,
    /// The container's first process.
    pub(super) main: i32,
    pub(super) members: Members,
    /// The container's network namespace; `None` on the node's network.
    pub(super) network: Option<File>,
    /// Gets the output of failed checks.
    pub(super) stderr: Output,
}

/// The duties for a container that has just started; `dir`: its documents.
pub(super) fn begin(dir: PathBuf, monitoring: Monitoring, runner: CheckRunner) -> Duty {
    Box::pin(async move {
        let results = RefCell::new(CheckResults::new(&dir, &monitoring));
        tokio::select! {
            () = overdue(monitoring.max_completion_ms) => EndCause::Overdue,
            () = until_unhealthy(&runner, monitoring.health.as_ref(), &results) => EndCause::Unhealthy,
            never = check_forever(&runner, monitoring.check.as_ref(), &results) => match never {},
            never = watch_hours(&dir) => match never {},
        }
    })
}

async fn watch_hours(dir: &Path) -> Infallible {
    loop {
        sleep(enforce_hours_end(dir)).await;
    }
}

async fn overdue(most_ms: Option<u64>) {
    match most_ms {
        Some(ms) => sleep(Duration::from_millis(ms)).await,
        None => pending().await,
    }
}

async fn until_unhealthy(
    runner: &CheckRunner,
    health: Option<&HealthCheck>,
    results: &RefCell<CheckResults>,
) {
    let Some(health) = health else { return pending().await };
    let (mut pause_ms, mut log) = (health.check.delay_ms, CheckLog::default());
    loop {
        sleep(Duration::from_millis(pause_ms)).await;
        if let Some(found) = runner.check_once(&health.check, &mut log).await
            && results.borrow_mut().is_well(found.is_success())
        {
            return;
        }
        pause_ms = health.check.interval_ms;
    }
}

async fn check_forever(
    runner: &CheckRunner,
    check: Option<&Check>,
    results: &RefCell<CheckResults>,
) -> Infallible {
    let Some(check) = check else { return pending().await };
    let (mut pause_ms, mut log) = (check.delay_ms, CheckLog::default());
    loop {
        sleep(Duration::from_millis(pause_ms)).await;
        if let Some(found) = runner.check_once(check, &mut log).await {
            results.borrow_mut().found(found);
        }
        pause_ms = results.borrow().interval_ms(check);
    }
}

impl CheckRunner {
    /// The result of one check. `None`: the check says nothing about the task, because Docker did not answer or the
    /// container ended meanwhile.
    pub(super) async fn check_once(
        &self,
        check: &Check,
        log: &mut CheckLog,
    ) -> Option<CheckResult> {
        let (timeout, mut output) = (timeout(check), Vec::new());
        let found = match &check.kind {
            CheckKind::Command { .. } => self.run(&check.kind, timeout, &mut output).await,
            kind => Some(self.check_from_within(kind, timeout).await),
        };
        let found = found.filter(|found| found.is_success() || !is_ending(self.main))?;
        log.record(found.is_success(), &output, &self.stderr);
        Some(found)
    }

    async fn run(
        &self,
        kind: &CheckKind,
        timeout: Duration,
        output: &mut Vec<u8>,
    ) -> Option<CheckResult> {
        let command = command_of(kind);
        let group = self.members.promoted_to(self.main);
        match self.daemon.exec(&self.name, command, output, timeout, group).await {
            Ok(code) => Some(CheckResult::Command(code)),
            Err(error @ DockerError::Away { .. }) => {
                log_line!("cannot run a check: {error}");
                None
            }
            Err(error) => {
                log_line!("cannot run a check: {error}");
                Some(CheckResult::Command(None))
            }
        }
    }

    /// Runs on a new thread, because a thread that has entered a network stays in it.
    async fn check_from_within(&self, kind: &CheckKind, timeout: Duration) -> CheckResult {
        let nothing = kind.nothing();
        let Ok(network) = self.network.as_ref().map(File::try_clone).transpose() else {
            return nothing;
        };
        let (found, answer) = oneshot::channel();
        let kind = kind.clone();
        let looking = thread::Builder::new().spawn(move || {
            let entered = network.map(|network| setns(network.as_fd(), CloneFlags::CLONE_NEWNET));
            let _ = match entered.transpose() {
                Ok(_) => found.send(run_check(&kind, timeout)),
                Err(error) => {
                    log_line!("cannot run a check: cannot enter the network: {error}");
                    found.send(nothing)
                }
            };
        });
        match looking {
            Ok(_) => answer.await.unwrap_or(nothing),
            Err(_) => nothing,
        }
    }
}

/// As Docker runs it: in the container's environment and working directory.
fn command_of(kind: &CheckKind) -> ExecConfig {
    let CheckKind::Command { command, env, user } = kind else { return ExecConfig::default() };
    let words = match command {
        Command::Shell(line) => vec!["/bin/sh".into(), "-c".into(), line.clone()],
        Command::Argv(words) => words.clone(),
    };
    ExecConfig {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(words),
        env: Some(env.iter().map(|(name, value)| format!("{name}={value}")).collect()),
        user: user.clone(),
        ..ExecConfig::default()
    }
}
