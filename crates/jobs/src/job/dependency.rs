//! What a job waits for, and whose results it takes.

use super::Job;
use crate::sparse::is_default;
use headroom_types::ids::FrameworkId;
use serde::{Deserialize, Serialize};

/// Another job, or one of its tasks, that tasks wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependency {
    /// 0: it is a framework and no job.
    pub number: u64,
    pub framework: Option<FrameworkId>,
    pub name: String,
    /// The wait is also over when that job has failed or was cancelled.
    pub any_result: bool,
    /// With `any_result`: but not when it has succeeded.
    pub except_success: bool,
    /// With `any_result`: and already when it has started.
    pub or_started: bool,
    /// Only the task of that array with this index counts.
    #[serde(skip_serializing_if = "is_default")]
    pub index: Option<u32>,
    /// Each task of an array waits only for the one with its own index.
    #[serde(skip_serializing_if = "is_default")]
    pub same_index: bool,
    /// What waits is cancelled when the result is another one.
    #[serde(skip_serializing_if = "is_default")]
    pub or_cancel: bool,
    /// The result is another one. Each turn finds that out again.
    #[serde(skip)]
    pub is_unsatisfiable: bool,
    /// The tasks get that job's results as input files. Only such a dependency stays when it is met.
    #[serde(skip_serializing_if = "is_default")]
    pub takes_results: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub is_met: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub input: Option<Input>,
    /// That job's count of losses when this leader found the input complete. `None`: no task may start.
    #[serde(skip)]
    pub checked_losses: Option<u64>,
}

/// The results that all tasks of a job get from another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Input {
    /// That job's [`super::Header::sequence`] when it had finished.
    pub sequence: u64,
    /// When that was. A restored job finishes again with the same sequence. 0: it is unknown.
    pub finished_ms: u64,
    /// How many of its tasks had succeeded.
    pub tasks: usize,
    /// What they lack. Empty: nothing.
    pub warning: String,
    /// A retry has kept them, although that job has newer ones.
    pub is_outdated: bool,
}

impl Dependency {
    /// One that takes the results of the job with this number. `source` is that job, unless it was deleted.
    pub(crate) fn on_results(number: u64, source: Option<&Job>) -> Self {
        Self {
            number,
            name: source.map(|it| it.summary().name.clone()).unwrap_or_default(),
            framework: source.and_then(|it| it.header().frameworks.last().copied()),
            takes_results: true,
            ..Self::default()
        }
    }

    /// Has `dependencies` take the results of this one's job. `any_result` counts unless they already wait for it.
    pub(crate) fn add_to(self, dependencies: &mut Vec<Self>) {
        let mut same_job = dependencies.iter_mut().filter(|it| it.number == self.number).peekable();
        let any_result = same_job.peek().map_or(self.any_result, |it| it.any_result);
        match same_job.find(|dependency| dependency.waits_for_result()) {
            Some(dependency) => dependency.takes_results = true,
            None => dependencies.push(Self { any_result, ..self }),
        }
    }

    /// Whether it waits for the whole job to succeed or to finish, and for nothing else.
    const fn waits_for_result(&self) -> bool {
        self.index.is_none() && !self.same_index && !self.or_started && !self.except_success
    }
}

impl Job {
    /// The dependencies that are not met yet.
    pub fn waits_for(&self) -> impl Iterator<Item = &Dependency> {
        self.header.dependencies.iter().filter(|dependency| !dependency.is_met)
    }

    /// The dependencies whose results it takes.
    pub fn sources(&self) -> impl Iterator<Item = &Dependency> {
        self.header.dependencies.iter().filter(|dependency| dependency.takes_results)
    }

    pub(crate) fn source(&self, number: u64) -> Option<&Dependency> {
        self.sources().find(|source| source.number == number)
    }

    /// A source whose results are not known to be in the store.
    pub(crate) fn awaited_source(&self) -> Option<&Dependency> {
        self.sources().find(|source| source.checked_losses.is_none())
    }

    /// What its tasks have lacked at their start.
    #[must_use]
    pub fn input_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.header.checkpoint_warning.clone());
        for Dependency { name, input, .. } in self.sources() {
            let Some(input) = input else { continue };
            if !input.warning.is_empty() {
                warnings.push(format!("its input from {name} is incomplete: {}", input.warning));
            }
            if input.is_outdated {
                warnings.push(format!(
                    "it keeps the results that {name} had before its retry, because other tasks or checkpoints rest \
                     on them; submit it again for the new ones"
                ));
            }
        }
        warnings
    }
}
