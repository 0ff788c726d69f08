//! The names of the files in a container's state directory.

/// The container's specification, which the agent writes before it starts the supervisor.
pub const SPEC_FILE: &str = "spec.json";
/// The identity of the supervisor.
pub const SUPERVISOR_FILE: &str = "supervisor.json";
/// Exists until the task executes its program.
pub const STARTING_FILE: &str = "starting";
/// The request to end the task, with its grace period.
pub const KILL_FILE: &str = "kill.json";
/// Why the task is killed, for the agent that reports its exit.
pub const KILL_REASON_FILE: &str = "kill_reason.json";
/// A task's updates that its framework has not acknowledged.
pub const UPDATES_FILE: &str = "status_updates.json";
/// Exists once `headroom cp` has changed the sandbox. Its files are then no plain copy of the inputs.
pub const COPIED_FILE: &str = "copied";
/// The last results of the task's checks, if there are any.
pub const CHECKS_FILE: &str = "checks.json";
/// The settings of the task's image, for `headroom exec`.
pub(crate) const IMAGE_FILE: &str = "image.json";
/// The same for its Python environment.
pub(crate) const ENVIRONMENT_FILE: &str = "environment.json";
/// The end of the container.
pub const EXIT_FILE: &str = "exit.json";
/// The supervisor's own log.
pub const LOG_FILE: &str = "supervisor.log";
