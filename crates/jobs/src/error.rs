//! Why the engine refuses a change. Nothing has changed then.

use headroom_allocator_core::machine::Refusal;
use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum JobError {
    #[error(transparent)]
    Core(#[from] Refusal),
    #[error("there is no job {0}")]
    Unknown(u64),
    #[error("the job has no task or service {0:?}")]
    UnknownTask(String),
    #[error(
        "job {number} is named {name:?} and has not finished; choose another name, or cancel it: \
         `headroom kill {number}`"
    )]
    NameTaken { number: u64, name: String },
    #[error(
        "{owner} runs a Compose project named {name:?}; choose another name with -p, or update theirs \
         with --take-over"
    )]
    ProjectTaken { owner: String, name: String },
    #[error("{0} has finished already")]
    Finished(String),
    #[error("{0} is being cancelled")]
    Cancelling(String),
    #[error("{0} has not finished; cancel it first: `headroom job cancel {0}`")]
    Live(String),
    #[error(
        "{0} was started without --queue, --restart or --retries, so it runs only once; run it again"
    )]
    RunsOnce(String),
    #[error("{0} is the job of a Python executor; submit its calls again from there")]
    Pool(String),
    #[error("the specification of {0} was deleted to make space for newer jobs; submit it again")]
    SpecExpired(String),
    #[error("{0} was stopped; `headroom job run` starts it")]
    ProjectStopped(String),
    #[error("the registry has lost the specification of {0}; cancel it, and submit it again")]
    Orphan(String),
    #[error(
        "job {by} needs the results of {name}; wait for it, or cancel it: `headroom job cancel {by}`"
    )]
    ResultsNeeded { name: String, by: u64 },
    #[error("{0} has no results; run it with --output")]
    NoOutputs(String),
    #[error("{0} restarts indefinitely, so it never succeeds")]
    NeverSucceeds(String),
    #[error(
        "two jobs of --input-from are named {0}, so their results would share a directory; name one of them"
    )]
    SourcesShareName(String),
    #[error(
        "it takes the results of job {0}, which was deleted; `headroom job retry --input-from JOB` \
         takes those of another job"
    )]
    SourceDeleted(u64),
    #[error(
        "the results of {name} are incomplete: {gap}; `headroom job retry {number}` makes them again"
    )]
    InputIncomplete { number: u64, name: String, gap: String },
    #[error(
        "other tasks or checkpoints of job {0} rest on its earlier input; retry all its tasks, or submit it again if \
         it has checkpoints"
    )]
    InputFixed(u64),
    #[error("job {0} would wait for itself, perhaps through other jobs, and could never start")]
    DependencyCycle(u64),
    #[error(
        "you would have {count} {what} with results or checkpoints, and the limit is {limit}; \
         `headroom job delete` removes finished jobs"
    )]
    TooManyResults { what: &'static str, count: usize, limit: usize },
    #[error(
        "the node has the only copy of {results} results and {checkpoints} checkpoints; wait for their upload, fetch \
         the results with --delete, or give them up with `headroom gone --force`"
    )]
    OnlyCopy { results: usize, checkpoints: usize },
    #[error(
        "{name} is held by the operator {by}; ask an operator to run `headroom job resume {number}`"
    )]
    Held { name: String, number: u64, by: String },
    #[error("{0} is not an array, so the number of its running tasks cannot be limited")]
    NoArray(String),
    #[error("no task of the job has failed")]
    NothingFailed,
    #[error("a retry cannot add or remove tasks; submit a new job")]
    OtherTasks,
    #[error("framework.job.on_one_node: can't change for some services only")]
    PartlyOnOneNode,
    #[error("framework.job.hostname: the job is on {0}; stop it to move it")]
    Moves(String),
    #[error("{what}: {count} are more than the limit of {limit}")]
    TooLarge { what: &'static str, count: usize, limit: usize },
}

pub(crate) const fn at_most(
    what: &'static str,
    count: usize,
    limit: usize,
) -> Result<(), JobError> {
    if count <= limit { Ok(()) } else { Err(JobError::TooLarge { what, count, limit }) }
}

impl From<JobError> for Refusal {
    fn from(error: JobError) -> Self {
        match error {
            // Clients take a bound of the core for an overload, and would repeat the submission without a word.
            JobError::Core(refusal @ (Refusal::Bound { .. } | Refusal::TooManyJobs { .. })) => {
                Self::Invalid(refusal.to_string())
            }
            JobError::Core(refusal) => refusal,
            other => Self::Invalid(other.to_string()),
        }
    }
}
