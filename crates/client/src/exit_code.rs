//! The exit code that stands for a task's last update, as a shell would report it.

use headroom_proto::v1::{Reason, TaskState, TaskStatus};

/// The task ran for longer than it may. `timeout` of coreutils has the same code.
pub const TIMED_OUT: u8 = 124;
/// The task has no exit code of its own: it was lost, refused or cancelled.
pub const UNKNOWN: u8 = 125;
pub const NOT_EXECUTABLE: u8 = 126;
pub const NO_PROGRAM: u8 = 127;
/// The number of the signal that ended the task is added to it.
pub const SIGNAL_BASE: u8 = 128;
const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

#[must_use]
pub fn of(status: &TaskStatus) -> u8 {
    match status.reason() {
        Reason::MemoryLimit => return of_signal(SIGKILL),
        Reason::MaxCompletionTime => return TIMED_OUT,
        Reason::LaunchFailed if let Some(code) = status.exit_code => return of_exit(code),
        _ => {}
    }
    match (status.state(), status.exit_code, status.signal.filter(|signal| *signal > 0)) {
        (TaskState::Finished, code, _) => code.map_or(0, of_exit),
        (TaskState::Failed | TaskState::Killed, _, Some(signal)) => of_signal(signal),
        (TaskState::Failed, Some(code), None) if code != 0 => of_exit(code),
        (TaskState::Killed, Some(code), None) if code != 0 => of_exit(code),
        // A task that exits with 0 because it was killed is not complete.
        (TaskState::Killed, ..) => of_signal(SIGTERM),
        _ => UNKNOWN,
    }
}

#[must_use]
pub fn of_signal(signal: i32) -> u8 {
    u8::try_from(signal).ok().and_then(|n| SIGNAL_BASE.checked_add(n)).unwrap_or(UNKNOWN)
}

/// Exit codes have eight bits. A larger number is an error of the agent.
#[must_use]
pub fn of_exit(code: i32) -> u8 {
    u8::try_from(code).unwrap_or(UNKNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_map_as_in_a_shell() {
        assert_eq!([2, 9, 15, -1, 400].map(of_signal), [130, 137, 143, UNKNOWN, UNKNOWN]);
    }
}
