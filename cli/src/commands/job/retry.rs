//! `headroom job restart`, also `retry`: starts tasks again, perhaps with other sizes, files or dependencies.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use headroom_proto::jobs::INPUT_SCHEME;
use headroom_proto::v1::{
    FrameworkInfo, GetJobRequest, Job, JobKind, JobState, JobTask, RetryJobRequest, Uri,
};
use headroom_server::registry_login;
use headroom_types::indices::Indices;
use serde_json::json;

use super::change::with_services;
use super::{print, results, submit};
use crate::amount::{Cpus, Memory};
use crate::client::Client;
use crate::failure::Failure;
use crate::inputs::{self, store};
use crate::job_client::{self, Target};
use crate::render::output::{self, Output};
use crate::{duration, render::table};

/// So many tasks are counted, and fewer are named.
const MANY: usize = 10;
const CHANGES: &str = "Changes, for all later starts";

/// Restart or retry a job's tasks, or run a cron job now
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job retry sweep --failed --memory 4GiB
  headroom job retry sweep --array 2,7-9 --dir .      these indices, with the repaired files
  headroom job retry report --after prepare           wait for the new job of that name

Tasks of one service start again one after the other, each when the last one is healthy. A job that has finished keeps
its number, and the results of its other tasks.")]
pub(super) struct RestartArgs {
    /// The job's name or number, or a service of the project in this directory [default: that project]
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Only these services, or these tasks [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Only tasks that have failed or were cancelled
    #[arg(long, conflicts_with = "services")]
    failed: bool,
    /// Only the tasks of an array with these indices, such as 2,7-9
    #[arg(long, value_name = "INDICES", value_parser = indices, conflicts_with_all = ["services", "failed"])]
    array: Option<Indices>,
    /// New CPU request
    #[arg(short, long, value_name = "CPUS", help_heading = CHANGES)]
    cpus: Option<Cpus>,
    /// New memory request
    #[arg(short, long, value_name = "SIZE", help_heading = CHANGES)]
    memory: Option<Memory>,
    /// New disk request
    #[arg(long, value_name = "SIZE", help_heading = CHANGES)]
    disk: Option<Memory>,
    /// Run on lent resources only
    #[arg(long, help_heading = CHANGES)]
    revocable: bool,
    /// New time limit
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, help_heading = CHANGES)]
    max_time: Option<Duration>,
    /// Upload this directory as `run --dir` does, over the job's earlier files
    #[arg(long = "dir", value_name = "DIR", help_heading = CHANGES)]
    folders: Vec<PathBuf>,
    /// Upload this file or directory as `run --upload` does, over the job's earlier files
    #[arg(long = "upload", value_name = "FILE[:NAME]", help_heading = CHANGES)]
    uploads: Vec<PathBuf>,
    /// Wait until JOB has succeeded, instead of for the jobs that it waits for now; can be repeated
    #[arg(long, value_name = "JOB", help_heading = CHANGES)]
    after: Vec<String>,
    /// As --after, with any result
    #[arg(long, value_name = "JOB", help_heading = CHANGES)]
    after_any: Vec<String>,
    /// Take the results of JOB, instead of those that it takes now; can be repeated. --after does that for a job with
    /// the name of an earlier source
    #[arg(long, value_name = "JOB", help_heading = CHANGES)]
    input_from: Vec<String>,
}

fn indices(text: &str) -> Result<Indices, String> {
    match Indices::parse(text).map_err(|error| error.to_string())? {
        (indices, None) => Ok(indices),
        (_, Some(_)) => Err("a retry keeps the job's limit, so leave out the %".to_owned()),
    }
}

pub(super) async fn restart(
    args: &RestartArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let (target, mut names) = with_services(client, args.job.as_ref(), &args.services).await?;
    let (name, counts) = (&target.job.name, target.job.counts.unwrap_or_default());
    let is_changed = args.cpus.is_some()
        || args.memory.is_some()
        || args.disk.is_some()
        || args.revocable
        || args.max_time.is_some()
        || !args.input_from.is_empty()
        || args.folders.len() + args.uploads.len() + args.after.len() + args.after_any.len() > 0;
    if args.failed
        && counts.failed + counts.cancelled == 0
        && (!is_changed || target.state().is_final())
    {
        return Err(Failure::Usage(format!("no task of {name} has failed")));
    }
    names.extend(args.array.iter().flat_map(Indices::iter).map(|index| format!("{name}-{index}")));
    let specification = if is_changed { Some(changed(args, &target, client).await?) } else { None };
    let request = RetryJobRequest {
        job: Some(target.selector()),
        only_failed: args.failed,
        names,
        specification,
        image_login: image_login(&target, client).await.unwrap_or_default(),
    };
    let retried = client.jobs().retry_job(request).await;
    let retried = retried
        .map_err(|status| job_client::failure(client, "cannot restart the job", &status, name))?;
    let retried = retried.into_inner();
    for warning in retried.job.iter().flat_map(|job| &job.input_warnings) {
        output::note(format_args!("headroom: {name}: {}", table::clean(warning)));
    }
    let again = retried.task_ids;
    output.either(
        &json!({ "job": name, "number": target.job.number, "restarts": again }),
        || match (target.job.state(), again.len()) {
            _ if !target.job.held_by.is_empty() => {
                format!("{name} is held; it starts when an operator resumes it")
            }
            (JobState::Paused, _) => {
                format!("{name} is paused; `headroom job resume {name}` lets it start")
            }
            (_, 0) => format!("changed {name} for the tasks that start from now on"),
            (JobState::Scheduled, _) => format!("running {name} now; its schedule stays"),
            (_, many @ MANY..) => format!("starting {many} tasks again"),
            _ => format!("starting {} again", again.join(", ")),
        },
    )?;
    print::warn_if_it_never_starts(client, &target.job, output).await;
    Ok(())
}

