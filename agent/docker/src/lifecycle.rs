//! The life of one container, in the supervisor's process, from when it runs (`start`) to its removal.
//!
//! Docker may stop, restart or hang meanwhile. The supervisor notices ends and kills containers without it: the kernel
//! reports the end of the first process, and the task's control group has all processes.

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::ContainerState;
use headroom_agent_core::{
    exit::{Exit, Outcome},
    termination::{EndCause, Ending},
};
use headroom_agent_runtime::supervisor::Handover;
use headroom_agent_runtime::{
    containers::state_files::KILL_FILE,
    supervisor::{
        Aborts, Fence, LEFTOVER_TIMEOUT, TemporaryInputs, output_check, requested_grace, write_exit,
    },
};
use headroom_client::exit_code::{NO_PROGRAM, NOT_EXECUTABLE};
use headroom_linux::{
    clock::{now, until},
    file::watch_readable,
    log_line,
};
use headroom_server::clock::unix_ms;
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use tokio::io::unix::AsyncFd;
use tokio::time::{sleep, timeout};

use super::Daemon;
use super::checks::Duty;
use super::job_network;
use super::main_process::MainProcess;
use super::output::Copy;
use super::start::{Container, Running};

/// Time that Docker has to report how a container ended. After that, the kernel's report counts.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How much longer it may take on kernels before 6.15: there only Docker knows the exit code, and it may be restarting.
const DAEMON_DOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two requests to a Docker daemon that does not answer.
const AWAY_PAUSE: Duration = Duration::from_secs(1);
/// How long the container's removal may delay the report of its end; the agent removes leftovers.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);
const KILLED_BEFORE: &str = "it was killed before it was started";

/// How the container ended.
struct End {
    outcome: Outcome,
    /// The kernel killed a process for the memory limit, as Docker reports.
    oom_killed: bool,
    /// Docker does not answer: it cannot remove the container now.
    is_silent: bool,
}

impl End {
    fn of(outcome: Outcome) -> End {
        End { outcome, oom_killed: false, is_silent: false }
    }
}

/// One container being supervised.
struct Life {
    container: Arc<Container>,
    signals: AsyncFd<SignalFd>,
    ending: Ending,
    /// Its checks and time limit, while it runs.
    duty: Option<Duty>,
    /// Of rank 0 of a gang.
    aborts: Option<Aborts>,
    fence: Option<Fence>,
    started_unix_ms: u64,
}

/// Runs the container of `launch`, and returns when its end is written down.
pub(crate) fn supervise(handover: Handover<'_>) -> Result<(), String> {
    let Handover { dir, launch, members, signals, outputs, aborts } = handover;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| format!("cannot start a runtime: {e}"))?;
    // Behind a pointer, or it is compiled again for each kind of tokio's schedulers.
    let supervising: Pin<Box<dyn Future<Output = _>>> = Box::pin(async {
        let signals = watch_readable(signals);
        let signals = signals.map_err(|e| format!("cannot wait for signals: {e}"))?;
        let mut life = Life {
            fence: Fence::of(dir, &launch.spec),
            container: Arc::new(Container::new(dir.to_owned(), launch, members, outputs)),
            signals,
            ending: Ending::default(),
            duty: None,
            aborts,
            started_unix_ms: unix_ms(),
        };
        let end = life.run().await;
        let (is_silent, told) = (end.is_silent, life.tell(end));
        if !is_silent {
            life.remove().await;
        }
        told
    });
    runtime.block_on(supervising)
}

impl Life {
    async fn run(&mut self) -> End {
        if self.container.dir.join(KILL_FILE).exists() {
            self.request_end(None);
            return End::of(Outcome::NotStarted(KILLED_BEFORE.into()));
        }
        let started = tokio::select! {
            started = self.container.start() => started,
            () = asked_to_end(&self.signals) => Err(String::new()),
        };
        match started {
            Ok(running) => {
                self.started_unix_ms = unix_ms();
                self.follow(running).await
            }
            // Only a kill gives no reason.
            Err(reason) if reason.is_empty() => {
                self.request_end(None);
                End::of(Outcome::NotStarted(KILLED_BEFORE.into()))
            }
            Err(reason) => End::of(Outcome::NotStarted(reason)),
        }
    }

