//! The flags of `headroom run`.

use super::{docker::DockerArgs, image::ImageArgs};
use headroom_proto::jobs::{MANAGE_JOBS_VARIABLE, SECRETS_VARIABLE};
use headroom_types::{indices::Indices, names::name_error};

use crate::{
    amount::{Cpus, Memory},
    commands::{exec::session::Streams, job::results::sandbox_path},
    constraint, duration, exit,
};
use clap::Args;
use headroom_proto::v1::{Constraint, Resources, Warning};
use nix::sys::signal::Signal;
use std::{path::PathBuf, time::Duration};

/// What a task gets if its user names no size.
const USUAL_MEMORY_MIB: f64 = 128.0;
const LEAST_LENT_CPUS: f64 = 0.1;
/// Maximum number of ports per task.
const MAX_PORTS: u32 = 1000;

const USUAL_LEAD: Duration = Duration::from_secs(60);

// Headings of the help.
const RESOURCES: &str = "Resources";
const SCHEDULING: &str = "Scheduling";
const QUEUED: &str = "Queued jobs and arrays";
const RESTARTS: &str = "Restarts and time limits";
const FILES: &str = "Files and environment";

/// How long the command stays with its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Until it has finished.
    Foreground,
    /// Until its task runs.
    Detached,
    /// Until it is submitted.
    Queued,
}

/// Run a command somewhere in the cluster, as if it ran here
#[derive(Debug, Args)]
#[command(after_help = exit::RUN_HELP)]
#[command(mut_arg("command", |command| command.required_unless_present("each_line")))]
pub(crate) struct RunArgs {
    /// The job's name [default: the program's name and a random number]
    #[arg(short, long, value_name = "NAME", value_parser = name)]
    pub(crate) name: Option<String>,
    /// Return when the task is running, and print its ID
    #[arg(short, long, conflicts_with = "wait")]
    pub(crate) detach: bool,
    /// Restart the task whenever it exits, on any node, until `headroom kill`
    #[arg(long, conflicts_with = "no_requeue", help_heading = RESTARTS)]
    pub(super) restart: bool,
    /// Retry a failed task up to N times; lost and drained nodes do not count
    #[arg(long, value_name = "N", conflicts_with = "restart", help_heading = RESTARTS)]
    pub(super) retries: Option<u32>,
    /// Save this directory of the sandbox, and give it to the task's next attempt on any node
    ///
    /// It is saved at intervals, after a preemption or drain, and when the task exits with 85. In all of these cases
    /// the task starts again.
    #[arg(long, value_name = "DIR", value_parser = sandbox_path, conflicts_with_all = ["here", "cron"], help_heading = RESTARTS)]
    pub(super) checkpoint: Option<String>,
    /// How often --checkpoint is saved while the task runs [default: 10m]
    #[arg(long, value_name = "DURATION", requires = "checkpoint", value_parser = duration::parse_positive, help_heading = RESTARTS)]
    pub(super) checkpoint_interval: Option<Duration>,
    /// Send this signal before a drain, a move to another node or --max-time: USR1, or USR1@5m [default lead: 1m]
    #[arg(long, value_name = "SIGNAL[@LEAD]", value_parser = warning, help_heading = RESTARTS)]
    pub(super) signal: Option<Warning>,
    /// Queue one task for each index, named NAME-1, NAME-2 ..., with the index in HEADROOM_INDEX
    ///
    /// INDICES is a list of numbers and ranges with optional steps. A suffix %N limits how many tasks run at once.
    /// Examples: 1-1000, 1,5,10-90:10%8.
    #[arg(long, value_name = "INDICES", value_parser = array, group = "many", conflicts_with_all = ["cron", "timeout"], help_heading = QUEUED)]
    pub(super) array: Option<(Indices, Option<u32>)>,
    /// Queue one task for each non-empty line of FILE; `-` is standard input
    ///
    /// The line is in HEADROOM_LINE, and replaces the argument {}, or else is the last argument. Without COMMAND,
    /// each line is a shell command.
    #[arg(long, value_name = "FILE", group = "many", conflicts_with_all = ["cron", "timeout"], help_heading = QUEUED)]
    pub(super) each_line: Option<PathBuf>,
    /// Queue one task for each row of FILE, a CSV or TSV table with a header; `-` is standard input
    ///
    /// In each argument and --output, {COLUMN} is replaced by the row's cell. A script of `sh -c` finds the cell in
    /// HEADROOM_ROW_COLUMN instead.
    #[arg(long, value_name = "FILE", group = "many", conflicts_with_all = ["cron", "timeout"], help_heading = QUEUED)]
    pub(super) each_row: Option<PathBuf>,
    /// With --array, --each-line or --each-row: run at most N tasks at once
    #[arg(long, value_name = "N", requires = "many", value_parser = clap::value_parser!(u32).range(1..), help_heading = QUEUED)]
    pub(super) max_running: Option<u32>,
    /// With --array, --each-line or --each-row: cancel the rest when more than N tasks have failed
    #[arg(long, value_name = "N", requires = "many", help_heading = QUEUED)]
    pub(super) max_failures: Option<u32>,
    /// Run on a crontab schedule (minute, hour, day, month, weekday) until `headroom job stop`
    #[arg(long, value_name = "SCHEDULE", conflicts_with_all = ["restart", "timeout", "wait"], help_heading = QUEUED)]
    pub(super) cron: Option<String>,
    /// The time zone of --cron, such as Europe/Berlin [default: this machine's]
    #[arg(long, value_name = "ZONE", requires = "cron", help_heading = QUEUED)]
    pub(super) time_zone: Option<String>,
    #[command(flatten)]
    pub(super) streams: Streams,
    #[command(flatten)]
    pub(crate) task: TaskArgs,
}

