//! `scontrol`: the forms that clients use.

mod nodes;
mod update;

use super::{common, squeue};
use crate::{
    cluster::{Cluster, login, selector},
    error::{Error, print},
    job::{self, Filter, LISTED_S, Row, State},
    node::job_dir::JobDir,
    request::CLUSTER_NAME,
    spec::{KILL_WAIT_S, Summary},
    syntax::{
        columns::one_cell,
        file_pattern::{self, Names},
        hostlist,
        job_id::JobId,
        options::{Operands, Table},
        time, values,
    },
};
use headroom_client::Client;
use headroom_proto::v1::{PauseJobRequest, RetryJobRequest};
use headroom_types::indices::MAX_TASKS;
use std::{env, ffi::OsString, fs, path::Path};
use tonic::Code;

const USAGE: &str = "scontrol show job [ID] | show hostnames [LIST] | show hostlist LIST | show config | \
    show node [LIST] | show partition [NAME] | update JobId=ID KEY=VALUE | requeue ID | hold ID | release ID | \
    ping";
const OPTIONS: Table = "oneliner,o details,d all,a quiet,Q clusters,M= help,usage,h version,V";

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    let words = options.operand_texts()?;
    let ids = |words: &[&str]| {
        JobId::parse_all(words.iter().map(|word| word.rsplit('=').next().unwrap_or(word)))
    };
    let first: Vec<_> = words.iter().take(2).map(|word| word.to_ascii_lowercase()).collect();
    match first.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["show", "job" | "jobs" | "jobid"] => {
            show_jobs(cluster, ids(&words[2..])?, options.has("oneliner")).await?
        }
        ["show", job] if job.starts_with("job") && job.contains('=') => {
            show_jobs(cluster, ids(&words[1..])?, options.has("oneliner")).await?;
        }
        ["show", "hostname" | "hostnames"] => show_hostnames(words.get(2).copied())?,
        ["show", kind @ ("hostlist" | "hostlistsorted")] => {
            show_hostlist(&words[2..].join(","), kind == "hostlistsorted")?
        }
        ["show", kind @ ("node" | "nodes" | "partition" | "partitions")] => {
            let show = if kind.starts_with("node") { nodes::nodes } else { nodes::partitions };
            let records = show(&cluster.nodes().await?, &hostlist::expand(&words[2..].join(","))?)?;
            print(&paragraphs(records, options.has("oneliner")))?;
        }
        ["update", _] => update::run(cluster, &words[1..]).await?,
        ["show", "config"] => show_config()?,
        ["requeue", _] => requeue(cluster, ids(&words[1..])?).await?,
        [verb @ ("hold" | "uhold" | "release"), _] => {
            let pause_kind = match verb {
                "hold" => Pause::Hold,
                "uhold" => Pause::UserHold,
                _ => Pause::Release,
            };
            pause(cluster, &cluster.resolve(ids(&words[1..])?).await?, pause_kind).await?
        }
        ["ping"] => cluster
            .nodes()
            .await
            .and_then(|_| print(&format!("Slurmctld(primary) at {CLUSTER_NAME} is UP\n")))?,
        _ => return Err(Error::Usage(format!("Headroom has only these forms: {USAGE}"))),
    }
    Ok(0)
}

fn show_hostnames(list: Option<&str>) -> Result<(), Error> {
    let own =
        env::var("SLURM_JOB_NODELIST").or_else(|_| env::var("SLURM_NODELIST")).unwrap_or_default();
    match &hostlist::expand(list.unwrap_or(&own))?[..] {
        [] => Err(Error::Failed("host list is empty".into())),
        names => print(&(names.join("\n") + "\n")),
    }
}