/// The caller's present login for the job's image. The stored one may have expired.
async fn image_login(target: &Target, client: &Client) -> Option<String> {
    let request =
        GetJobRequest { job: Some(target.selector()), with_specification: true, attach: false };
    let job = client.jobs().get_job(request).await.ok()?.into_inner().specification?.job?;
    let [one] = &job.tasks[..] else { return None };
    let image = one.task.as_ref()?.image().filter(|it| !it.reference.starts_with(INPUT_SCHEME))?;
    registry_login::for_image(&image.reference)
}

/// The job's specification with the changes.
async fn changed(
    args: &RestartArgs,
    target: &Target,
    client: &Client,
) -> Result<FrameworkInfo, Failure> {
    let name = &target.job.name;
    if target.job.kind() == JobKind::Compose {
        return Err(Failure::Usage(format!(
            "{name} is a Compose project; change its file, and use `headroom job run`"
        )));
    }
    let request =
        GetJobRequest { job: Some(target.selector()), with_specification: true, attach: false };
    let found = client.jobs().get_job(request).await;
    let found = found
        .map_err(|status| job_client::failure(client, "cannot find the job", &status, name))?;
    let Some(mut specification) = found.into_inner().specification else {
        let message = format!(
            "{name} is another user's, ran in the foreground, or its specification has expired"
        );
        return Err(Failure::Call { action: "cannot change the job", message });
    };
    specification.accepts_revocable |= args.revocable;
    specification.only_revocable |= args.revocable;
    let job = specification.job.get_or_insert_default();
    if args.revocable && job.needs_guaranteed_ports() {
        return Err(Failure::Usage(format!(
            "{name} publishes ports of a Docker container, which lent tasks cannot"
        )));
    }
    if args.after.len() + args.after_any.len() > 0 {
        job.earlier = submit::earlier_jobs(client, &args.after, &args.after_any).await?;
    }
    change_sources(job, args, client).await?;
    let (uploads, omissions) = inputs::of_flags(&args.uploads, &args.folders)?;
    omissions.iter().for_each(|it| output::note(format_args!("headroom: {}", table::clean(it))));
    let temporary = |uri| results::temporary(uri, &target.job.outputs);
    let mut uris: Vec<_> =
        store::store(&uploads, client).await?.into_iter().map(temporary).collect();
    if !uris.is_empty() && job.tasks.iter().any(|one| one.checkpoint.is_some()) {
        // Only the files behind the last folder are unpacked over a checkpoint.
        uris.sort_by_key(|uri| uri.extract != Some(true));
        output::note(
            "headroom: a task that resumes gets its checkpoint directory and outputs as it has left them; only \
             --upload of a single file changes an output",
        );
    }
    job.tasks.iter_mut().for_each(|one| change(one, args, &uris));
    Ok(specification)
}

/// `--input-from` replaces all sources. A job of `--after` replaces the source that has its name.
async fn change_sources(job: &mut Job, args: &RestartArgs, client: &Client) -> Result<(), Failure> {
    if !args.input_from.is_empty() {
        let former = std::mem::take(&mut job.inputs_from);
        if args.after.is_empty() && args.after_any.is_empty() {
            job.earlier.retain(|earlier| !former.contains(&earlier.number));
        }
        return submit::add_sources(client, job, &args.input_from, &args.after_any).await;
    }
    let mut successors = Vec::new();
    for number in job.inputs_from.clone() {
        let Some(source) = job_client::find(client, &format!("#{number}"), None).await? else {
            let message = format!(
                "it takes the results of job {number}, which was deleted; name others with --input-from"
            );
            return Err(Failure::Call { action: "cannot change the job", message });
        };
        for name in args.after.iter().chain(&args.after_any) {
            let named = job_client::find(client, name, None).await?;
            if named.is_some_and(|named| named.job.name == source.job.name) {
                job.inputs_from.retain(|other| *other != number);
                successors.push(name.clone());
            }
        }
    }
    submit::add_sources(client, job, &successors, &args.after_any).await
}

/// A limit grows with its request.
fn change(one: &mut JobTask, args: &RestartArgs, uris: &[Uri]) {
    let resources = one.wanted.get_or_insert_default().resources.get_or_insert_default();
    resources.cpus = args.cpus.map_or(resources.cpus, Cpus::cpus);
    resources.memory_mib = args.memory.map_or(resources.memory_mib, Memory::mib);
    resources.disk_mib = args.disk.map_or(resources.disk_mib, Memory::mib);
    let task = one.task.get_or_insert_default();
    task.max_completion_ms = args.max_time.map(duration::millis).or(task.max_completion_ms);
    task.limit_cpus = task.limit_cpus.map(|limit| limit.max(resources.cpus));
    task.limit_memory_mib = task.limit_memory_mib.map(|limit| limit.max(resources.memory_mib));
    let files = &mut task.command.get_or_insert_default().uris;
    // Nothing says which flag an earlier folder came from, so it stays below the new one.
    let replaces = |new: &Uri, old: &Uri| {
        new.output_file == old.output_file && (new.extract != Some(true) || new.value == old.value)
    };
    files.retain(|old| !uris.iter().any(|new| replaces(new, old)));
    files.extend_from_slice(uris);
}