impl RunArgs {
    pub(super) fn starts_again(&self) -> bool {
        self.restart || self.retries.is_some() || self.checkpoint.is_some()
    }

    pub(super) fn runs_many_times(&self) -> bool {
        self.array.is_some()
            || self.each_line.is_some()
            || self.each_row.is_some()
            || self.cron.is_some()
    }

    pub(crate) fn mode(&self) -> Mode {
        match self.detach {
            _ if self.task.is_queued() || self.runs_many_times() => Mode::Queued,
            true => Mode::Detached,
            false => Mode::Foreground,
        }
    }
}

fn array(text: &str) -> Result<(Indices, Option<u32>), String> {
    Indices::parse(text).map_err(|error| error.to_string())
}

/// A lead without a unit is in seconds, as in Slurm.
fn warning(text: &str) -> Result<Warning, String> {
    let (name, lead) = text.split_once('@').map_or((text, None), |(name, lead)| (name, Some(lead)));
    let signal = headroom_slurm::parse_signal(name.trim());
    let signal = signal.filter(|it| ![Signal::SIGKILL, Signal::SIGSTOP].contains(it));
    let signal =
        signal.ok_or("name a signal that a program can handle, such as USR1 or USR1@90s")?;
    let seconds = lead
        .and_then(|lead| lead.parse().ok())
        .filter(|seconds| *seconds > 0)
        .map(Duration::from_secs);
    let lead = seconds.map(Ok).or(lead.map(duration::parse_positive)).unwrap_or(Ok(USUAL_LEAD))?;
    Ok(Warning { signal: signal as i32, lead_ms: duration::millis(lead) })
}