/// `list`: names, or the absolute path of a file with them.
fn show_hostlist(list: &str, is_sorted: bool) -> Result<(), Error> {
    let mut names = match list.starts_with('/') {
        true => hostlist::expand(
            &fs::read_to_string(list).map_err(Error::io(format!("cannot read {list}")))?,
        )?,
        false => hostlist::expand(list)?,
    };
    if names.is_empty() {
        return Err(Error::Failed("host list is empty".into()));
    }
    if is_sorted {
        names.sort_by_cached_key(|name| {
            (
                name.trim_end_matches(|it: char| it.is_ascii_digit()).to_owned(),
                name.len(),
                name.clone(),
            )
        });
    }
    print(&(hostlist::compress(&names) + "\n"))
}

fn show_config() -> Result<(), Error> {
    let settings = [
        ("ClusterName", CLUSTER_NAME.to_owned()),
        ("KillWait", format!("{KILL_WAIT_S} sec")),
        ("MaxArraySize", MAX_TASKS.to_string()),
        ("MinJobAge", format!("{LISTED_S} sec")),
        ("PreemptMode", "REQUEUE".to_owned()),
        ("SLURM_VERSION", common::VERSION.to_owned()),
    ];
    let lines = settings.map(|(name, value)| format!("{name:23} = {value}\n")).concat();
    print(&format!("Configuration data as of {}\n{lines}", time::point(Some(time::now_ms()), "")))
}

async fn show_jobs(cluster: &Cluster, ids: Vec<JobId>, is_one_line: bool) -> Result<(), Error> {
    let filter = Filter { ids: cluster.resolve(ids).await?, ..Filter::default() };
    let mut jobs = squeue::list(cluster, squeue::request(&filter.ids, true), async |jobs| {
        Ok(filter.jobs(jobs))
    })
    .await?;
    job::add_specs(cluster, &mut jobs).await?;
    let mut rows = job::fold(filter.rows(cluster, jobs).await?);
    if rows.iter().any(|row| row.state == State::Pending) {
        job::add_positions(
            &mut rows,
            &crate::queue::positions(cluster, &filter.ids, true, &[]).await?,
        );
    }
    match &*paragraphs(rows.iter().map(lines), is_one_line) {
        "" if filter.ids.is_empty() => print("No jobs in the system\n"),
        "" => Err(Error::UnknownJob),
        text => print(text),
    }
}

fn paragraphs(records: impl IntoIterator<Item = Vec<String>>, is_one_line: bool) -> String {
    let (between, end) = if is_one_line { (" ", "\n") } else { ("\n   ", "\n\n") };
    records
        .into_iter()
        .map(|lines| lines.iter().map(|it| one_cell(it)).collect::<Vec<_>>().join(between) + end)
        .collect()
}

