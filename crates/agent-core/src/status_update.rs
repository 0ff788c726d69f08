//! A task status update, as the agent stores it.

use crate::{
    exit::{self, Exit, FinalUsage, Observed, Outcome},
    failure::FailureCause,
    termination::EndCause,
};
use base64::engine::general_purpose::STANDARD as BASE64;
use headroom_types::task_status::{CheckResult, Eviction, Reason, TaskState};
use serde::{Deserialize, Serialize};

/// One status, without its uuid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusUpdate {
    /// The task's state.
    #[serde(with = "by_number")]
    pub state: TaskState,
    /// Why it is in this state.
    #[serde(with = "by_number")]
    pub reason: Reason,
    /// For people.
    pub message: String,
    /// Of the main process.
    pub exit_code: Option<i32>,
    /// The signal that ended the main process.
    pub signal: Option<i32>,
    /// Milliseconds since 1970.
    pub timestamp_ms: u64,
    /// `mesos.v1.TaskStatus`, encoded, as the task's executor sent it.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "base64_text")]
    pub executor_status: Vec<u8>,
    /// The last result of the health check.
    #[serde(default)]
    pub healthy: Option<bool>,
    /// The last result of the check.
    #[serde(default)]
    pub check: Option<CheckResult>,
    /// Number of processes that the kernel killed for lack of memory; known at the end.
    #[serde(default)]
    pub memory_kills: u64,
    /// Known at the end.
    #[serde(default)]
    pub usage: Option<Box<FinalUsage>>,
    /// Only with a failure.
    #[serde(default)]
    pub cause: Option<FailureCause>,
    /// Only with a preemption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction: Option<Eviction>,
    /// Known at the end, as is the next field.
    #[serde(default, skip_serializing_if = "Observed::is_empty")]
    pub observed: Observed,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_cause: Option<EndCause>,
}

/// The results of a task's checks, as its supervisor writes them to `checks.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// Increases with every change.
    pub sequence: u64,
    /// The last result of the health check, once there is one.
    pub healthy: Option<bool>,
    /// Number of consecutive failures of the health check.
    pub failures: u32,
    /// The last result of the check.
    pub check: Option<CheckResult>,
    /// Whether the last change came from the health check.
    pub is_health: bool,
}

/// Why the agent ended a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kill {
    /// The reason that the task's last update names.
    #[serde(with = "by_number")]
    pub reason: Reason,
    /// For people.
    pub why: String,
    /// The time from the request to the force, in milliseconds. `None`: the task's own.
    #[serde(default)]
    pub grace_ms: Option<u64>,
    /// The task first gets its warning signal, and this much time to exit, in milliseconds. 0: it gets none.
    #[serde(default)]
    pub warning_ms: u64,
    /// When that time is over, in milliseconds since 1970, so that the next agent leaves the task the rest of it.
    #[serde(default)]
    pub warned_until_unix_ms: Option<u64>,
    /// Whether the task is lost by that, so that its framework starts it again.
    #[serde(default)]
    pub is_loss: bool,
    /// For the task's last update.
    #[serde(default)]
    pub cause: Option<FailureCause>,
    /// Only with a preemption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction: Option<Eviction>,
}

impl Kill {
    /// An order that leaves the task its own grace period.
    #[must_use]
    pub fn new(reason: Reason, why: &str) -> Self {
        Self {
            reason,
            why: why.to_owned(),
            grace_ms: None,
            warning_ms: 0,
            warned_until_unix_ms: None,
            is_loss: false,
            cause: None,
            eviction: None,
        }
    }

    /// A preemption without a grace period.
    #[must_use]
    pub fn immediate_preemption(why: &str) -> Self {
        Self { grace_ms: Some(0), ..Self::new(Reason::Preempted, why) }
    }

    /// Whether it is one. The agent may then send SIGKILL before the supervisor hears of it.
    #[must_use]
    pub fn is_immediate_preemption(&self) -> bool {
        self.reason == Reason::Preempted && self.grace_ms == Some(0)
    }
}

