//! `headroom queue`: what each user holds, uses and waits for, and the waiting jobs in their order.

pub(crate) mod position;
mod records;

use clap::Args;
use headroom_proto::v1::{GetQueueRequest, Queue, QueueState, QueuedJob, Resources, UserLoad};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration};

/// So many of the first jobs get an estimate.
const ESTIMATES: u32 = 20;

/// Show what each user holds and waits for, and the waiting jobs in their order
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom queue               all users, and the first 50 jobs
  headroom queue --user ann    only her jobs, with their positions among all
  headroom why NAME            more about one of them

The first 20 jobs that are listed get an estimated start, if the time limits of running tasks allow one.")]
pub(crate) struct QueueArgs {
    /// Only this user
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Only the jobs in this role, and their users
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// Show at most this many users, and as many jobs
    #[arg(short = 'n', long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    most: u32,
    /// Leave out the first N jobs
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip: u32,
}

pub(crate) async fn queue(
    args: &QueueArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let request = GetQueueRequest {
        user: args.user.clone().unwrap_or_default(),
        role: args.role.clone().unwrap_or_default(),
        page_size: args.most,
        offset: args.skip,
        with_users: true,
        estimates: ESTIMATES,
        ..GetQueueRequest::default()
    };
    let answer = client.operator().get_queue(request).await;
    let failure = |status| client.failure("cannot get the queue", &status, Subject::Nothing);
    let queue = answer.map_err(failure)?.into_inner();
    output.either(&records::QueueRecord::from(&queue), || text(&queue, output))
}

fn text(queue: &Queue, output: Output) -> String {
    let mut parts = Vec::new();
    if !queue.users.is_empty() {
        let rows = queue.users.iter().map(|user| user_cells(user).to_vec()).collect();
        parts.push(table::print(&USER_COLUMNS, rows, table::room(), output));
    }
    if queue.total_jobs == 0 {
        parts.push("no job is waiting".to_owned());
    } else if !queue.jobs.is_empty() {
        let rows = queue.jobs.iter().map(|job| job_cells(job).to_vec()).collect();
        parts.push(table::print(&JOB_COLUMNS, rows, table::room(), output));
    }
    let mut notes = Vec::new();
    if queue.users.len() < queue.total_users as usize {
        notes.push(format!(
            "These are {} of {} users; -n shows more.",
            queue.users.len(),
            queue.total_users
        ));
    }
    if queue.jobs.len() < queue.total_jobs as usize {
        let shown = queue.jobs.len();
        let all = queue.total_jobs;
        notes.push(format!("These are {shown} of {all} jobs; -n and --skip show others."));
    }
    if queue.is_restricted {
        notes.push(
            "Users that you may not see are left out, but positions count their jobs.".to_owned(),
        );
    }
    if !notes.is_empty() {
        parts.push(output.paint(notes.join("\n"), Tone::Faint));
    }
    parts.join("\n\n")
}

/// The highest rank leaves a narrow terminal first.
const USER_COLUMNS: [Column; 8] = [
    Column::name("USER", 8, 0),
    Column::number("SHARE", 0),
    Column::number("FAIR", 0),
    Column::number("RUNNING", 3),
    Column::word("HOLDS", 0),
    Column::word("USES", 2),
    Column::number("WAITING", 0),
    Column::word("WAITS FOR", 1),
];

fn user_cells(user: &UserLoad) -> [Item; USER_COLUMNS.len()] {
    let percent = |share: f64| format!("{:.0}%", share * 100.0);
    let used = user.used.unwrap_or_default();
    let used = match used.cpus {
        Some(cpus) => {
            format!(
                "{} CPU, {}",
                amount::cpus_short(cpus),
                amount::measured(used.memory_mib, amount::memory_short)
            )
        }
        None => "-".to_owned(),
    };
    [
        (user.user.clone(), Tone::Strong),
        (percent(user.share), Tone::Plain),
        (percent(user.fair_share), Tone::Plain),
        (user.running_tasks.to_string(), Tone::Plain),
        (size(user.held.as_ref()), Tone::Plain),
        (used, Tone::Plain),
        (user.waiting_tasks.to_string(), Tone::Plain),
        (size(user.waiting.as_ref()), Tone::Plain),
    ]
}

const JOB_COLUMNS: [Column; 11] = [
    Column::number("POS", 0),
    Column::number("JOB", 4),
    Column::name("NAME", 8, 0),
    Column::name("USER", 6, 0),
    Column::number("TASKS", 0),
    Column::word("EACH", 0),
    Column::number("PRIORITY", 5),
    Column::number("WAITED", 2),
    Column::word("START", 1),
    Column::word("STATE", 0),
    Column::sentence("REASON", 12, 3),
];

fn job_cells(job: &QueuedJob) -> [Item; JOB_COLUMNS.len()] {
    let plain = |text: Option<String>| (text.unwrap_or_else(|| "-".to_owned()), Tone::Plain);
    let tone = match job.state() {
        QueueState::Reserved | QueueState::Preempting => Tone::Good,
        QueueState::Impossible => Tone::Bad,
        QueueState::Waiting => Tone::Plain,
        _ => Tone::Faint,
    };
    let tasks = if job.is_gang {
        format!("gang of {}", job.waiting_tasks)
    } else {
        job.waiting_tasks.to_string()
    };
    let users: Vec<_> = job.in_the_way.iter().map(position::blocker_name).collect();
    let reason = if users.is_empty() {
        job.reason.clone()
    } else {
        format!("in the way: {}", users.join(", "))
    };
    [
        plain(job.position.map(|position| position.to_string())),
        plain(job.number.map(|number| number.to_string())),
        (job.name.clone(), Tone::Strong),
        (job.user.clone(), Tone::Plain),
        (tasks, Tone::Plain),
        (size(job.task_resources.as_ref()), Tone::Plain),
        (job.priority.to_string(), Tone::Plain),
        (duration::short(job.waited_ms), Tone::Plain),
        plain(job.estimated_start_ms.map(position::time_until)),
        (records::state_word(job.state()), tone),
        (reason, Tone::Plain),
    ]
}

fn size(resources: Option<&Resources>) -> String {
    let Some(Resources { cpus, memory_mib, gpus, .. }) =
        resources.filter(|it| **it != Resources::default())
    else {
        return "-".to_owned();
    };
    let text = format!("{} CPU, {}", amount::cpus_short(*cpus), amount::memory_short(*memory_mib));
    if *gpus > 0.0 { format!("{text}, {} GPU", amount::cpus_short(*gpus)) } else { text }
}
