//! Builds a task's Python environment before its program starts. The builder runs as the task will: in its image and its
//! cgroups, and as its user. `build_environment.py` lists what may fail.

use super::{Watch, full_disk};
use crate::{
    caches::{ENVIRONMENTS, hold_environment},
    containers::{Command, PythonEnvironment, Requirements, state_files::ENVIRONMENT_FILE},
    supervisor::{child::become_task, plan::DEFAULT_PATH},
};
use headroom_agent_core::{exit::Outcome, failure::FailureCause};
use headroom_agent_fetcher::cache_entry::CONTENT;
use headroom_agent_state::checkpoint::{self, CheckpointError};
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::json;
use std::{fs::File, io, os::unix::fs::FileExt as _, path::Path};

const BUILDER: &str = include_str!("build_environment.py");
const MAX_ANSWER_BYTES: usize = 32 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum EnvironmentError {
    /// In the words of the builder or of uv.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    BuilderNotStarted(String),
    #[error("cannot make a file for the answer of its Python environment's builder: {0}")]
    NoAnswerFile(io::Error),
    #[error("the path of its Python environment cannot be saved: {0}")]
    NotSaved(CheckpointError),
}

impl Watch {
    /// The tasks of a batch have the same. If the kernel kills the builder, the outcome has that.
    pub(super) fn build_environment(&mut self) -> Result<(), EnvironmentError> {
        let Some(requirements) = self.launch.spec.requirements.clone() else { return Ok(()) };
        if self.environment.is_none() {
            let Some(built) = self.run_builder(&requirements)? else { return Ok(()) };
            let lock = match &built {
                PythonEnvironment::Path(path) => self
                    .packages
                    .as_ref()
                    .and_then(|entry| hold_environment(entry, Path::new(path))),
                PythonEnvironment::NoSpace(problem) => {
                    self.start_failure = Some(FailureCause::NoSpace);
                    return Err(EnvironmentError::Unavailable(problem.clone()));
                }
                PythonEnvironment::Problem(_) if requirements.is_optional => None,
                PythonEnvironment::Problem(problem) => {
                    return Err(EnvironmentError::Unavailable(problem.clone()));
                }
            };
            if let Err(error) = checkpoint::save_volatile(&self.dir.join(ENVIRONMENT_FILE), &built)
            {
                self.start_failure = full_disk::cause(&error);
                return Err(EnvironmentError::NotSaved(error));
            }
            self.environment = Some((built, lock));
        }
        if let Some((built, _)) = &self.environment {
            self.launch.spec.activate(built, DEFAULT_PATH);
        }
        Ok(())
    }

    fn run_builder(
        &mut self,
        asked: &Requirements,
    ) -> Result<Option<PythonEnvironment>, EnvironmentError> {
        let cache =
            if self.packages.is_some() { self.launch.spec.package_cache.as_ref() } else { None };
        let image = self.image.as_ref().map(|image| &image.layers);
        let order = json!({
            "file": asked.file,
            "python": asked.python,
            "is_optional": asked.is_optional,
            "sandbox": self.launch.sandbox,
            "directory": cache.map(|entry| entry.join(CONTENT).join(ENVIRONMENTS)),
            "image": image,
        });
        // With -I, no file of the task's folder hides a module of the standard library.
        let argv = ["python3", "-I", "-c", BUILDER, &order.to_string()].map(str::to_owned);
        let answer = memfd_create("environment", MFdFlags::MFD_CLOEXEC);
        self.answer =
            Some(File::from(answer.map_err(|errno| EnvironmentError::NoAnswerFile(errno.into()))?));
        let command = std::mem::replace(&mut self.launch.spec.command, Command::Argv(argv.into()));
        let ran = self.fetch(|plan, _| become_task(plan));
        self.launch.spec.command = command;
        let answer = self.answer.take();
        ran.map_err(EnvironmentError::BuilderNotStarted)?;
        let problem = match self.outcome.take() {
            None => return Ok(Some(read_answer(answer))),
            Some(Outcome::NotStarted(_)) if self.shell_code.take().is_some() => {
                "there is no python3; choose an image that has one, such as python:3.12".to_owned()
            }
            Some(Outcome::Exited(code)) => {
                format!("python3 has exited with {code}; it must be Python 3.8 or later")
            }
            other => {
                self.outcome = other;
                return Ok(None);
            }
        };
        self.main = None;
        Ok(Some(PythonEnvironment::Problem(format!("cannot install {}: {problem}", asked.file))))
    }
}

fn read_answer(file: Option<File>) -> PythonEnvironment {
    let mut bytes = vec![0; MAX_ANSWER_BYTES];
    let length = file.and_then(|file| file.read_at(&mut bytes, 0).ok()).unwrap_or(0);
    // A `sitecustomize` may have printed something before.
    let line =
        bytes[..length].trim_ascii().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice(line).unwrap_or_else(|error| {
        PythonEnvironment::Problem(format!(
            "python3 has not said where the environment is: {error}"
        ))
    })
}
