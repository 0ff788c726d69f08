//! `headroom spark-submit`: runs Spark's own `spark-submit`, with executors that are jobs of the signed-in user.
//!
//! | process | where | does |
//! |---|---|---|
//! | `spark-submit` | at the user | becomes Spark's driver, or submits a job for it |
//! | `spark-driver` | in that job | becomes Spark's driver |
//! | `spark-backend` | beside the driver, started by the plug-in (`integrations/spark`) | submits a job for each executor |
//! | `spark-executor` | in each of those jobs | checks its node or image, and becomes Spark's executor |

mod arguments;
mod backend;
mod driver;
mod driver_job;
mod error;
mod executor;
mod executor_job;
mod installation;
mod job_plan;
mod plugin;
mod properties;
mod uploads;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Parser};
use headroom_client::Allocators;

use self::arguments::Submission;
use self::error::SparkError;
use crate::failure::Failure;
use crate::render::output::{self, Output};
use crate::{exit, sign_in};

/// Run a Spark application, with the flags of Spark's own spark-submit
///
/// Each executor is a job of yours, in IMAGE or with the Spark and Java of your shared home. Spark's authentication is
/// on. With --image the driver is a job too, unless you add `--deploy-mode client`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom spark-submit --image spark:4.0.0 etl.py
  headroom spark-submit --num-executors 8 --executor-memory 4g etl.py     from a directory that the nodes share
  headroom spark-submit --deploy-mode cluster --class Main app.jar        the same, with the driver as a job
  eval \"$(headroom spark-submit --print-env)\"; jupyter lab

The exit code is the driver's, or as of run.")]
pub(crate) struct SparkSubmitArgs {
    /// Run in this image, which has Spark 3.5 or 4 and Java; the nodes pull it with your `docker login`
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Set a variable for a driver that is a job, or pass one on from this shell
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Print the variables with which a notebook's SparkSession uses the cluster
    #[arg(long)]
    print_env: bool,
    /// Spark's flags, the application, and its arguments
    #[arg(value_name = "ARGUMENTS", trailing_var_arg = true, allow_hyphen_values = true)]
    #[arg(required_unless_present = "print_env")]
    arguments: Vec<String>,
}

impl SparkSubmitArgs {
    fn submission(&self) -> Result<Submission, SparkError> {
        let own = Submission {
            image: self.image.clone(),
            env: self.env.clone(),
            prints_env: self.print_env,
            ..Submission::default()
        };
        own.with(&self.arguments)
    }

    pub(crate) fn runs_driver_as_job(&self) -> bool {
        self.submission().is_ok_and(|submission| submission.runs_driver_as_job())
    }
}

pub(crate) async fn submit(
    args: &SparkSubmitArgs,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    let submission = args.submission()?;
    if submission.runs_driver_as_job() {
        driver_job::run(submission, address, output).await
    } else if submission.prints_env {
        driver::print_environment(&submission, address, output).map(|()| exit::OK)
    } else {
        Err(driver::exec(&submission, address).into())
    }
}

/// The commands that no user types.
#[derive(Debug, Parser)]
enum Internal {
    #[command(name = driver_job::COMMAND)]
    Driver {
        #[arg(long)]
        directory: Option<PathBuf>,
        #[arg(last = true)]
        arguments: Vec<String>,
    },
    #[command(name = backend::COMMAND)]
    Backend,
    #[command(name = executor::COMMAND)]
    Executor(executor::ExecutorArgs),
}

/// Runs one of them, and returns the exit code. `None`: it is another command.
pub(crate) fn run_internal(arguments: &[OsString]) -> Option<u8> {
    let name = arguments.get(1)?.to_str()?;
    if ![driver_job::COMMAND, backend::COMMAND, executor::COMMAND].contains(&name) {
        return None;
    }
    let (failure, code) = match Internal::parse_from(arguments) {
        Internal::Backend => return Some(backend::run()),
        Internal::Executor(args) => (executor::exec(&args).into(), executor::CANNOT_START),
        Internal::Driver { directory, arguments } => {
            let failure = match sign_in::resolve(None) {
                Ok(address) => driver_job::exec(directory.as_deref(), &arguments, &address).into(),
                Err(failure) => failure,
            };
            (failure, exit::RUN_FAILED)
        }
    };
    output::note(format_args!("headroom: {failure}"));
    Some(code)
}
