//! Translates the errors of calls to the allocator for people.

pub(crate) use headroom_client::Client;
use tonic::{Code, Status};

use crate::failure::Failure;

/// The object of a call, for the error "not found".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject<'a> {
    Task(&'a str),
    Framework(&'a str),
    Role(&'a str),
    Node(&'a str),
    /// For `why`, which accepts a task, a framework or a node.
    Any(&'a str),
    Nothing,
}

pub(crate) trait Translate {
    /// Translates the error of a call.
    fn failure(&self, action: &'static str, status: &Status, subject: Subject<'_>) -> Failure;
}

impl Translate for Client {
    fn failure(&self, action: &'static str, status: &Status, subject: Subject<'_>) -> Failure {
        match (status.code(), not_found(subject)) {
            (Code::NotFound, Some(failure)) => failure,
            _ => self.error(action, status).into(),
        }
    }
}

fn not_found(subject: Subject<'_>) -> Option<Failure> {
    let (kind, name, next) = match subject {
        Subject::Task(name) => {
            ("task", name, "`headroom ps -a` lists them, including finished ones")
        }
        Subject::Framework(name) => ("framework", name, "`headroom frameworks` lists them"),
        Subject::Role(name) => ("role", name, "`headroom roles` lists them"),
        Subject::Node(name) => ("node", name, "`headroom agents` lists them"),
        Subject::Any(name) => (
            "task, framework or node",
            name,
            "`headroom ps -a` lists tasks, `headroom frameworks` lists frameworks",
        ),
        Subject::Nothing => return None,
    };
    Some(Failure::NotFound { kind, name: name.into(), next: next.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_found_says_how_to_find() {
        for (subject, kind) in
            [(Subject::Task("x"), "task"), (Subject::Framework("x"), "framework")]
        {
            let failure = not_found(subject).expect("a failure");
            assert_eq!(failure.code(), crate::exit::NOT_FOUND);
            assert_eq!(failure.to_string(), format!("no {kind} named \"x\""));
        }
        assert!(not_found(Subject::Nothing).is_none());
    }
}
