//! Runs Spark's driver as a job in the foreground, so that no node has to reach the user's machine.

use std::path::Path;
use std::{env, fs};

use headroom_client::{Allocators, directories, exit_code::NO_PROGRAM};

use super::arguments::{Submission, size_mib};
use super::error::SparkError;
use super::installation::{Spark, sandbox};
use super::{driver, job_plan};
use crate::failure::Failure;
use crate::output::{self, Output};
use crate::retry;
use crate::run::{self, plan::Plan, plan::invent_name};

pub(super) const COMMAND: &str = "spark-driver";
/// Begins the name of a file that was uploaded. Only the job knows the path of its sandbox.
const UPLOADED: &str = "sandbox:";
/// Spark's default.
const DEFAULT_HEAP_MIB: u64 = 1024;
/// Beside the heap, for the JVM and for Python, as Spark's defaults on Kubernetes.
const OVERHEAD_PERCENT: u64 = 40;
const MIN_OVERHEAD_MIB: u64 = 384;
/// How often `--supervise` starts the driver again after a failure. Preemptions do not count.
const MAX_SUPERVISED_RETRIES: u32 = 3;

pub(super) async fn run(
    mut submission: Submission,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    let mut flags = run_flags(&submission)?;
    let image = submission.image.clone();
    let spark = if image.is_some() { None } else { Some(Spark::find()?) };
    let client = retry::connect(address, None, output).await?;
    let properties = properties(&submission)?;
    let shares = submission.setting("spark.headroom.shareDirectory", &properties) != Some("false");
    // Which files the job has to bring depends on its placement, so its plan is made twice.
    let args = job_plan::run_args(flags.clone(), image.as_deref(), COMMAND)?;
    let mut placed = Plan::of(&args)?;
    let directory = match job_plan::place(&mut placed, shares, &client).await?.directory {
        Ok(directory) => Some(directory),
        Err(None) => None,
        Err(Some(_)) => {
            output::note(job_plan::NOT_SHARED_NOTE);
            None
        }
    };
    let shared: Vec<_> = directory
        .iter()
        .flat_map(|it| directories::home().into_iter().chain([it.clone()]))
        .collect();
    submission.map_files(|file| match file_to_upload(file, &shared) {
        Some((path, name)) => {
            flags.push(format!("--upload={path}"));
            format!("{UPLOADED}{name}")
        }
        None => file.to_owned(),
    });
    let args = job_plan::run_args(flags, image.as_deref(), COMMAND)?;
    let mut plan = Plan::of(&args)?;
    plan.policy = placed.policy;
    plan.job = placed.job;
    plan.task = placed.task;
    if let Some(spark) = spark {
        job_plan::inherit_installation(&mut plan, &spark.home);
    }
    if let Ok(choice) = env::var("HEADROOM_REVOCABLE") {
        job_plan::add_variable(&mut plan, "HEADROOM_REVOCABLE", choice);
    }
    let directory = directory.map(|directory| format!("--directory={directory}"));
    let arguments = directory.into_iter().chain(["--".to_owned()]).chain(submission.words());
    job_plan::set_command(&mut plan, COMMAND, arguments);
    let code = run::start(plan, &args.task, address, output).await?;
    if code == NO_PROGRAM && image.is_some() {
        output::note(format_args!("headroom: check the image: {}", job_plan::NO_PROGRAM_HINT));
    }
    Ok(code)
}

fn properties(submission: &Submission) -> Result<String, SparkError> {
    let Some(file) = submission.value("--properties-file") else { return Ok(String::new()) };
    fs::read_to_string(file).map_err(SparkError::file("read", file))
}

/// The flags of `headroom run` that Spark's flags stand for.
fn run_flags(submission: &Submission) -> Result<Vec<String>, SparkError> {
    let application = submission.application.first().ok_or(SparkError::NoApplication)?;
    let properties = properties(submission)?;
    let setting = |name| submission.setting(name, &properties);
    let size = |name, flag: Option<&str>| {
        flag.or(setting(name)).map(|text| size_mib(name, text)).transpose()
    };
    let heap_mib = size("spark.driver.memory", submission.value("--driver-memory"))?;
    let heap_mib = heap_mib.unwrap_or(DEFAULT_HEAP_MIB);
    let overhead_mib = size("spark.driver.memoryOverhead", None)?
        .unwrap_or((heap_mib * OVERHEAD_PERCENT / 100).max(MIN_OVERHEAD_MIB));
    let mut flags = vec![
        format!("--name={}", invent_name(submission.value("--name").unwrap_or(application))),
        format!("--cpus={}", setting("spark.driver.cores").unwrap_or("1")),
        format!("--memory={}MiB", heap_mib + overhead_mib),
        format!("--role={}", setting("spark.headroom.role").unwrap_or("*")),
    ];
    if setting("spark.headroom.lent") == Some("true") {
        flags.push("--revocable".to_owned());
    }
    if submission.has("--supervise") {
        flags.push(format!("--retries={MAX_SUPERVISED_RETRIES}"));
    }
    flags.extend(submission.env.iter().map(|variable| format!("--env={variable}")));
    Ok(flags)
}

/// The path and name of a file of this machine that is in none of the `shared` directories. An absolute path that does
/// not exist here means a file of the image.
fn file_to_upload<'a>(file: &'a str, shared: &[String]) -> Option<(&'a str, &'a str)> {
    let text = file.strip_prefix("file://").unwrap_or(file);
    let path = Path::new(text);
    let stays = match path.canonicalize() {
        Ok(real) => shared.iter().flat_map(fs::canonicalize).any(|dir| real.starts_with(dir)),
        Err(_) => path.is_absolute() || text.contains(":/") || text.contains('*'),
    };
    if stays { None } else { Some((text, path.file_name()?.to_str()?)) }
}

/// In the job: replaces this process by the driver. Returns only if that fails.
pub(super) fn exec(
    directory: Option<&Path>,
    arguments: &[String],
    address: &Allocators,
) -> SparkError {
    let sandbox = sandbox().unwrap_or_default();
    let directory = directory.unwrap_or(&sandbox);
    let entered = env::set_current_dir(directory).map_err(SparkError::file("work in", directory));
    match entered.and_then(|()| Submission::default().with(arguments)) {
        Ok(mut submission) => {
            submission.map_files(|file| match file.strip_prefix(UPLOADED) {
                Some(name) => sandbox.join(name).display().to_string(),
                None => file.to_owned(),
            });
            driver::exec(&submission, address)
        }
        Err(error) => error,
    }
}
