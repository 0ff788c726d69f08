//! The flags of `headroom run`.

use super::{constraint, docker::DockerArgs};
use crate::{
    amount::{Cpus, Memory},
    duration,
    exec::session::Streams,
    exit,
    job::fetch::sandbox_path,
};
use clap::Args;
use headroom_allocator_core::names::name_fault;
use headroom_jobs::array::Indices;
use headroom_proto::v1::{Constraint, Resources};
use std::{path::PathBuf, time::Duration};

/// What a task gets if its user names no size.
const USUAL_MEMORY_MIB: f64 = 128.0;
const LEAST_LENT_CPUS: f64 = 0.1;
/// Maximum number of ports per task.
const MAX_PORTS: u32 = 1000;

/// Run a command somewhere in the cluster, as if it ran here
#[derive(Debug, Args)]
#[command(after_help = exit::RUN_HELP)]
#[command(mut_arg("command", |command| command.required_unless_present("each_line")))]
pub(crate) struct RunArgs {
    /// The job's name [default: the program's name and a random number]
    #[arg(short, long, value_name = "NAME", value_parser = name)]
    pub(crate) name: Option<String>,
    /// Return when it runs, and print its id; it runs until it ends, or until `headroom kill`
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Start it again whenever it ends, also on another node, until `headroom kill`
    #[arg(long)]
    pub(super) restart: bool,
    /// Start it again when it fails, at most so often; lost and drained nodes do not count
    #[arg(long, value_name = "N", conflicts_with = "restart")]
    pub(super) retries: Option<u32>,
    /// Return at once; it starts when there is room, also when this machine is off
    #[arg(long, conflicts_with = "timeout")]
    pub(super) queue: bool,
    /// Run it once for each index, as NAME-1, NAME-2 ...; it finds its own in HEADROOM_INDEX. Returns at once
    ///
    /// Indices are a list of numbers and ranges, each range perhaps with a step. After % stands how many tasks may
    /// run at once: 1-1000, or 1,5,10-90:10%8.
    #[arg(long, value_name = "INDICES", value_parser = array, group = "many", conflicts_with_all = ["cron", "timeout"])]
    pub(super) array: Option<(Indices, Option<u32>)>,
    /// Run it once for each line of this file that is not empty; `-` is standard input. Returns at once
    ///
    /// The line is in HEADROOM_LINE, and replaces the argument {}, or else is the last argument. Without COMMAND, each
    /// line is a shell command.
    #[arg(long, value_name = "FILE", group = "many", conflicts_with_all = ["cron", "timeout"])]
    pub(super) each_line: Option<PathBuf>,
    /// With --array or --each-line: run at most N tasks at once
    #[arg(long, value_name = "N", requires = "many", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) max_running: Option<u32>,
    /// With --array or --each-line: cancel the rest when more than N tasks have failed
    #[arg(long, value_name = "N", requires = "many")]
    pub(super) max_failures: Option<u32>,
    /// A result file or folder, relative to where the task starts; may be given several times
    ///
    /// In the foreground it is copied to this directory when the task has exited. Otherwise `headroom job fetch` does.
    #[arg(short, long = "output", value_name = "PATH", value_parser = sandbox_path, conflicts_with = "here")]
    pub(super) outputs: Vec<String>,
    /// Start it at these times until `headroom job stop`: minute, hour, day, month and weekday, as in a crontab
    #[arg(long, value_name = "SCHEDULE", conflicts_with_all = ["restart", "timeout"])]
    pub(super) cron: Option<String>,
    /// The time zone of --cron, such as Europe/Berlin [default: this machine's]
    #[arg(long, value_name = "ZONE", requires = "cron")]
    pub(super) time_zone: Option<String>,
    /// Start it once this job has succeeded; may be given several times. Returns at once
    #[arg(long, value_name = "JOB", conflicts_with = "timeout")]
    pub(super) after: Vec<String>,
    /// Start it once this job has finished, with whichever result; may be given several times. Returns at once
    #[arg(long, value_name = "JOB", conflicts_with = "timeout")]
    pub(super) after_any: Vec<String>,
    #[command(flatten)]
    pub(super) streams: Streams,
    #[command(flatten)]
    pub(crate) task: TaskArgs,
}

impl RunArgs {
    /// Whether the allocator starts it, the first time or later.
    pub(super) fn starts_again(&self) -> bool {
        self.restart || self.retries.is_some() || self.is_queued()
    }

    pub(super) fn runs_many_times(&self) -> bool {
        self.array.is_some() || self.each_line.is_some() || self.cron.is_some()
    }

    /// Whether this command leaves before it starts.
    pub(super) fn is_queued(&self) -> bool {
        self.queue || self.runs_many_times() || self.after.len() + self.after_any.len() > 0
    }
}

fn array(text: &str) -> Result<(Indices, Option<u32>), String> {
    Indices::parse(text).map_err(|error| error.to_string())
}