fn lines(row: &Row) -> Vec<String> {
    let (record, summary, spec) =
        (&row.job.record, &row.job.summary, row.job.spec.clone().unwrap_or_default());
    // A name must not pass for another field.
    let text = |text: &str| text.replace('=', "_");
    let array = row
        .job
        .is_array()
        .then(|| format!("ArrayJobId={} ArrayTaskId={} ", record.number, row.indices_text()));
    let point = |ms| time::point(ms, "Unknown");
    let node = if row.node().is_empty() { "(null)" } else { row.node() };
    let names = Names {
        id: row.id(),
        raw_id: row.raw_id(),
        job_name: &summary.name,
        user: &record.user,
        node,
        node_number: 0,
        step: None,
        rank: 0,
    };
    let file = |pattern| {
        text(
            &Path::new(&spec.directory)
                .join(file_pattern::expand(pattern, names))
                .display()
                .to_string(),
        )
    };
    let total = summary.total();
    let gpus = if total.gpus > 0 { format!(",gres/gpu={}", total.gpus) } else { String::new() };
    let mut lines = vec![
        format!(
            "JobId={} {}JobName={}",
            row.raw_id(),
            array.unwrap_or_default(),
            text(&summary.name)
        ),
        format!("UserId={} Nice={}", record.owner, record.priority.saturating_neg()),
        format!(
            "JobState={} Reason={} Dependency={}",
            row.state.long(),
            row.reason(),
            row.dependencies()
        ),
        format!(
            "Requeue={} Restarts={} ExitCode={}:{}",
            u8::from(!summary.no_requeue),
            row.restarts,
            row.exit.0,
            row.exit.1
        ),
        format!(
            "RunTime={} TimeLimit={}",
            time::long(row.elapsed_s()),
            time::limit(summary.time_limit_min, time::long)
        ),
        format!("SubmitTime={}", point(Some(record.submitted_ms))),
        format!("StartTime={} EndTime={}", point(row.start_ms()), point(row.end_ms())),
        format!("Partition={}", summary.partition()),
        format!(
            "NodeList={} BatchHost={node}",
            if row.nodes().is_empty() { node } else { row.nodes() }
        ),
        format!(
            "NumNodes={} NumCPUs={} NumTasks={} CPUs/Task={}",
            summary.nodes(),
            total.cpus,
            spec.tasks,
            spec.cpus_per_task
        ),
        format!(
            "TRES=cpu={},mem={},node={}{gpus}",
            total.cpus,
            values::memory(total.memory_mib),
            summary.nodes()
        ),
        format!("Command={}", text(&spec.command)),
        format!("WorkDir={}", text(&spec.directory)),
    ];
    lines.extend(
        (!summary.comment.is_empty()).then(|| format!("Comment={}", text(&summary.comment))),
    );
    if !spec.stdout.is_empty() {
        lines.push(format!(
            "StdErr={}",
            file(if spec.stderr.is_empty() { &spec.stdout } else { &spec.stderr })
        ));
        lines.push(format!("StdOut={}", file(&spec.stdout)));
    }
    lines
}

async fn requeue(cluster: &Cluster, mut ids: Vec<JobId>) -> Result<(), Error> {
    let disabled = |id: JobId| {
        Error::Failed(format!("Requested operation is presently disabled for job {id}"))
    };
    // A job needs neither the allocator's address nor rights for itself.
    if let Some(dir) = JobDir::of_this_job() {
        let own = dir.allocation()?;
        if ids.extract_if(.., |id| *id == own.id() || id.number == own.raw_id()).count() > 0 {
            if own.spec.summary.no_requeue {
                return Err(disabled(own.id()));
            }
            dir.ask_for_requeue()?;
        }
    }
    for id in cluster.resolve(ids).await? {
        let filter = Filter { ids: vec![id], ..Filter::default() };
        let rows = filter.rows(cluster, filter.jobs(cluster.jobs_by_id(&[id]).await?)).await?;
        let job = &rows.first().ok_or(Error::UnknownJob)?.job;
        if job.summary.no_requeue {
            return Err(disabled(id));
        }
        if rows.iter().any(|row| row.state != State::Pending) {
            let request = RetryJobRequest {
                job: Some(selector(&job.record, id.index)),
                ..RetryJobRequest::default()
            };
            cluster.call(async |client| client.jobs().retry_job(request.clone()).await).await?;
        }
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pause {
    /// As in Slurm, the owner cannot release a job that an operator holds.
    Hold,
    UserHold,
    Release,
}

async fn pause(cluster: &Cluster, ids: &[JobId], pause: Pause) -> Result<(), Error> {
    let jobs = cluster.jobs_by_id(ids).await?;
    for id in ids {
        let job = jobs.iter().find(|job| job.number == id.number).ok_or(Error::UnknownJob)?;
        let is_own = Summary::of(job).is_some_and(|summary| summary.login == login());
        let request = PauseJobRequest {
            job: Some(selector(job, id.index)),
            paused: pause != Pause::Release,
            hold: pause == Pause::Hold && !is_own,
        };
        let call = async |client: &Client| match client.jobs().pause_job(request.clone()).await {
            // An owner may have another login on this machine.
            Err(status) if request.hold && status.code() == Code::PermissionDenied => {
                client.jobs().pause_job(PauseJobRequest { hold: false, ..request.clone() }).await
            }
            answer => answer,
        };
        cluster.call(call).await?;
    }
    Ok(())
}
