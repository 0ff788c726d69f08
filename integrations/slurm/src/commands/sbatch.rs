//! `sbatch`: submits a script.

use super::{common, variables};
use crate::{
    cluster::{Cluster, selector},
    error::{Error, note, print},
    job::{Filter, Job, Row},
    request::{APPLIED, CLUSTER_NAME, IGNORED, REFUSED, Request},
    spec::{self, Bytes, JobSpec},
    submission,
    syntax::{
        foreign_directives::ForeignDirectives,
        options::{Operands, Options, Table},
        script,
    },
};
use headroom_proto::v1::{JobRecord, WaitJobRequest};
use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

const USAGE: &str = "sbatch [OPTIONS] [SCRIPT [ARGUMENTS]]";
const OWN: Table = "array,a= wrap= wait,W parsable requeue no-requeue get-user-env? kill-on-invalid-dep= ignore-pbs test-only";
const TABLES: [Table; 4] = [OWN, APPLIED, IGNORED, REFUSED];
/// Shorter than the timeout of a call.
const WAIT_MS: u64 = 20_000;

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let typed = common::parse(USAGE, &TABLES, arguments, Operands::Last)?;
    let (name, text) = read_script(&typed)?;
    let (options, ignored) = with_directives(typed, &text)?;
    let mut request = Request::of(&options)?;
    request.ignored.extend(ignored);
    let command = options.operands.first().and_then(|path| std::path::absolute(path).ok());
    let file = |name| options.get(name).unwrap_or_default().to_owned();
    let default = if request.array.is_some() { "slurm-%A_%a.out" } else { "slurm-%j.out" };
    let spec = JobSpec {
        script: Some(Bytes::of(OsStr::from_bytes(&text))),
        arguments: options.operands.iter().skip(1).map(Bytes::of).collect(),
        command: command.map_or(name.clone(), |path| path.display().to_string()),
        stdin: file("input"),
        stdout: options.get("output").filter(|it| !it.is_empty()).unwrap_or(default).to_owned(),
        stderr: file("error"),
        ..JobSpec::default()
    };
    let spec = submission::describe(&options, &request, &name, spec)?;
    let missing = missing_directory(&spec);
    let job = submission::submit(cluster, &options, &mut request, spec).await?;
    match (options.has("parsable"), options.has("clusters")) {
        (true, true) => print(&format!("{};{CLUSTER_NAME}\n", job.number))?,
        (true, false) => print(&format!("{}\n", job.number))?,
        _ if options.has("quiet") => {}
        _ => print(&format!("Submitted batch job {}\n", job.number))?,
    }
    // After the ID, because some clients take the first line of both outputs for it.
    request.print_warnings("sbatch", &options);
    if let Some(line) = missing {
        note(&line);
    }
    if options.has("wait") { wait(cluster, &job).await } else { Ok(0) }
}

/// The job's default name, and its script.
fn read_script(options: &Options) -> Result<(String, Vec<u8>), Error> {
    let read = |from: &mut dyn Read| {
        let mut text = Vec::new();
        from.take(spec::MAX_UNPACKED_SPEC_BYTES as u64 + 1).read_to_end(&mut text).map(|_| text)
    };
    let (name, text) = match (options.get("wrap"), options.operands.first().map(Path::new)) {
        (Some(_), Some(_)) => {
            return Err(Error::Failed("Script arguments not permitted with --wrap option".into()));
        }
        (Some(line), None) => {
            return Ok(("wrap".into(), format!("#!/bin/sh\n{line}\n").into_bytes()));
        }
        (None, None) => {
            ("sbatch".into(), read(&mut io::stdin()).map_err(Error::io("cannot read the script"))?)
        }
        (None, Some(path)) => {
            let text = File::open(path).and_then(|mut file| read(&mut file));
            let text =
                text.map_err(Error::io(format!("Unable to open file {}", path.display())))?;
            (path.file_name().unwrap_or_default().display().to_string(), text)
        }
    };
    script::check(&text)?;
    if text.len() > spec::MAX_UNPACKED_SPEC_BYTES {
        Err(spec::too_large())
    } else {
        Ok((name, text))
    }
}

/// Also returns the directives for other schedulers that are ignored.
fn with_directives(typed: Options, text: &[u8]) -> Result<(Options, Vec<String>), Error> {
    let words = if typed.has("wrap") { Vec::new() } else { script::directives(text)? };
    let mut options = Options::parse(&TABLES, &words, Operands::Last)?;
    if let Some(word) = options.operands.first() {
        let is_part = word == "hetjob" || word == "packjob";
        let hint = if is_part { "; Headroom has no heterogeneous jobs" } else { "" };
        return Err(Error::Usage(format!(
            "Invalid directive found in batch script: {}{hint}",
            word.display()
        )));
    }
    options.given.extend(variables::of_sbatch(&TABLES).into_iter().chain(typed.given));
    options.operands = typed.operands;
    if options.has("wrap") || options.has("ignore-pbs") {
        return Ok((options, Vec::new()));
    }
    let mut foreign = ForeignDirectives::of(text)?;
    foreign.options.retain(|(name, _)| !options.has(name));
    options.given.splice(..0, foreign.options);
    Ok((options, foreign.ignored))
}

/// As with Slurm, such a job is accepted: an earlier job may create the directory.
fn missing_directory(spec: &JobSpec) -> Option<String> {
    let dirs =
        [&spec.stdout, &spec.stderr].into_iter().filter_map(|pattern| Path::new(pattern).parent());
    let dirs = dirs.filter(|dir| !dir.as_os_str().as_bytes().contains(&b'%'));
    let missing = dirs.map(|dir| Path::new(&spec.directory).join(dir)).find(|dir| !dir.is_dir())?;
    Some(format!(
        "sbatch: warning: the job fails unless {} exists when it starts",
        missing.display()
    ))
}

/// Returns the highest exit code.
async fn wait(cluster: &Cluster, job: &JobRecord) -> Result<u8, Error> {
    let request = WaitJobRequest { job: Some(selector(job, None)), timeout_ms: Some(WAIT_MS) };
    loop {
        let found = cluster
            .call_for_ever(async |client| client.jobs().wait_job(request.clone()).await)
            .await?;
        if let Some(job) = found.job.filter(|job| job.state().is_final()).and_then(Job::of) {
            let rows = Filter::default().rows(cluster, vec![job]).await?;
            return Ok(rows.iter().map(Row::exit_code).max().unwrap_or(1));
        }
    }
}
