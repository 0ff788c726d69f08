//! `scancel`: cancels jobs, or sends them a signal.

use super::common;
use crate::{
    cluster::{Cluster, selector, task_id},
    error::{Error, invalid, note},
    job::{Filter, Job, Row, State},
    node::{
        self,
        job_dir::{JobDir, Target},
        step_list,
    },
    syntax::{
        hostlist,
        job_id::JobId,
        options::{Operands, Options, Table},
        values::parse_signal,
    },
};
use headroom_proto::v1::{CancelJobRequest, JobRecord, ListJobsRequest};
use nix::sys::signal::Signal;
use std::{collections::BTreeSet, ffi::OsString};
use tokio::sync::mpsc;

const USAGE: &str = "scancel [OPTIONS] [JOB_ID[_INDEX][.STEP]]...";
const OPTIONS: Table = "
    user,u= me name,jobname,n= partition,p= state,t= nodelist,w= signal,s= batch,b full,f clusters,cluster,M=
    quiet,Q verbose,v help,usage version,V";

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    let signal = options
        .get("signal")
        .map(|it| parse_signal(it).ok_or_else(|| invalid("signal", it)))
        .transpose()?;
    let (steps, jobs): (Vec<_>, Vec<_>) =
        options.operand_texts()?.into_iter().partition(|text| text.contains('.'));
    for step in &steps {
        signal_step(cluster, step, signal.unwrap_or(Signal::SIGKILL)).await?;
    }
    if !steps.is_empty() && jobs.is_empty() {
        return Ok(0);
    }
    let filter = Filter {
        ids: cluster.resolve(JobId::parse_all(jobs)?).await?,
        users: common::users(&options),
        names: options.get("name").into_iter().collect(),
        partitions: options.list("partition"),
        states: State::parse_all(&options.list("state"))?,
        nodes: hostlist::expand(options.get("nodelist").unwrap_or_default())?,
        needs_usage: false,
    };
    common::check_partitions(&options, cluster).await?;
    let is_by_task = !filter.states.is_empty() || !filter.nodes.is_empty();
    if !is_by_task
        && filter.ids.is_empty()
        && filter.users.is_empty()
        && filter.names.is_empty()
        && filter.partitions.is_empty()
    {
        return Err(Error::Usage("No job identification provided".into()));
    }
    let numbers = filter.ids.iter().map(|id| id.number).collect();
    let jobs =
        filter.jobs(cluster.jobs(ListJobsRequest { numbers, ..ListJobsRequest::default() }).await?);
    let mut failures = Vec::new();
    match signal.filter(|signal| *signal != Signal::SIGKILL || options.has("batch")) {
        Some(signal) => {
            let live: BTreeSet<_> = jobs.iter().map(|job| job.record.number).collect();
            failures.extend(
                filter
                    .ids
                    .iter()
                    .filter(|id| !live.contains(&id.number))
                    .map(|id| (*id, Error::UnknownJob)),
            );
            for row in
                filter.rows(cluster, jobs).await?.iter().filter(|row| row.state == State::Running)
            {
                failures.extend(
                    send(cluster, row, signal, &options).await.err().map(|error| (row.id(), error)),
                );
            }
        }
        None => {
            let is_whole = |job: &Job| {
                !is_by_task
                    && (filter.ids.is_empty()
                        || filter.ids.contains(&JobId { number: job.record.number, index: None }))
            };
            let (whole, partly): (Vec<_>, _) = jobs.into_iter().partition(is_whole);
            let mut rows = filter.rows(cluster, partly).await?;
            // Pending tasks first, or they would take the place of running ones.
            rows.sort_by_key(|row| row.state);
            let tasks = rows
                .iter()
                .filter(|row| !row.state.is_final())
                .map(|row| (&row.job.record, row.index));
            // The newest first, since jobs wait for older ones.
            for (job, index) in whole.iter().rev().map(|job| (&job.record, None)).chain(tasks) {
                match cancel(cluster, job, index, signal.map(|_| 0)).await {
                    Err(error @ Error::Unreachable(_)) => return Err(error),
                    done => failures.extend(
                        done.err().map(|error| (JobId { number: job.number, index }, error)),
                    ),
                }
            }
        }
    }
    failures.retain(|(_, error)| !(options.has("quiet") && matches!(error, Error::UnknownJob)));
    failures.iter().for_each(|(id, error)| {
        note(&format!("scancel: error: Kill job error on job id {id}: {error}"))
    });
    Ok(u8::from(!failures.is_empty()))
}

async fn cancel(
    cluster: &Cluster,
    job: &JobRecord,
    index: Option<u32>,
    grace_ms: Option<u64>,
) -> Result<(), Error> {
    let request = CancelJobRequest { job: Some(selector(job, index)), grace_ms, exit_code: None };
    let Err(error) =
        cluster.call(async |client| client.jobs().cancel_job(request.clone()).await).await
    else {
        return Ok(());
    };
    if !matches!(error, Error::Failed(_)) {
        return Err(error);
    }
    // It is no error if it has finished meanwhile.
    let found = cluster.get(selector(job, index), false).await?;
    let state = if found.is_task {
        found.task.map(|it| it.state())
    } else {
        found.job.map(|it| it.state())
    };
    let is_over = state.is_none_or(|state| state.is_final());
    if is_over { Ok(()) } else { Err(error) }
}

async fn send(
    cluster: &Cluster,
    row: &Row,
    signal: Signal,
    options: &Options,
) -> Result<(), Error> {
    let target = match (options.has("full"), options.has("batch")) {
        (true, _) => Target::All,
        (_, true) => Target::Batch,
        _ => Target::Steps,
    };
    let argv = node::command(node::SIGNAL, [signal.to_string(), target.word().to_owned()]);
    let job = &row.job.record;
    for rank in (0..row.job.summary.nodes()).rev() {
        cluster
            .exec(
                &job.framework_id,
                &task_id(job, row.index, rank),
                argv.clone(),
                mpsc::channel(1).1,
            )
            .await?;
    }
    Ok(())
}

/// `text`: as in `12.0`.
async fn signal_step(cluster: &Cluster, text: &str, signal: Signal) -> Result<(), Error> {
    let failed =
        |error: Error| Error::Failed(format!("Kill job error on job step id {text}: {error}"));
    let (id, step) = text.split_once('.').ok_or(Error::UnknownJob).map_err(failed)?;
    let id = JobId::parse(id)?;
    let arguments = [signal.to_string(), step.to_owned()];
    // A job needs neither the allocator nor rights for itself.
    if let Some(dir) = JobDir::of_job(id)? {
        return step_list::signal_in(&dir, &arguments.map(Into::into)).map_err(failed);
    }
    let filter = Filter { ids: cluster.resolve(vec![id]).await?, ..Filter::default() };
    let rows = filter.rows(cluster, filter.jobs(cluster.jobs_by_id(&filter.ids).await?)).await?;
    let row = rows.iter().find(|row| row.state == State::Running && filter.ids.contains(&row.id()));
    let row = row.ok_or(Error::UnknownJob).map_err(failed)?;
    let job = &row.job.record;
    let argv = node::command(node::SIGNAL_STEP, arguments);
    cluster
        .exec(&job.framework_id, &task_id(job, row.index, 0), argv, mpsc::channel(1).1)
        .await
        .map(drop)
        .map_err(failed)
}