/// The flags that describe a task, whether it runs alone or in a gang.
#[derive(Debug, Args)]
pub(crate) struct TaskArgs {
    /// CPUs it needs: 2, 0.5 or 500m [default: 1]
    #[arg(short, long, value_name = "CPUS", allow_hyphen_values = true)]
    pub(super) cpus: Option<Cpus>,
    /// Memory it needs: 128MiB, 1.5GiB [default: 128MiB]
    #[arg(short, long, value_name = "SIZE", allow_hyphen_values = true)]
    pub(super) memory: Option<Memory>,
    /// Disk it needs
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub(super) disk: Option<Memory>,
    /// GPUs it needs: 2, or 0.5 for half of one, where its role may share GPUs
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = gpus)]
    pub(super) gpus: Option<f64>,
    /// How many network ports it needs; it finds them in PORT0, PORT1 ... and all in PORTS
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PORTS)))]
    pub(super) ports: Option<u32>,
    /// Nodes that will do: rack=r7, rack!=r7, rack=~r[0-9]+ (regular expression), rack!~r[0-9]+,
    /// rack (is set), !rack; @hostname, @region, @zone
    #[arg(long = "constraint", value_name = "CONSTRAINT", value_parser = constraint::parse)]
    pub(super) constraints: Vec<Constraint>,
    /// CPUs it may never pass [default: as many as are idle]
    #[arg(long, value_name = "CPUS", allow_hyphen_values = true)]
    pub(super) limit_cpus: Option<Cpus>,
    /// Memory it may never pass [default: what it needs]
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub(super) limit_memory: Option<Memory>,
    /// The role whose share it uses
    #[arg(short, long, value_name = "ROLE", default_value = "*")]
    pub(super) role: String,
    /// Of your waiting jobs, those with a higher priority start first; it does not count against other users
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    pub(super) priority: i16,
    /// Run on lent resources only; they may be taken back, and the task ended for it
    #[arg(long)]
    pub(crate) revocable: bool,
    /// Run on this machine, in this directory and with this environment
    ///
    /// With --revocable and without sizes, it may use all that is lent.
    #[arg(long, conflicts_with_all = ["image", "uploads", "stdin", "uris"])]
    pub(crate) here: bool,
    /// Set a variable, or pass on one of this shell's
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    pub(super) env: Vec<(String, String)>,
    /// Pass on all variables of this shell
    #[arg(long)]
    pub(super) env_all: bool,
    /// A file of this machine that the task finds in its sandbox; may be given several times
    ///
    /// It keeps its mode, and its name unless you give another: FILE:NAME. The program of a command such as
    /// ./serve is sent by itself, unless --uri or --docker brings it. One in a virtual environment or below
    /// node_modules is not: it works only where the whole directory is.
    #[arg(long = "upload", value_name = "FILE[:NAME]")]
    pub(super) uploads: Vec<PathBuf>,
    /// Send it this folder, without what .gitignore names; it starts there. `.` is the one you are in
    #[arg(long = "dir", value_name = "FOLDER", conflicts_with = "here")]
    pub(super) folder: Option<PathBuf>,
    /// Give it this command's standard input, which is read to its end before the task asks for a place
    ///
    /// It is kept in TMPDIR and sent as a file. The node takes 16 GiB for a task, unless set otherwise
    /// (fetch_task_mib). In a gang, each task reads all of it.
    #[arg(long, conflicts_with = "image")]
    pub(super) stdin: bool,
    /// A file to fetch into its sandbox first, and unpack if it is an archive: http, https, or an absolute
    /// path on the node; may be given several times
    #[arg(long = "uri", value_name = "URI", value_parser = uri)]
    pub(super) uris: Vec<String>,
    /// The user to run as [default: you; in a Docker container the image's]
    #[arg(short, long, value_name = "USER")]
    pub(super) user: Option<String>,
    /// From SIGTERM to SIGKILL when it is to end
    #[arg(long, value_name = "SPAN", default_value = "5s", value_parser = duration::parse)]
    pub(super) grace: Duration,
    /// How long it goes on while this command or the allocator is away; then it is killed
    #[arg(long, value_name = "SPAN", default_value = "10m", value_parser = duration::parse_positive)]
    pub(super) away: Duration,
    /// Give up when it has no place after this long [default: wait for ever]
    #[arg(long, value_name = "SPAN", value_parser = duration::parse_positive)]
    pub(crate) timeout: Option<Duration>,
    /// Kill it at once when it has run for this long; the exit code is 124 [default: no limit]
    #[arg(long, value_name = "SPAN", value_parser = duration::parse_positive)]
    pub(super) max_time: Option<Duration>,
    /// Say on standard error what happens
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// The command and its arguments; all that follows belongs to it
    #[arg(value_name = "COMMAND", required_unless_present = "image", trailing_var_arg = true)]
    pub(super) command: Vec<String>,
    #[command(flatten)]
    pub(super) docker: DockerArgs,
}

impl TaskArgs {
    /// Whether the image brings the program.
    pub(super) fn is_in_image(&self) -> bool {
        self.docker.image.is_some()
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
    name_fault(text).map_or_else(|| Ok(text.into()), |fault| Err(format!("it {fault}")))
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