    /// Stays with the container until it has ended.
    async fn follow(&mut self, running: Running) -> End {
        let Running { daemon, mut copy, main, duty } = running;
        let aborts = self.aborts.as_ref().and_then(Aborts::try_clone);
        self.ending.note_start(now(), self.container.launch.spec.monitoring.max_completion_ms);
        self.duty = Some(Box::pin(done_or_aborted(duty, aborts)));
        let name = self.container.name().to_owned();
        if let Some(main) = &main {
            // Docker ends the request with the container, or because it goes away itself.
            while !self.until(main, daemon.wait(&name)).await {
                if self.hear_again(main, &daemon, &mut copy).await {
                    break;
                }
            }
        }
        let end = self.learn_end(&daemon, main.as_ref()).await;
        if end.is_silent {
            copy.abandon()
        } else {
            copy.finish().await
        }
        if end.outcome == Outcome::Exited(0) && !self.ending.is_requested() {
            self.release_pmi_server().await;
        }
        end
    }

    /// Rank 0 may succeed while the others still need its server.
    async fn release_pmi_server(&mut self) {
        let Some(server) = self.aborts.take() else { return };
        server.release();
        let aborted = tokio::select! {
            aborted = timeout(Aborts::FINALIZE_TIMEOUT, server.receive()) => aborted.ok().flatten(),
            () = asked_to_end(&self.signals) => None,
        };
        if aborted.is_some() {
            self.request_end(aborted);
        }
    }

    /// Docker has stopped, and the output with it. Attaches again when Docker is back. True: the container has ended
    /// meanwhile.
    async fn hear_again(&mut self, main: &MainProcess, daemon: &Daemon, copy: &mut Copy) -> bool {
        loop {
            if self.until(main, sleep(AWAY_PAUSE)).await {
                return true;
            }
            if !copy.is_over() {
                return false;
            }
            // Docker may accept the connection long before it answers.
            let (container, mut attached) = (Arc::clone(&self.container), None);
            let attach = async { attached = Some(container.attach(daemon).await) };
            if self.until(main, attach).await {
                return true;
            }
            match attached {
                Some(Ok(again)) => copy.go_on(again, &self.container.outputs),
                Some(Err(error)) => log_line!("{error}"),
                None => {}
            }
        }
    }

    /// How the container ended, as reported by Docker, or by the kernel if Docker does not answer in time.
    async fn learn_end(&self, daemon: &Daemon, main: Option<&MainProcess>) -> End {
        let by_kernel = || main.and_then(MainProcess::exit_code).map(Outcome::Exited);
        for max_wait in [RESPONSE_TIMEOUT, DAEMON_DOWN_TIMEOUT] {
            if let Ok(state) = timeout(max_wait, self.ended_state(daemon)).await {
                let unknown = || End::of(by_kernel().unwrap_or_else(removed));
                return state.as_ref().map_or_else(unknown, end_by);
            }
            log_line!("Docker does not say how the container exited");
            if let Some(outcome) = by_kernel() {
                return End { is_silent: true, ..End::of(outcome) };
            }
        }
        let why = "its exit was not observed: Docker did not answer in time";
        End { is_silent: true, ..End::of(Outcome::Unseen(why.into())) }
    }

    /// The state of the container once Docker knows that it has ended; `None`: there is no such container.
    async fn ended_state(&self, daemon: &Daemon) -> Option<ContainerState> {
        loop {
            daemon.wait(self.container.name()).await;
            match daemon.state(self.container.name()).await {
                Ok(Some(state)) if state.running == Some(true) => {}
                Ok(state) => return state,
                Err(error) => log_line!("{error}; trying again"),
            }
            sleep(AWAY_PAUSE).await;
        }
    }

    /// Waits for `what`, and ends the container meanwhile when asked to. True: the container has ended.
    async fn until(&mut self, main: &MainProcess, what: impl Future<Output = ()>) -> bool {
        let mut what = std::pin::pin!(what);
        loop {
            tokio::select! {
                () = main.ended() => return true,
                () = &mut what => return false,
                () = asked_to_end(&self.signals) => self.end(None, main),
                cause = done(&mut self.duty) => self.end(Some(cause), main),
                () = until(self.ending.deadline()) => self.force(),
                fence = fence_is_due(&mut self.fence) => fence.poll(&self.container.members),
            }
        }
    }

    /// Notes that the container must end. Returns whether this is the first request.
    fn request_end(&mut self, cause: Option<EndCause>) -> bool {
        let grace = match &self.fence {
            Some(fence) if fence.is_paused() => Duration::ZERO,
            _ => requested_grace(&self.container.dir, self.container.launch.spec.grace_ms),
        };
        self.ending.request(now(), grace, cause)
    }

