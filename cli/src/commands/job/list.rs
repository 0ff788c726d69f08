//! `headroom job list`.

use clap::{Args, ValueEnum};
use headroom_proto::v1::{JobRecord, JobState, ListJobsRequest};
use serde::Serialize;

use super::listing::Known;
use super::summary::{self, Summary};
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client;
use crate::render::output::{self, Output, Tone};
use crate::render::table::{self, Column, Item};

/// How many jobs are listed if finished ones are among them.
const DEFAULT_LIMIT: usize = 100;

/// List jobs that have not finished
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Include finished jobs
    #[arg(short, long)]
    all: bool,
    /// Only jobs of this user
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// Only jobs in this state; can be repeated
    #[arg(long, value_name = "STATE")]
    state: Vec<StateFilter>,
    /// Only the newest N [default: all, or 100 with finished jobs]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StateFilter {
    Waiting = JobState::Waiting as isize,
    Scheduled = JobState::Scheduled as isize,
    Paused = JobState::Paused as isize,
    Running = JobState::Running as isize,
    Failing = JobState::Failing as isize,
    Cancelling = JobState::Cancelling as isize,
    Succeeded = JobState::Succeeded as isize,
    Failed = JobState::Failed as isize,
    Cancelled = JobState::Cancelled as isize,
}

#[derive(Serialize)]
struct Listing {
    jobs: Vec<Listed>,
}

#[derive(Serialize)]
pub(super) struct Listed {
    #[serde(flatten)]
    pub(super) known: Known,
    #[serde(flatten)]
    pub(super) summary: Summary,
}

/// The highest rank leaves a narrow terminal first.
const COLUMNS: [Column; 10] = [
    Column::name("JOB", 12, 0),
    Column::number("NUMBER", 2),
    Column::word("STATE", 0),
    Column::number("RUNNING", 1),
    Column::number("SUCCEEDED", 5),
    Column::number("FAILED", 3),
    Column::number("TASKS", 1),
    Column::name("NODE", 8, 7),
    Column::name("OWNER", 8, 4),
    Column::sentence("DETAILS", 16, 6),
];

pub(super) async fn list(args: &ListArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let states: Vec<_> = args.state.iter().map(|state| *state as i32).collect();
    let all = args.all
        || states.iter().any(|state| JobState::try_from(*state).is_ok_and(JobState::is_final));
    let owner = args.owner.clone().unwrap_or_default();
    let limit =
        args.limit.map_or(if all { DEFAULT_LIMIT } else { usize::MAX }, |limit| limit as usize);
    let (mut jobs, has_more) = job_client::list(
        client,
        ListJobsRequest { all, owner, states, ..Default::default() },
        limit,
    )
    .await?;
    jobs.reverse();
    if !all {
        jobs.sort_by(|one, other| one.name.cmp(&other.name));
    }
    if output.json {
        let known = Known::read_live(client, &jobs).await?;
        let listed =
            known.into_iter().zip(&jobs).map(|(known, job)| Listed { known, summary: job.into() });
        output.json(&Listing { jobs: listed.collect() })?;
    } else if jobs.is_empty() {
        output.line(if all {
            "no jobs"
        } else {
            "no jobs; `headroom job list --all` has finished ones too"
        })?;
    } else {
        output.line(table::print(
            &COLUMNS,
            jobs.iter().map(row).collect(),
            table::room(),
            output,
        ))?;
    }
    if has_more && args.limit.is_none() {
        output::note(format!("these are the newest {limit} jobs; --limit shows more"));
    }
    Ok(())
}

fn row(job: &JobRecord) -> Vec<Item> {
    let counts = job.counts.unwrap_or_default();
    let plain = |text: String| (text, Tone::Plain);
    let of_many =
        |count: u32| if count > 0 && counts.total > 1 { count.to_string() } else { String::new() };
    let cells: [Item; COLUMNS.len()] = [
        (job.name.clone(), Tone::Strong),
        plain(job.number.to_string()),
        (job.state().word(), summary::tone(job.state())),
        plain(counts.running.to_string()),
        plain(of_many(counts.succeeded)),
        (of_many(counts.failed), Tone::Bad),
        plain(counts.total.to_string()),
        plain(job.nodes.join(", ")),
        plain(job.owner.clone()),
        plain(summary::details(job)),
    ];
    cells.to_vec()
}
