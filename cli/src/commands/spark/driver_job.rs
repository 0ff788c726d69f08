//! Runs Spark's driver as a job in the foreground, so that no node has to reach the user's machine.

use std::env;
use std::path::Path;

use headroom_client::{Allocators, directories, exit_code::NO_PROGRAM};

use super::arguments::{Properties, Submission, size_mib};
use super::error::SparkError;
use super::installation::{Spark, sandbox, variable};
use super::uploads::{self, UPLOADED};
use super::{driver, job_plan, properties};
use crate::commands::run::{
    self,
    plan::{Plan, invent_name},
};
use crate::failure::Failure;
use crate::render::outcome::Hints;
use crate::render::output::{self, Output};
use crate::retry;

pub(super) const COMMAND: &str = "spark-driver";
/// Spark's default.
const DEFAULT_HEAP_MIB: u64 = 1024;
/// Beside the heap, for the JVM and for Python, as Spark's defaults on Kubernetes.
const DEFAULT_OVERHEAD_FACTOR: f64 = 0.4;
const DEFAULT_MIN_OVERHEAD_MIB: u64 = 384;
const OVERHEAD_FACTOR: &str = "spark.driver.memoryOverheadFactor";
const GPUS: &str = "spark.driver.resource.gpu.amount";
/// How often `--supervise` starts the driver again after a failure. Preemptions do not count.
const MAX_SUPERVISED_RETRIES: u32 = 3;

const HINTS: Hints = Hints {
    more_memory: Some(
        "ask for more with --driver-memory, or for Python with --conf spark.driver.memoryOverhead=SIZE",
    ),
    standard_input: "a driver gets it only with --deploy-mode client",
};

pub(super) async fn run(
    mut submission: Submission,
    address: &Allocators,
    output: Output,
) -> Result<u8, Failure> {
    let name = submission.application.first().ok_or(SparkError::NoApplication)?;
    let name = invent_name(submission.value("--name").unwrap_or(name));
    let image = submission.image.clone();
    let spark = if image.is_some() { None } else { Some(Spark::find()?) };
    let settings_dir = spark.as_ref().map(Spark::settings_dir);
    let properties = properties::read(&submission, settings_dir.as_deref())?;
    if image.is_some() {
        refuse_unread_defaults(&submission)?;
    }
    submission.add_files_of(&properties);
    let mut flags = run_flags(&name, &submission, &properties)?;
    let client = retry::connect(address, None, output).await?;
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
    let uploads = uploads::take(&mut submission, &shared)?;
    flags.extend(uploads.iter().map(|path| format!("--upload={}", path.display())));
    let args = job_plan::run_args(flags, image.as_deref(), COMMAND)?;
    let mut plan = Plan::of(&args)?;
    plan.policy = placed.policy;
    plan.job = placed.job;
    plan.task = placed.task;
    plan.hints = HINTS;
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

/// Spark's own `spark-submit` would apply them, and settings such as the time zone change results.
fn refuse_unread_defaults(submission: &Submission) -> Result<(), SparkError> {
    if submission.has("--properties-file") {
        return Ok(());
    }
    let (name, settings_dir) = match (variable("SPARK_CONF_DIR"), variable("SPARK_HOME")) {
        (Some(dir), _) => ("SPARK_CONF_DIR", dir),
        (None, Some(home)) => ("SPARK_HOME", home.join("conf")),
        (None, None) => return Ok(()),
    };
    match properties::defaults_in(&settings_dir) {
        Some(file) => Err(SparkError::UnreadDefaults { file, variable: name }),
        None => Ok(()),
    }
}

/// The flags of `headroom run` that Spark's flags stand for.
fn run_flags(
    name: &str,
    submission: &Submission,
    properties: &Properties,
) -> Result<Vec<String>, SparkError> {
    let setting = |name| submission.setting(name, properties);
    let is_unknown_resource = |name: &&str| {
        name.starts_with("spark.driver.resource.") && name.ends_with(".amount") && *name != GPUS
    };
    if let Some(name) = submission.setting_names(properties).find(is_unknown_resource) {
        return Err(SparkError::UnknownResource(name.to_owned()));
    }
    let mut flags = vec![
        format!("--name={name}"),
        format!("--cpus={}", setting("spark.driver.cores").unwrap_or("1")),
        format!("--memory={}MiB", memory_mib(submission, properties)?),
        format!("--role={}", setting("spark.headroom.role").unwrap_or("*")),
    ];
    if let Some(gpus) = setting(GPUS).filter(|gpus| *gpus != "0") {
        flags.push(format!("--gpus={gpus}"));
    }
    if setting("spark.headroom.lent") == Some("true") {
        flags.push("--revocable".to_owned());
    }
    if submission.has("--supervise") {
        flags.push(format!("--retries={MAX_SUPERVISED_RETRIES}"));
    }
    flags.extend(submission.env.iter().map(|variable| format!("--env={variable}")));
    Ok(flags)
}

/// The heap and its overhead, by Spark's formula for a driver's container.
fn memory_mib(submission: &Submission, properties: &Properties) -> Result<u64, SparkError> {
    let setting = |name| submission.setting(name, properties);
    let size = |name, flag: Option<&str>| {
        flag.or(setting(name)).map(|text| size_mib(name, text)).transpose()
    };
    let heap_mib = size("spark.driver.memory", submission.value("--driver-memory"))?;
    let heap_mib = heap_mib.unwrap_or(DEFAULT_HEAP_MIB);
    let factor = match setting(OVERHEAD_FACTOR) {
        Some(text) => text.parse().ok().filter(|factor: &f64| *factor > 0.0).ok_or_else(|| {
            SparkError::Factor { setting: OVERHEAD_FACTOR, value: text.to_owned() }
        })?,
        None => DEFAULT_OVERHEAD_FACTOR,
    };
    let min_overhead_mib =
        size("spark.driver.minMemoryOverhead", None)?.unwrap_or(DEFAULT_MIN_OVERHEAD_MIB);
    let overhead_mib = size("spark.driver.memoryOverhead", None)?
        .unwrap_or(((heap_mib as f64 * factor) as u64).max(min_overhead_mib));
    Ok(heap_mib.saturating_add(overhead_mib))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(settings: &[&str]) -> Result<String, SparkError> {
        let line: Vec<_> = settings.iter().map(|it| format!("--conf=spark.driver.{it}")).collect();
        Ok(run_flags("a", &Submission::default().with(&line)?, &Properties::new())?.join(" "))
    }

    #[test]
    fn the_job_has_the_size_that_spark_s_settings_give() {
        for (settings, flag) in [
            (&["memory=1000m"][..], "--memory=1400MiB"),
            (&["memory=500m"], "--memory=884MiB"),
            (&["memory=1000m", "memoryOverheadFactor=1.5"], "--memory=2500MiB"),
            (&["memory=1000m", "minMemoryOverhead=1g"], "--memory=2024MiB"),
            (&["memory=1000m", "minMemoryOverhead=1g", "memoryOverhead=100"], "--memory=1100MiB"),
            (&["resource.gpu.amount=2"], "--gpus=2"),
        ] {
            assert!(flags(settings).unwrap().contains(flag), "{settings:?}");
        }
        for (name, value) in [("memoryOverheadFactor", "-1"), ("resource.fpga.amount", "1")] {
            let error = flags(&[&format!("{name}={value}")]).unwrap_err();
            assert!(error.is_usage() && error.to_string().contains(name), "{error}");
        }
    }
}
