//! The supervisor's main loop. It handles signals, outputs and deadlines until the container is
//! empty.

mod batch;
mod caches;
mod gang;
mod inputs;
mod requirements;

use crate::containers::Layout;
use crate::containers::{
    state_files::{KILL_FILE, STARTING_FILE},
    user::TaskUser,
};
use headroom_agent_cgroups::Class;
use headroom_linux::{clock::now, log_line};
use headroom_server::{clock::unix_ms, isolation_hint::follow_program};
use headroom_types::time::Time;
use std::fs::{self, File};
use std::io::{Read, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headroom_agent_core::{
    exit::{Exit, Outcome, ProcessUsage},
    failure::{FailureCause, StartFailure},
    full_disk,
    termination::{EndCause, Ending},
};
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::WaitStatus;
use nix::unistd::{ForkResult, Pid, fork, pipe2};

use super::checks::Checks;
use super::child::{NO_PROGRAM, NOT_EXECUTABLE, start_task};
use super::fetch::TemporaryInputs;
use super::isolation::Init;
use super::pipes::Pipes;
use super::plan::Plan;
use super::pmi::{Aborts, Helper};
use super::processes::{LEFTOVER_TIMEOUT, Members, reap, usage_of_children};
use super::subcontainer::{Listener, Task};
use super::{
    Backend, Fence, Handover, enforce_hours_end, output_check, requested_grace, signals, write_exit,
};
use crate::caches::HeldImage;
use crate::containers::{Command, PythonEnvironment, SupervisorSpec, batch::shares_container};
use crate::outputs::Outputs;
use crate::sandbox::spare::Spare;

/// Additional time for killing remaining processes before the supervisor gives up.
const FINAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between attempts to kill processes that survive SIGKILL.
const RETRY: Duration = Duration::from_millis(50);
/// Maximum length of a child's error message, in bytes.
const MAX_REASON_BYTES: u64 = 4096;
const KILLED_BEFORE: &str = "it was killed before it was started";

/// The state of a supervised container.
pub(super) struct Watch {
    dir: PathBuf,
    launch: SupervisorSpec,
    /// Known once the outputs are open.
    user: Option<TaskUser>,
    members: Members,
    signals: SignalFd,
    pipes: Option<Pipes>,
    /// Of an isolated task.
    init: Option<Init>,
    /// Of a rank of a gang: its helper until that starts, and then the helper's process and its reports.
    pmi: Option<Helper>,
    pmi_process: Option<Pid>,
    aborts: Option<Aborts>,
    /// Of a task that starts processes in other images.
    subcontainers: Option<Listener>,
    /// Set while only the server keeps rank 0 from exiting.
    serving_until: Option<Instant>,
    main: Option<Pid>,
    outcome: Option<Outcome>,
    /// The exit code of a shell for a program that could not be executed.
    shell_code: Option<i32>,
    start_failure: Option<FailureCause>,
    /// Whether the main process or any of its descendants is left.
    has_children: bool,
    ending: Ending,
    /// Who else than the agent has requested the end.
    requested_by: Option<String>,
    checks: Option<Checks>,
    /// Of a lent task: when it looks for the end of the lending hours.
    next_hours_check: Option<Instant>,
    fence: Option<Fence>,
    /// Whether the main process is still fetching files.
    fetching: bool,
    /// Its input files, if the next task can have them.
    spare: Option<Spare>,
    image: Option<HeldImage>,
    /// The lock on its cache of packages.
    packages: Option<File>,
    /// With the lock on it.
    environment: Option<(PythonEnvironment, Option<File>)>,
    /// Takes the standard output of the child that builds that.
    answer: Option<File>,
    started_unix_ms: u64,
    /// Of the children before the task's program.
    earlier_usage: ProcessUsage,
    /// Of a batch: it counts as starting until then.
    starting_until: Option<Instant>,
    /// Whether the main process has executed the task's program.
    has_executed: bool,
}

impl Watch {
    pub(super) fn new(
        dir: &Path,
        launch: SupervisorSpec,
        members: Members,
        signals: SignalFd,
    ) -> Watch {
        Watch {
            dir: dir.to_owned(),
            next_hours_check: (launch.spec.class == Class::Revocable).then(Instant::now),
            fence: Fence::of(dir, &launch.spec),
            launch,
            user: None,
            members,
            signals,
            pipes: None,
            init: None,
            pmi: None,
            pmi_process: None,
            aborts: None,
            subcontainers: None,
            serving_until: None,
            main: None,
            outcome: None,
            shell_code: None,
            start_failure: None,
            has_children: false,
            ending: Ending::default(),
            requested_by: None,
            checks: None,
            fetching: false,
            spare: None,
            image: None,
            packages: None,
            environment: None,
            answer: None,
            started_unix_ms: unix_ms(),
            earlier_usage: ProcessUsage::default(),
            starting_until: None,
            has_executed: false,
        }
    }

    /// Starts the task and runs until the container is empty.
    pub(super) fn run(mut self, docker: &dyn Backend) -> Result<(), String> {
        let outputs = match self.start() {
            Ok(outputs) => outputs,
            Err(reason) => return self.never_started(&reason),
        };
        if self.outcome.is_none() && self.launch.spec.docker.is_some() {
            self.pipes.iter_mut().for_each(Pipes::finish);
            self.start_pmi_helper();
            // From here on, this process starts no others.
            let Watch { dir, launch, members, signals, aborts, .. } = self;
            let temporary = TemporaryInputs::of(&launch);
            let handover = Handover { dir: &dir, launch, members, signals, outputs, aborts };
            let supervised = docker.supervise(handover).map_err(|error| error.to_string());
            return supervised.map(|()| temporary.remove(&dir));
        }
        if let Err(reason) = self.run_unless_failed() {
            self.outcome = Some(Outcome::NotStarted(reason));
        }
        self.finish()
    }

    /// Does all that comes before the task's program.
    fn start(&mut self) -> Result<Outputs, String> {
        if self.dir.join(KILL_FILE).exists() {
            self.end(None);
            return Err(KILLED_BEFORE.into());
        }
        let outputs = self.open_outputs()?;
        self.open_pmi_port(&outputs);
        self.write_hosts().map_err(|e| self.failed("its hosts file cannot be written", &e))?;
        if let Some(ids) = self.user.as_ref().map(TaskUser::ids) {
            let written = super::accounts::write(&self.dir, &mut self.launch, ids);
            written.map_err(|e| self.failed("its account files cannot be written", &e))?;
        }
        self.hold_caches()?;
        if self.outcome.is_none() {
            self.isolate().and_then(|()| self.fetch_all())?;
        }
        if self.outcome.is_none() {
            self.build_environment().map_err(|error| error.to_string())?;
        }
        if self.outcome.is_none() {
            let written = self.write_hostfile();
            written.map_err(|e| self.failed("its hostfile cannot be written", &e))?;
            self.subcontainers = Listener::open(&mut self.launch, self.user.as_ref());
        }
        Ok(outputs)
    }

    fn open_outputs(&mut self) -> Result<Outputs, String> {
        // The tasks of a batch have the same.
        if self.user.is_none() {
            let user = TaskUser::of(&self.launch.spec);
            let user =
                user.inspect_err(|_| self.start_failure = Some(FailureCause::UnknownUser))?;
            let is_confined = self.launch.spec.no_new_privs;
            self.user = if is_confined { user.map(TaskUser::without_power) } else { user };
        }
        let owner = self.user.as_ref().map(TaskUser::ids);
        let what = "its output files cannot be made";
        let outputs = Outputs::create(&self.dir, &self.launch, owner);
        let outputs = outputs.map_err(|e| self.failed(what, &e))?;
        self.members.pace(self.launch.spec.class).inspect(|pace| outputs.set_pace(pace));
        self.pipes = Some(Pipes::new(outputs.clone(), owner).map_err(|e| self.failed(what, &e))?);
        Ok(outputs)
    }

    /// Notes the cause of a failed step, and returns the message.
    pub(super) fn failed(
        &mut self,
        what: &str,
        error: &(dyn std::error::Error + 'static),
    ) -> String {
        self.start_failure = full_disk::cause(error);
        format!("{what}: {error}")
    }

    fn isolate(&mut self) -> Result<(), String> {
        let Some(isolation) = &self.launch.spec.isolation else { return Ok(()) };
        self.has_children = true;
        let before =
            self.members.namespaces.take().and_then(Arc::into_inner).zip(self.init.as_ref());
        if let Some(namespaces) =
            before.and_then(|(before, init)| init.reuse(before, &self.launch, isolation))
        {
            self.members.namespaces = Some(Arc::new(namespaces));
            return Ok(());
        }
        self.init.take().into_iter().for_each(Init::kill);
        let layers = self.image.as_ref().map_or(&[][..], |image| &image.layers);
        let (init, namespaces) =
            Init::start(&self.dir, &self.launch, isolation, self.user.clone(), layers)?;
        (self.init, self.members.namespaces) = (Some(init), Some(Arc::new(namespaces)));
        Ok(())
    }

    /// Tells the owner of a failed task if its isolation is the likely cause.
    fn explain_failure(&mut self) {
        // The paths in its errors are those of its image.
        if self.launch.spec.image.is_some() {
            if let Some(Outcome::NotStarted(reason)) = &mut self.outcome
                && self.shell_code.is_some()
                && matches!(&self.launch.spec.command, Command::Argv(argv) if argv.first().is_some_and(|program| program == "/proc/self/exe"))
            {
                reason.push_str(
                    "; the image of a Slurm or Spark job needs glibc, as Debian's and Ubuntu's have it",
                );
            }
            return;
        }
        let (Some(isolation), Some(pipes)) = (&self.launch.spec.isolation, &mut self.pipes) else {
            return;
        };
        let Some(layout) = Layout::of_container(&self.dir) else { return };
        let visibility = isolation.visibility_with_own_dirs(layout.state());
        match &mut self.outcome {
            Some(Outcome::NotStarted(reason)) => {
                if let Some(hint) = visibility.hint(reason, follow_program) {
                    *reason = format!("{reason}; {hint}");
                }
            }
            Some(Outcome::Exited(code)) if *code != 0 && !self.ending.is_requested() => {
                pipes.finish();
                let (errors, mut output) = pipes.last_errors(self.launch.spec.one_output);
                if let Some(hint) = visibility.hint(&errors, follow_program) {
                    let _ = output.write_all(format!("headroom: {hint}\n").as_bytes());
                }
            }
            _ => {}
        }
    }

    /// Writes the exit of a task that never ran.
    pub(super) fn never_started(mut self, reason: &str) -> Result<(), String> {
        self.outcome = Some(Outcome::NotStarted(reason.to_owned()));
        self.finish()
    }

    /// Runs a child that fetches files. If that fails, the outcome contains the failure of the task.
    fn fetch(&mut self, child: fn(&Plan<'_>, &SupervisorSpec) -> !) -> Result<(), String> {
        // SAFETY: this process has a single thread, so the child can run any code.
        let failure = self.spawn(|plan, launch| match unsafe { fork() }? {
            ForkResult::Parent { child } => Ok(child),
            ForkResult::Child => child(plan, launch),
        })?;
        self.fetching = true;
        self.wait(failure);
        self.fetching = false;
        match self.outcome.take() {
            _ if self.ending.is_requested() => Err(KILLED_BEFORE.into()),
            Some(Outcome::Exited(0)) => {
                self.main = None;
                Ok(())
            }
            // A signal means that the kernel killed the process for the task's memory limit. The
            // cgroup's counters show this.
            other => {
                self.outcome = other;
                Ok(())
            }
        }
    }

    fn run_unless_failed(&mut self) -> Result<(), String> {
        if self.outcome.is_some() {
            return Ok(());
        }
        self.started_unix_ms = unix_ms();
        self.earlier_usage = usage_of_children();
        // SAFETY: this process has a single thread.
        let failure = self.spawn(|plan, _| unsafe { start_task(plan) })?;
        self.start_pmi_helper();
        self.wait(failure);
        Ok(())
    }

    /// Starts the main process. Returns a pipe with its error message if it fails.
    fn spawn(
        &mut self,
        start: impl FnOnce(&Plan<'_>, &SupervisorSpec) -> nix::Result<Pid>,
    ) -> Result<OwnedFd, String> {
        let (reader, writer) =
            pipe2(OFlag::O_CLOEXEC).map_err(|e| format!("cannot create a pipe: {e}"))?;
        let outputs = self.pipes.as_ref().ok_or("its outputs are closed")?.writers();
        let mut plan = Plan::new(&self.launch, self.user.clone(), &self.members, outputs, writer)?;
        plan.stdout = self.answer.as_ref().map_or(plan.stdout, AsFd::as_fd);
        self.main = Some(start(&plan, &self.launch).map_err(|e| format!("cannot fork: {e}"))?);
        self.has_children = true;
        Ok(reader)
    }

    fn wait(&mut self, failure: OwnedFd) {
        let mut failure = Some(failure);
        while !self.is_over() {
            let [told, aborted, called, written] = self.sleep(failure.as_ref());
            if told && let Some(pipe) = failure.take() {
                self.read_failure(pipe);
            }
            if written && let Some(pipes) = &mut self.pipes {
                pipes.copy();
            }
            if aborted && let Some(cause) = self.aborts.take().and_then(Aborts::read) {
                self.end(Some(cause));
            }
            if called && let Some(listener) = &mut self.subcontainers {
                let user = self.user.as_ref();
                listener.accept(&Task {
                    dir: &self.dir,
                    launch: &self.launch,
                    user,
                    members: &self.members,
                });
            }
            if self.next_hours_check.is_some_and(|at| at <= Instant::now()) {
                self.next_hours_check = Some(Instant::now() + enforce_hours_end(&self.dir));
            }
            self.take_signals();
            if self.has_executed
                && let Some(fence) = &mut self.fence
            {
                fence.poll(&self.members);
            }
            self.release_pmi_server();
            self.monitor();
            self.end_batch_time();
            self.enforce_deadline();
        }
        // The child may have written its message and exited between the last poll and its reaping.
        if let Some(pipe) = failure
            && poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
        {
            self.read_failure(pipe);
        }
    }

    /// Waits for the next event. Returns whether the child has sent a message, whether the helper
    /// for PMI has, whether the task asks for a subcontainer, and whether it has written output.
    fn sleep(&mut self, failure: Option<&OwnedFd>) -> [bool; 4] {
        let paused = self.pipes.as_mut().and_then(Pipes::paused_until);
        let retry_at = self.pipes.as_ref().and_then(Pipes::write_backlog);
        let timeout = self.timeout(paused.or(retry_at));
        let reported = failure.iter().map(|pipe| pipe.as_fd());
        let written = self.pipes.iter().filter(|_| paused.is_none()).flat_map(Pipes::readers);
        let mut fds = vec![self.signals.as_fd()];
        fds.extend(reported);
        let aborts = fds.len();
        fds.extend(self.aborts.iter().map(Aborts::fd));
        let calls = fds.len();
        fds.extend(self.subcontainers.iter().map(AsFd::as_fd));
        let outputs = fds.len();
        fds.extend(written);
        let mut fds: Vec<_> = fds.iter().map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
        // An interrupted wait only causes another round.
        let _ = poll(&mut fds, timeout);
        let any = |fds: &[PollFd<'_>]| fds.iter().any(|fd| fd.any().unwrap_or(false));
        [
            any(&fds[1..aborts]),
            any(&fds[aborts..calls]),
            any(&fds[calls..outputs]),
            any(&fds[outputs..]),
        ]
    }

    /// Whether the main process has ended and no process is left in its grace period.
    fn is_over(&self) -> bool {
        let in_grace = self.ending.deadline().is_some();
        self.outcome.is_some() && self.serving_until.is_none() && !(in_grace && self.has_children)
    }

    fn timeout(&self, paused: Option<Instant>) -> PollTimeout {
        let present = Instant::now();
        let grace = self.ending.deadline().map(|deadline| deadline.since(now()));
        // Once the grace period has ended, processes are left that survive SIGKILL.
        let kill = grace.or(self.ending.is_requested().then_some(RETRY));
        let kill = kill.and_then(|pause| present.checked_add(pause));
        let time_limit = self.time_limit().and_then(|at| present.checked_add(at.since(now())));
        let checks = self.checks.as_ref().and_then(Checks::next);
        let batch = self.starting_until.filter(|_| self.has_executed);
        let fence = if self.has_executed { self.fence.as_ref() } else { None };
        let fence = fence.and_then(|fence| present.checked_add(fence.until_next_poll()));
        let Some(next) = [
            kill,
            checks,
            self.serving_until,
            time_limit,
            self.next_hours_check,
            paused,
            batch,
            fence,
        ]
        .into_iter()
        .flatten()
        .min() else {
            return PollTimeout::NONE;
        };
        let wait = next.saturating_duration_since(present);
        // Adds a millisecond, because the timeout is rounded down.
        PollTimeout::try_from(wait + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX)
    }

    /// That of the task that runs now. In a batch, the one before has had its own.
    const fn time_limit(&self) -> Option<Time> {
        if self.has_executed && self.outcome.is_none() { self.ending.time_limit() } else { None }
    }

    /// Runs checks and enforces the time limit, unless the task is ending.
    fn monitor(&mut self) {
        if self.ending.is_requested() || self.outcome.is_some() {
            self.stop_monitoring();
        } else if self.time_limit().is_some_and(|at| at <= now()) {
            self.end(Some(EndCause::Overdue));
        } else if let Some(checks) = &mut self.checks
            && checks.advance(&self.launch, &self.members)
        {
            self.end(Some(EndCause::Unhealthy));
        }
    }

    fn stop_monitoring(&mut self) {
        if let Some(checks) = self.checks.take() {
            checks.end();
        }
    }

    /// An empty message means that the task runs. Otherwise it names the failed step.
    fn read_failure(&mut self, pipe: OwnedFd) {
        let mut reason = String::new();
        let read = File::from(pipe).take(MAX_REASON_BYTES).read_to_string(&mut reason);
        if let Some(code) = [NO_PROGRAM, NOT_EXECUTABLE]
            .into_iter()
            .find(|code| reason.as_bytes().first() == Some(code))
        {
            self.shell_code = Some(code.into());
            reason.remove(0);
        }
        if read.is_ok() && !reason.is_empty() {
            let StartFailure { cause, message } = StartFailure::decode(&reason);
            (self.outcome, self.start_failure) = (Some(Outcome::NotStarted(message)), cause);
        } else if self.fetching {
            // The process has ended. Its exit status shows how.
        } else if shares_container(&self.launch.spec.id) {
            // A batch counts as started when its time is over.
        } else if let Err(e) = fs::remove_file(self.dir.join(STARTING_FILE)) {
            log_line!("cannot record that the task has started: {e}");
        }
        if self.outcome.is_none() && !self.fetching {
            self.has_executed = true;
            self.ending.note_start(now(), self.launch.spec.monitoring.max_completion_ms);
            self.checks = Checks::new(&self.dir, &self.launch);
        }
    }

    fn take_signals(&mut self) {
        while let Ok(Some(info)) = self.signals.read_signal() {
            // Several SIGCHLD can arrive as one, so every child is checked below.
            if info.ssi_signo == Signal::SIGTERM as u32 {
                let is_first = !self.ending.is_requested();
                if is_first && !self.dir.join(KILL_FILE).exists() {
                    self.requested_by = Some(signals::sender(&info));
                }
                self.end(None);
            }
        }
        let mut ended = Vec::new();
        self.has_children = reap(&mut |pid, status| ended.push((pid, status)));
        for (pid, status) in &ended {
            note_main(self.main, &mut self.outcome, *pid, *status);
            self.pmi_process.take_if(|helper| helper == pid);
            self.subcontainers.iter_mut().for_each(|listener| listener.note_exit(*pid));
        }
        if self.outcome.is_some() && self.ending.is_requested() {
            // Orphans have their grace period too, and are init's children.
            self.init.iter().for_each(Init::release);
            self.kill_pmi_helper();
        }
        // Checks that end together with the task have no result.
        let Some(checks) = self.checks.as_mut().filter(|_| self.outcome.is_none()) else { return };
        let Some(pipes) = &self.pipes else { return };
        let mut unhealthy = false;
        for (pid, status) in ended {
            unhealthy |= checks.note(pid, status, pipes.stderr());
        }
        if unhealthy && !self.ending.is_requested() {
            self.end(Some(EndCause::Unhealthy));
        }
    }

    /// Sends SIGTERM to all processes, or shortens the grace period if that was done before. `cause`:
    /// the reason, unless the agent asks.
    fn end(&mut self, cause: Option<EndCause>) {
        let grace = match &self.fence {
            Some(fence) if fence.is_paused() => Duration::ZERO,
            _ => requested_grace(&self.dir, self.launch.spec.grace_ms),
        };
        if self.ending.request(now(), grace, cause) {
            self.stop_monitoring();
            self.members.thaw();
            if self.ending.is_in_grace(now()) {
                self.members.terminate();
            }
        }
    }

    fn enforce_deadline(&mut self) {
        let is_empty = self.outcome.is_some() && !self.has_children;
        if !self.ending.is_requested() || self.ending.is_in_grace(now()) || is_empty {
            return;
        }
        self.ending.force(true);
        let (main, outcome) = (self.main, &mut self.outcome);
        let left = self.members.kill_all(LEFTOVER_TIMEOUT, |pid, status| {
            note_main(main, outcome, pid, status);
        });
        (self.has_children, self.pmi_process) = (!left.is_empty(), None);
        if self.has_children {
            log_line!("processes {left:?} survive SIGKILL; trying again");
        }
    }

    /// Kills the remaining processes and writes the exit.
    fn finish(mut self) -> Result<(), String> {
        let exit = self.exit();
        self.record(&exit).map(|()| self.remove_inputs(&exit))
    }

    /// Kills the remaining processes, and closes the outputs.
    fn exit(&mut self) -> Exit {
        if let Some(listener) = self.subcontainers.take() {
            listener.close(&self.launch.sandbox);
        }
        let has_next = self.starting_until.is_some() && self.outcome == Some(Outcome::Exited(0));
        if has_next && !self.ending.is_requested() && self.init.as_ref().is_some_and(Init::is_clean)
        {
            self.has_children = false;
        } else {
            self.kill_init();
        }
        // Without children there is nothing to kill. The agent kills processes that others have
        // moved into the cgroup.
        let leftovers = match self.has_children {
            true => self.members.kill_all(LEFTOVER_TIMEOUT, |_, _| {}),
            false => Vec::new(),
        };
        self.keep_linked_temporary_dirs();
        self.explain_failure();
        if let Some(mut pipes) = self.pipes.take() {
            if self.outcome == Some(Outcome::Exited(0)) && !self.ending.is_requested() {
                pipes.finish_when_writable();
            }
            pipes.close();
        }
        let mut usage = self.members.usage();
        usage.processes = Some(usage_of_children().since(self.earlier_usage));
        let has_lost_process = self.launch.spec.fails_on_memory_kill && usage.oom_kills > Some(0);
        if has_lost_process && self.outcome == Some(Outcome::Exited(0)) {
            self.outcome = Some(Outcome::Signaled(libc::SIGKILL));
        }
        let outcome = self
            .outcome
            .take()
            .unwrap_or_else(|| Outcome::NotStarted("its exit was not observed".into()));
        let times = [self.started_unix_ms, unix_ms()];
        let exit = Exit::new(outcome, &self.ending, times, usage, leftovers);
        let (shell_code, start_failure) = (self.shell_code, self.start_failure);
        let mut exit =
            Exit { requested_by: self.requested_by.take(), shell_code, start_failure, ..exit };
        exit.observed.was_paused = self.fence.as_ref().is_some_and(Fence::has_paused);
        if output_check::needs_inputs_removed(&self.launch, &exit) {
            self.remove_inputs(&exit);
            self.launch.spec.uris.retain(|uri| !uri.temporary);
        }
        output_check::examine(&self.dir, &self.launch, &mut exit);
        exit
    }

    fn kill_init(&mut self) {
        // They hold the memory of its `/dev/shm`, which must not wait for a disk.
        self.members.namespaces = None;
        if let Some(init) = self.init.take() {
            self.kill_pmi_helper();
            init.kill();
            self.has_children = reap(&mut |_, _| {});
        }
    }

    fn record(&self, exit: &Exit) -> Result<(), String> {
        write_exit(&self.dir, exit)?;
        if !exit.leftovers.is_empty() {
            let left = self.members.kill_all(FINAL_TIMEOUT, |_, _| {});
            if !left.is_empty() {
                return Err(format!("gave up on processes {left:?}, which outlive SIGKILL"));
            }
        }
        Ok(())
    }
}

/// Stores the exit status of the main process, unless the process has reported an error itself.
fn note_main(main: Option<Pid>, outcome: &mut Option<Outcome>, pid: Pid, status: WaitStatus) {
    if main != Some(pid) || outcome.is_some() {
        return;
    }
    *outcome = match status {
        WaitStatus::Exited(_, code) => Some(Outcome::Exited(code)),
        WaitStatus::Signaled(_, signal, _) => Some(Outcome::Signaled(signal as i32)),
        _ => None,
    };
}
