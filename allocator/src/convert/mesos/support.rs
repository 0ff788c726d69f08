//! The supported parts of Mesos' API, and the answers for the others. docs/reference/mesos-api.md contains the
//! same tables; tests compare them.

/// The support for a call, path, event or field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    /// Works as in Mesos.
    Yes,
    /// Works with this difference.
    But(&'static str),
    /// Not supported, for this reason. A call gets status 501, a task gets TASK_ERROR.
    NotYet(&'static str),
}

/// The rows of a table in docs/reference/mesos-api.md. `refused` is the entry for unsupported parts.
#[cfg(test)]
pub(crate) fn rows<'a>(refused: &str, all: impl Iterator<Item = (&'a str, Support)>) -> String {
    use std::fmt::Write as _;
    all.fold(String::new(), |mut text, (name, support)| {
        let (answer, more) = match support {
            Support::Yes => ("yes", ""),
            Support::But(difference) => ("yes", difference),
            Support::NotYet(why) => (refused, why),
        };
        let _ = writeln!(text, "| `{name}` | {answer} | {more} |");
        text
    })
}