/// The flags that describe a task, whether it runs alone or in a gang.
#[derive(Debug, Args)]
pub(crate) struct TaskArgs {
    /// CPU request: 2, 0.5 or 500m [default: 1]
    #[arg(short, long, value_name = "CPUS", allow_hyphen_values = true, help_heading = RESOURCES)]
    pub(super) cpus: Option<Cpus>,
    /// Memory request: 128MiB, 1.5GiB [default: 128MiB; a lent task grows as it needs]
    #[arg(short, long, value_name = "SIZE", allow_hyphen_values = true, help_heading = RESOURCES)]
    pub(super) memory: Option<Memory>,
    /// Disk request
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true, help_heading = RESOURCES)]
    pub(super) disk: Option<Memory>,
    /// GPU request: 2, or 0.5 if the role may share GPUs
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = gpus, help_heading = RESOURCES)]
    pub(super) gpus: Option<f64>,
    /// Number of network ports; the task finds them in PORT0, PORT1 ... and PORTS
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PORTS)), help_heading = RESOURCES)]
    pub(super) ports: Option<u32>,
    /// Node constraint: rack=r7, rack!=r7, rack=~r[0-9]+ (regular expression), rack!~r[0-9]+, rack (is set), !rack;
    /// also @hostname, @region, @zone
    #[arg(long = "constraint", value_name = "CONSTRAINT", value_parser = constraint::parse, help_heading = SCHEDULING)]
    pub(super) constraints: Vec<Constraint>,
    /// CPU limit [default: none]
    #[arg(long, value_name = "CPUS", allow_hyphen_values = true, help_heading = RESOURCES)]
    pub(super) limit_cpus: Option<Cpus>,
    /// Memory limit [default: the request]
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true, help_heading = RESOURCES)]
    pub(super) limit_memory: Option<Memory>,
    /// Role that the resources are allocated to; if you were granted only one, the default stands for it
    #[arg(short, long, value_name = "ROLE", default_value = "*", help_heading = SCHEDULING)]
    pub(super) role: String,
    /// Priority among your own pending jobs; higher starts first
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true, help_heading = SCHEDULING)]
    pub(super) priority: i16,
    /// Run on lent resources only; the task can be preempted
    ///
    /// This is the default where all nodes only lend, unless HEADROOM_REVOCABLE is 0.
    #[arg(long, env = "HEADROOM_REVOCABLE", hide_env_values = true, help_heading = SCHEDULING)]
    #[arg(value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) revocable: bool,
    /// Run on this machine, in this directory and with this environment
    ///
    /// With --revocable and without sizes, it may use all that is lent.
    #[arg(long, conflicts_with_all = ["image", "uploads", "stdin", "uris"], help_heading = SCHEDULING)]
    pub(crate) here: bool,
    /// Set an environment variable, or pass one on from this shell
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable, help_heading = FILES)]
    pub(super) env: Vec<(String, String)>,
    /// Pass on this shell's whole environment
    #[arg(long, help_heading = FILES)]
    pub(super) env_all: bool,
    /// Give the tasks this secret of `headroom secret set`, as a variable of that name; can be repeated
    #[arg(long = "secret", env = SECRETS_VARIABLE, hide_env_values = true, value_name = "NAME")]
    #[arg(value_delimiter = ',', help_heading = FILES)]
    pub(super) secrets: Vec<String>,
    /// Let the job read, enter and cancel all your jobs, and not only those that it submits
    ///
    /// Root on the job's node can then do the same.
    #[arg(long, env = MANAGE_JOBS_VARIABLE, value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) manage_jobs: bool,
    /// Upload a local file, or a whole directory, into the task's sandbox; can be repeated
    ///
    /// It keeps its mode, and its name unless you write FILE:NAME. A command such as ./serve is uploaded
    /// automatically, unless --uri or an image provides it, or it is in a virtual environment or below node_modules.
    #[arg(long = "upload", value_name = "FILE[:NAME]", help_heading = FILES)]
    pub(super) uploads: Vec<PathBuf>,
    /// Upload this directory, except what Git ignores and files such as .env, and run in it; further ones become its subdirectories
    #[arg(long = "dir", value_name = "DIR", conflicts_with = "here", help_heading = FILES)]
    pub(super) folders: Vec<PathBuf>,
    /// Run in a Python environment with the packages of this requirements.txt, uv.lock or pyproject.toml
    ///
    /// Each node builds it once for you, with uv. The node or the image needs Python 3.8 or later.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["here", "image"], help_heading = FILES)]
    pub(super) requirements: Option<PathBuf>,
    /// Read standard input to its end, and pass it to the task
    ///
    /// It is buffered in TMPDIR and sent as a file of up to 16 GiB. In a gang, each task reads all of it.
    #[arg(long, conflicts_with = "image", help_heading = FILES)]
    pub(super) stdin: bool,
    /// Fetch a file into the sandbox, and unpack it if it is an archive: http, https, or an absolute path on the
    /// node; can be repeated
    #[arg(long = "uri", value_name = "URI", value_parser = uri, help_heading = FILES)]
    pub(super) uris: Vec<String>,
    /// The user to run as [default: you; in a Docker container the image's]
    #[arg(short, long, value_name = "USER", help_heading = FILES)]
    pub(super) user: Option<String>,
    /// Grace period between SIGTERM and SIGKILL
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse, help_heading = RESTARTS)]
    pub(super) grace: Duration,
    /// Kill the task when this command or the allocator has been disconnected for this long
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse_positive, help_heading = RESTARTS)]
    pub(super) away: Duration,
    /// Give up if the task has not been scheduled after this long [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, help_heading = SCHEDULING)]
    pub(crate) timeout: Option<Duration>,
    /// Kill the task without a grace period after this run time; the exit code is 124 [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, help_heading = RESTARTS)]
    pub(super) max_time: Option<Duration>,
    /// Queue the job and return immediately; it starts when there is capacity
    #[arg(long, conflicts_with = "timeout", help_heading = QUEUED)]
    pub(super) queue: bool,
    /// Queue the job until JOB has succeeded; can be repeated
    #[arg(long, value_name = "JOB", conflicts_with = "timeout", help_heading = QUEUED)]
    pub(super) after: Vec<String>,
    /// Queue the job until JOB has finished with any result; can be repeated
    #[arg(long, value_name = "JOB", conflicts_with = "timeout", help_heading = QUEUED)]
    pub(super) after_any: Vec<String>,
    /// Queue the job until JOB has succeeded, and put its results into the sandbox; can be repeated
    ///
    /// They are in a directory of JOB's name, as `headroom job fetch JOB` would put them.
    #[arg(long, value_name = "JOB", conflicts_with_all = ["timeout", "here"], help_heading = QUEUED)]
    pub(super) input_from: Vec<String>,
    /// Wait for a queued job or array as `headroom wait` does, and return its exit code
    #[arg(long, help_heading = QUEUED)]
    pub(super) wait: bool,
    /// Count a lost node, a drain or a preemption as a failure; without retries, a task then runs at most once
    #[arg(long, help_heading = RESTARTS)]
    pub(super) no_requeue: bool,
    /// Result file, directory or glob, relative to the task's working directory; can be repeated
    ///
    /// In the foreground it is copied to the current directory when the task has exited. Otherwise use `headroom job
    /// fetch`. A task that does not write it has failed.
    #[arg(short, long = "output", value_name = "PATH", value_parser = sandbox_path, conflicts_with = "here", help_heading = FILES)]
    pub(super) outputs: Vec<String>,
    /// As --output, for a result that a task need not write
    #[arg(long = "optional-output", value_name = "PATH", value_parser = sandbox_path, conflicts_with = "here", help_heading = FILES)]
    pub(super) optional_outputs: Vec<String>,
    /// Report progress on standard error
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", required_unless_present_any = ["image", "reference"], trailing_var_arg = true)]
    pub(super) command: Vec<String>,
    #[command(flatten)]
    pub(super) sandbox_image: ImageArgs,

    #[command(flatten)]
    pub(super) docker: DockerArgs,
}

