//! The Python packages that a task asks for, and the variables that give it the environment with those.

use super::ContainerSpec;
use serde::{Deserialize, Serialize};

/// As in task.proto.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requirements {
    pub file: String,
    pub python: String,
    pub is_optional: bool,
}

impl From<headroom_proto::v1::Requirements> for Requirements {
    fn from(wire: headroom_proto::v1::Requirements) -> Self {
        Self { file: wire.file, python: wire.python, is_optional: wire.is_optional }
    }
}

/// The result of a build. The task's user has written it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", content = "text", rename_all = "snake_case")]
pub(crate) enum PythonEnvironment {
    Path(String),
    Problem(String),
    /// The node's disk is full, so the file itself may be right.
    NoSpace(String),
}

impl ContainerSpec {
    /// `default_path`: the PATH of a task that has none.
    pub(crate) fn activate(&mut self, environment: &PythonEnvironment, default_path: &str) {
        match environment {
            PythonEnvironment::Path(root) => {
                let path = self.env.get("PATH").map_or(default_path, String::as_str);
                self.env.insert("PATH".to_owned(), format!("{root}/bin:{path}"));
                self.env.insert("VIRTUAL_ENV".to_owned(), root.clone());
                self.env.remove("PYTHONHOME");
            }
            PythonEnvironment::Problem(problem) | PythonEnvironment::NoSpace(problem) => {
                self.env.insert("HEADROOM_REQUIREMENTS_PROBLEM".to_owned(), problem.clone());
            }
        }
    }
}