impl StatusUpdate {
    pub(crate) fn new(state: TaskState, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            state,
            reason,
            message: message.into(),
            exit_code: None,
            signal: None,
            timestamp_ms: 0,
            executor_status: Vec::new(),
            healthy: None,
            check: None,
            memory_kills: 0,
            usage: None,
            cause: None,
            eviction: None,
            observed: Observed::default(),
            end_cause: None,
        }
    }

    /// Adds the present time, in milliseconds since 1970.
    #[must_use]
    pub fn at(self, timestamp_ms: u64) -> Self {
        Self { timestamp_ms, ..self }
    }

    #[must_use]
    pub fn with_cause(self, cause: Option<FailureCause>) -> Self {
        Self { cause, ..self }
    }

    /// The task runs.
    #[must_use]
    pub fn running() -> Self {
        Self::new(TaskState::Running, Reason::None, "")
    }

    /// The task succeeded.
    #[must_use]
    pub fn finished() -> Self {
        Self::new(TaskState::Finished, Reason::None, "")
    }

    /// Without the executor's part, which may be large.
    #[must_use]
    pub fn without_executor_status(&self) -> Self {
        Self {
            executor_status: Vec::new(),
            message: self.message.clone(),
            usage: self.usage.clone(),
            observed: self.observed.clone(),
            ..*self
        }
    }

    /// The task never started, because its executor has ended.
    #[must_use]
    pub fn dropped() -> Self {
        let message = "its executor has exited";
        Self::new(TaskState::Lost, Reason::ExecutorEnded, message)
    }

    /// The task runs, and one of its checks has a new result.
    #[must_use]
    pub fn checked(checked: &Checked) -> Self {
        let reason = if checked.is_health { Reason::HealthCheck } else { Reason::Check };
        let message = match (checked.is_health, checked.healthy) {
            (true, Some(false)) => {
                format!("its health check failed, {} in a row", checked.failures)
            }
            _ => String::new(),
        };
        Self::new(TaskState::Running, reason, message)
    }

    /// Adds the newest results of the task's checks.
    #[must_use]
    pub fn with_checks(self, checked: Option<&Checked>) -> Self {
        match checked {
            Some(checked) => Self { healthy: checked.healthy, check: checked.check, ..self },
            None => self,
        }
    }

    /// The task could not start, or failed.
    #[must_use]
    pub fn failed(reason: Reason, message: impl Into<String>) -> Self {
        Self::new(TaskState::Failed, reason, message)
    }

    /// The node has stopped lending since the task was placed.
    #[must_use]
    pub fn not_lending(reason: &str) -> Self {
        Self::new(TaskState::Killed, Reason::Preempted, format!("its node lends nothing: {reason}"))
    }

    /// The task's description is invalid, so another attempt would fail too.
    #[must_use]
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(TaskState::Error, Reason::InvalidTask, message)
    }

    /// The task's supervisor ended without an exit status. To Mesos' frameworks it is the task's
    /// executor.
    #[must_use]
    pub fn lost(message: &str) -> Self {
        Self::new(TaskState::Lost, Reason::ExecutorEnded, message)
    }

    /// The task ended with its node.
    #[must_use]
    pub fn node_restarted() -> Self {
        Self::new(TaskState::Lost, Reason::AgentRestarted, "the node was restarted while it ran")
    }

    /// Neither the framework nor Headroom has ended the task, so somebody may want it to run again.
    pub(crate) fn ended_by_others(exit: &Exit, node_restarted: bool) -> Self {
        if node_restarted {
            return Self::node_restarted();
        }
        let by = exit.requested_by.as_deref().unwrap_or("a process on its node");
        let message = format!("{by} sent it a signal, not Headroom's agent");
        Self::new(TaskState::Lost, Reason::KilledByOperator, message)
    }

    /// The end of a container; `kill`: the order to end it, if there was one.
    #[must_use]
    pub fn exit(exit: &Exit, kill: Option<&Kill>) -> Self {
        let update = Self::reason_of(exit, kill);
        let (exit_code, signal) = match exit.outcome {
            _ if update.exit_code.is_some() => (update.exit_code, None),
            Outcome::Exited(code) => (Some(code), None),
            Outcome::Signaled(signal) => (None, Some(signal)),
            Outcome::NotStarted(_) => (exit.shell_code, None),
            Outcome::Unseen(_) => (None, None),
        };
        let memory_kills = exit.usage.oom_kills.unwrap_or_default();
        let usage = Some(Box::new(exit.usage.clone()));
        let observed = exit.observed.clone();
        Self { exit_code, signal, memory_kills, usage, observed, end_cause: exit.cause, ..update }
    }

    /// The state, the reason and the message. The exit code only if it is not the main process's.
    fn reason_of(exit: &Exit, kill: Option<&Kill>) -> Self {
        if let Some(EndCause::Aborted { rank, code }) = exit.cause {
            let message = format!("rank {rank} called MPI_Abort({code})");
            let exit_code = Some((code & 0xff).max(1));
            return Self { exit_code, ..Self::failed(Reason::CommandFailed, message) };
        }
        match &exit.outcome {
            _ if exit.cause == Some(EndCause::Overdue) => {
                let message = "it exceeded its time limit";
                Self::failed(Reason::MaxCompletionTime, message)
            }
            // While it was being started: a pull or a fetch can take long.
            Outcome::NotStarted(_) | Outcome::Unseen(_) if exit.kill_requested => {
                Self::killed(exit, kill)
            }
            Outcome::Unseen(reason) => Self::lost(reason),
            Outcome::NotStarted(reason) => {
                Self::failed(Reason::LaunchFailed, reason).with_cause(exit.start_failure)
            }
            _ if exit.is_out_of_memory() => {
                let message = "the kernel killed it for passing its memory limit";
                Self::failed(Reason::MemoryLimit, format!("{message}{}", peak(exit)))
            }
            _ if exit.oom_elsewhere && exit.outcome.was_killed() => {
                let message = "the kernel killed it as the node, not the task, ran out of memory";
                Self::failed(Reason::CommandFailed, format!("{message}{}", peak(exit)))
            }
            _ if exit.kill_requested => Self::killed(exit, kill),
            Outcome::Exited(0) => Self::finished(),
            Outcome::Exited(code) => {
                let ended = command(&format!("exited with status {code}"));
                Self::failed(Reason::CommandFailed, ended + earlier_kill(exit))
            }
            Outcome::Signaled(signal) => {
                let ended = command(&format!("terminated with signal {}", signal_name(*signal)));
                Self::failed(Reason::CommandFailed, ended + earlier_kill(exit))
            }
        }
    }

    fn killed(exit: &Exit, kill: Option<&Kill>) -> Self {
        if exit.cause == Some(EndCause::Unhealthy) {
            let message = "its health check failed too often in a row and it was killed";
            return Self::new(TaskState::Killed, Reason::HealthCheck, message);
        }
        let reason = kill.map_or(Reason::KilledByFramework, |kill| kill.reason);
        let why = kill.map_or("", |kill| kill.why.as_str());
        let how = if kill.is_some_and(|kill| kill.grace_ms == Some(0)) {
            "it was killed at once"
        } else if exit.forced {
            "it did not exit within its grace period and got SIGKILL"
        } else if kill.is_some_and(|kill| kill.warned_until_unix_ms.is_some()) {
            after_warning(&exit.outcome)
        } else {
            ""
        };
        let message = [why, how].into_iter().filter(|part| !part.is_empty());
        // A task that passes its limit fails by itself.
        let is_failure = matches!(reason, Reason::MemoryLimit | Reason::CommandFailed);
        let state = match kill {
            Some(kill) if kill.is_loss => TaskState::Lost,
            _ if is_failure => TaskState::Failed,
            _ => TaskState::Killed,
        };
        Self {
            cause: kill.and_then(|kill| kill.cause),
            eviction: kill.and_then(|kill| kill.eviction),
            ..Self::new(state, reason, message.collect::<Vec<_>>().join("; "))
        }
    }

    /// Whether it is the last update of its task.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        self.state.is_terminal()
    }
}

