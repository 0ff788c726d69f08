//! The supported parts of Mesos' API, and the answers for the others. docs/reference/mesos-api.md contains the
//! same tables; tests compare them.

/// The support for a call, path, event or field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// Works as in Mesos.
    Yes,
    /// Works with this difference.
    But(&'static str),
    /// Not supported, for this reason. A call gets status 501, a task gets TASK_ERROR.
    NotYet(&'static str),
}