impl TaskArgs {
    pub(crate) fn is_queued(&self) -> bool {
        self.queue || self.after.len() + self.after_any.len() + self.input_from.len() > 0
    }

    /// Whether the image brings the program.
    pub(super) fn is_in_image(&self) -> bool {
        self.docker.image.is_some() || self.sandbox_image.reference.is_some()
    }

    /// Whether it may use all that is lent here.
    pub(super) fn takes_all(&self) -> bool {
        self.here && self.revocable && self.limit_memory.is_none() && self.memory.is_none()
    }

    /// Lent CPUs have no limit, so that little is enough to begin with.
    fn usual_cpus(&self) -> f64 {
        if self.here && self.revocable { LEAST_LENT_CPUS } else { 1.0 }
    }

    /// What the task needs, without ports.
    pub(super) fn resources(&self) -> Resources {
        Resources {
            cpus: self.cpus.map_or(self.usual_cpus(), Cpus::cpus),
            memory_mib: self.memory.map_or(USUAL_MEMORY_MIB, Memory::mib),
            disk_mib: self.disk.map_or(0.0, Memory::mib),
            gpus: self.gpus.unwrap_or_default(),
            ports: Vec::new(),
        }
    }
}

pub(crate) fn name(text: &str) -> Result<String, String> {
    name_error(text).map_or_else(|| Ok(text.into()), |error| Err(format!("it {error}")))
}

