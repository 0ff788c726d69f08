//! Why a Compose file is refused: the place, the value and the next step.

use std::fmt;

/// A fault and its place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    pub file: String,
    /// Absent if the fault concerns the whole file.
    pub line: Option<usize>,
    #[source]
    pub fault: Problem,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.file, self.fault),
            None => write!(f, "{}: {}", self.file, self.fault),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("there is no such file; create it, or correct its name")]
    Missing,
    #[error("cannot read the file: {0}")]
    Unreadable(String),
    #[error(
        "this is not valid YAML: {0}; indent with spaces, and put texts with signs such as `: ` into quotes"
    )]
    Yaml(String),
    #[error("a second document starts here; put it into another file, and name both with -f")]
    SecondDocument,
    #[error("there are more than {limit} {what}; write the file shorter")]
    TooLarge { what: &'static str, limit: usize },
    #[error("the key {0:?} appears twice in one map; remove one of them")]
    Twice(String),
    #[error("there are no services; write them below `services:`")]
    NoServices,
    #[error("`{key}` is {value}; write {expected}")]
    Value { key: String, value: String, expected: &'static str },
    #[error(
        "`{0}` is a map in one file and a list or text in the other; write it alike, or put `!override` before it"
    )]
    Unlike(String),
    #[error("{0:?} is no variable; write `${{NAME}}`, or `$$` for a dollar sign")]
    Template(String),
    // Such a line can hold a password, which no error may print.
    #[error("this line is not NAME=VALUE; a name has letters, digits and `_`")]
    NoVariable,
    #[error("this value has no closing quote; add it")]
    OpenQuote,
    #[error("the variable {name} has no value{}; set it, or write it into the file .env", reason(.message))]
    Unset { name: String, message: String },
    #[error(
        "service {service:?} has neither `image` nor `build`; add one, or a `command` below `x-headroom`"
    )]
    NothingToRun { service: String },
    #[error("there is no {kind} {name:?}; {next}")]
    Unknown { kind: &'static str, name: String, next: String },
    #[error(
        "service {service:?} needs {needs:?}, which starts only with its profile; add --profile {profile}"
    )]
    Disabled { service: String, needs: String, profile: String },
    #[error("services wait for each other: {}; remove one `depends_on`", .0.join(" -> "))]
    Circle(Vec<String>),
    #[error("{0} leads back to itself; remove one of the references")]
    Endless(&'static str),
    #[error("`{key}` is refused: {why}")]
    Refused { key: String, why: &'static str },
    #[error("Compose has no key `{key}` at this place; {}", correction(.similar.as_deref()))]
    UnknownKey { key: String, similar: Option<String> },
    #[error("there is no Compose file in this directory or above it")]
    NoFile,
    #[error("the project has no name; give it one with -p, or with `name:` in the file")]
    NoName,
    #[error("Headroom does not read {}; remove that, or leave out --strict", .0.join(", "))]
    Unread(Vec<String>),
}

fn correction(similar: Option<&str>) -> String {
    match similar {
        Some(key) => format!("write `{key}`, or remove it"),
        None => "check its indentation, or begin a key of your own with `x-`".to_owned(),
    }
}

fn reason(message: &str) -> String {
    if message.is_empty() { String::new() } else { format!(" ({message})") }
}