fn earlier_kill(exit: &Exit) -> &'static str {
    if exit.oom || exit.oom_elsewhere {
        "; the kernel killed a process of it for memory before"
    } else {
        ""
    }
}

/// States and reasons in JSON documents.
mod by_number {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};
    use std::fmt::Display;

    pub(super) fn serialize<T: Copy + Into<i32>, S: Serializer>(
        value: &T,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_i32((*value).into())
    }

    pub(super) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: TryFrom<i32, Error: Display>,
        D: Deserializer<'de>,
    {
        i32::deserialize(from)?.try_into().map_err(D::Error::custom)
    }
}

/// Bytes in JSON documents.
mod base64_text {
    use super::BASE64;
    use base64::Engine as _;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&BASE64.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        BASE64.decode(String::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// In the words of Mesos' command executor, which tools of its frameworks look for.
fn command(ended: &str) -> String {
    format!("Command {ended}")
}

/// As strsignal(3) calls it.
fn signal_name(signal: i32) -> String {
    const NAMES: [&str; 15] = [
        "Hangup",
        "Interrupt",
        "Quit",
        "Illegal instruction",
        "Trace/breakpoint trap",
        "Aborted",
        "Bus error",
        "Floating point exception",
        "Killed",
        "User defined signal 1",
        "Segmentation fault",
        "User defined signal 2",
        "Broken pipe",
        "Alarm clock",
        "Terminated",
    ];
    let at = usize::try_from(signal).ok().and_then(|signal| signal.checked_sub(1));
    let name = at.and_then(|at| NAMES.get(at));
    name.map_or_else(|| signal.to_string(), |name| (*name).to_owned())
}

/// How a task has answered the signal that announces its kill.
const fn after_warning(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Exited(0) => {
            "it exited with 0 after its warning signal, so it may have stopped early"
        }
        Outcome::Signaled(signal) if !matches!(*signal, exit::SIGKILL | exit::SIGTERM) => {
            "its main process has not handled its warning signal, and has died of it"
        }
        _ => "",
    }
}

fn peak(exit: &Exit) -> String {
    let peak = exit.usage.memory_peak_bytes;
    peak.map_or(String::new(), |bytes| format!("; it had {} MiB at its peak", bytes >> 20))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::termination::Ending;

    /// B21, F21, G12: an earlier kill for memory hid the exit status of the main process.
    #[test]
    fn a_kill_for_memory_counts_if_it_ended_the_main_process() {
        let reported = |outcome| {
            let usage = FinalUsage { oom_kills: Some(1), ..FinalUsage::default() };
            let exit = Exit::new(outcome, &Ending::default(), [0, 0], usage, Vec::new());
            let update = StatusUpdate::exit(&exit, None);
            (update.reason, update.exit_code, update.message.contains("for memory before"))
        };
        assert_eq!(reported(Outcome::Signaled(9)), (Reason::MemoryLimit, None, false));
        assert_eq!(reported(Outcome::Exited(137)), (Reason::MemoryLimit, Some(137), false));
        assert_eq!(reported(Outcome::Exited(3)), (Reason::CommandFailed, Some(3), true));
    }

    #[test]
    fn a_direct_kill_is_a_preemption_unless_the_task_had_exited() {
        let reported = |outcome| {
            let usage = FinalUsage { oom_kills: Some(1), ..FinalUsage::default() };
            let exit = Exit::new(outcome, &Ending::default(), [0, 0], usage, Vec::new());
            let kill = Kill::immediate_preemption("");
            StatusUpdate::exit(&exit.after_direct_kill(), Some(&kill)).reason
        };
        for outcome in [Outcome::Signaled(9), Outcome::Exited(137), Outcome::Unseen(String::new())]
        {
            assert_eq!(reported(outcome), Reason::Preempted);
        }
        assert_eq!(reported(Outcome::Exited(0)), Reason::None);
        assert_eq!(reported(Outcome::Exited(3)), Reason::CommandFailed);
    }

    #[test]
    fn kills_for_memory_are_counted_though_the_task_succeeded() {
        let usage = FinalUsage { oom_kills: Some(2), ..FinalUsage::default() };
        let exit = Exit::new(Outcome::Exited(0), &Ending::default(), [0, 0], usage, Vec::new());
        let update = StatusUpdate::exit(&exit, None);
        assert_eq!((update.state, update.memory_kills), (TaskState::Finished, 2));
    }

    /// An agent of an earlier version stored it.
    #[test]
    fn documents_have_the_numbers_of_states_and_reasons() {
        let stored = r#"{"state":6,"reason":3,"message":"","exit_code":null,"signal":15,
            "timestamp_ms":7,"healthy":null,"check":{"http":200}}"#;
        let update: StatusUpdate = serde_json::from_str(stored).expect("read");
        assert_eq!((update.state, update.reason), (TaskState::Killed, Reason::Preempted));
        assert_eq!(update.check, Some(CheckResult::Http(Some(200))));
        let again = serde_json::to_string(&update).expect("written");
        assert!(again.starts_with(r#"{"state":6,"reason":3,"#), "{again}");
    }
}