/// Maximum number of GPUs per task.
const MAX_GPUS: u32 = 1024;

/// Whole GPUs, or a part of one.
pub(super) fn gpus(text: &str) -> Result<f64, String> {
    let gpus: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    if gpus > 1.0 && gpus.fract() != 0.0 {
        return Err("a part is of one GPU; ask for whole ones, or for less than one".into());
    }
    if !(0.001..=f64::from(MAX_GPUS)).contains(&gpus) {
        return Err(format!("must be between 0.001 and {MAX_GPUS}"));
    }
    Ok(gpus)
}

/// Only the node can check whether the path exists.
pub(super) fn uri(text: &str) -> Result<String, String> {
    if text.contains("://") || text.starts_with('/') {
        return Ok(text.into());
    }
    Err(format!("a node does not know this directory; --upload {text} sends the file along"))
}

/// Parses `NAME=VALUE`. `NAME` alone stands for this process's value.
pub(super) fn variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, value.to_string()),
        None => {
            let value = std::env::var(text)
                .map_err(|_| "not set here; write it as NAME=VALUE".to_string())?;
            (text, value)
        }
    };
    if name.is_empty() || name.contains('\0') || value.contains('\0') {
        return Err("a variable needs a name, and no NUL bytes; write it as NAME=VALUE".into());
    }
    Ok((name.into(), value))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        run: RunArgs,
    }

    pub(crate) fn parse(line: &[&str]) -> Result<RunArgs, clap::Error> {
        Line::try_parse_from([&["run"], line].concat()).map(|line| line.run)
    }

    #[test]
    fn wrong_amounts_name_their_flag() {
        let error = parse(&["--cpus", "-1", "true"]).expect_err("negative").to_string();
        assert!(error.contains("--cpus"), "{error}");
        for (flag, value) in [
            ("--cpus", "-1"),
            ("--cpus", "NaN"),
            ("--cpus", "0"),
            ("--cpus", "1e30"),
            ("--memory", "0MiB"),
            ("--memory", "128"),
            ("--memory", "-1GiB"),
            ("--disk", "infGiB"),
            ("--gpus", "0"),
            ("--ports", "0"),
            ("--ports", "70000"),
            ("--limit-cpus", "nan"),
            ("--limit-memory", "lots"),
            ("--grace", "soon"),
            ("--timeout", "0s"),
            ("--max-time", "0s"),
            ("--name", "a/b"),
            ("--name", ".."),
            ("--env", "=x"),
        ] {
            let line = format!("{flag}={value}");
            let error = parse(&[&line, "--", "true"]).expect_err(&line).to_string();
            assert!(error.contains(flag), "{error}");
        }
        assert!(parse(&[]).is_err());
        assert!(parse(&["--cpuz", "1", "--", "true"]).is_err());
    }
}