    /// Sends the image's own signal to the first process, as `docker stop` does. `cause`: the reason,
    /// unless the agent asks.
    fn end(&mut self, cause: Option<EndCause>, main: &MainProcess) {
        self.duty = None;
        if self.request_end(cause) {
            main.stop(self.ending.is_in_grace(now()));
        }
    }

    /// Kills all processes when the grace has elapsed.
    fn force(&mut self) {
        let remain = !self.container.members.pids().is_empty();
        self.ending.force(remain);
        if !remain {
            return;
        }
        let left = self.container.members.kill_all(LEFTOVER_TIMEOUT, |_, _| {});
        if !left.is_empty() {
            log_line!("processes {left:?} outlive SIGKILL");
        }
    }

    /// Kills the remaining processes and writes down how the container ended.
    fn tell(&mut self, end: End) -> Result<(), String> {
        let leftovers = self.container.members.kill_all(LEFTOVER_TIMEOUT, |_, _| {});
        let mut usage = self.container.members.usage();
        if end.oom_killed && usage.oom_kills.unwrap_or(0) == 0 {
            // On v1 the kernel counts where the process was: in Docker's group, which is gone.
            usage.oom_kills = Some(1);
            usage.limit_ooms = None;
        }
        let times = [self.started_unix_ms, unix_ms()];
        let mut exit = Exit::new(end.outcome, &self.ending, times, usage, leftovers);
        if let Outcome::NotStarted(error) = &exit.outcome {
            exit.shell_code = shell_code(error).map(i32::from);
        }
        exit.observed.was_paused = self.fence.as_ref().is_some_and(Fence::has_paused);
        let Container { dir, launch, .. } = &*self.container;
        if output_check::needs_inputs_removed(launch, &exit) {
            TemporaryInputs::of(launch).remove(dir);
        }
        output_check::examine(dir, launch, &mut exit);
        write_exit(dir, &exit)
    }

    /// Removes the container; its image stays.
    async fn remove(&self) {
        let Some(place) = &self.container.launch.docker else { return };
        let (own, docker) = (&self.container, self.container.launch.spec.docker.as_ref());
        let removed = async {
            own.stop_routing().await;
            job_network::clear_up(own.name(), &own.dir, docker, place).await
        };
        match timeout(REMOVE_TIMEOUT, removed).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => log_line!("{error}; the agent removes it later"),
            Err(_) => {
                log_line!("Docker is slow to remove the container; the agent removes it later")
            }
        }
    }
}

/// What a shell returns for a program that it cannot execute. Docker's API says that only in the words of its runtime.
fn shell_code(error: &str) -> Option<u8> {
    let (_, cause) = error.split_once("exec: ")?;
    let is_missing = ["no such file", "not found"].iter().any(|words| cause.contains(words));
    Some(if is_missing { NO_PROGRAM } else { NOT_EXECUTABLE })
}

async fn fence_is_due(fence: &mut Option<Fence>) -> &mut Fence {
    let Some(fence) = fence else { return pending().await };
    sleep(fence.until_next_poll()).await;
    fence
}

fn removed() -> Outcome {
    Outcome::Unseen("its container was removed by somebody else".into())
}

/// Docker's report on an ended container.
fn end_by(state: &ContainerState) -> End {
    let code = state.exit_code.and_then(|code| i32::try_from(code).ok());
    let oom_killed = state.oom_killed == Some(true);
    End { oom_killed, ..End::of(Outcome::Exited(code.unwrap_or(-1))) }
}

/// Returns when the agent has asked for the end.
async fn asked_to_end(signals: &AsyncFd<SignalFd>) {
    loop {
        let Ok(mut ready) = signals.readable().await else { return pending().await };
        while let Ok(Some(signal)) = signals.get_ref().read_signal() {
            if signal.ssi_signo == Signal::SIGTERM as u32 {
                return;
            }
        }
        ready.clear_ready();
    }
}

async fn done(duty: &mut Option<Duty>) -> EndCause {
    match duty {
        Some(duty) => duty.await,
        None => pending().await,
    }
}

async fn done_or_aborted(mut duty: Option<Duty>, aborts: Option<Aborts>) -> EndCause {
    tokio::select! {
        cause = done(&mut duty) => cause,
        Some(cause) = async { aborts?.receive().await } => cause,
    }
}
