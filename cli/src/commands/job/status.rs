//! `headroom job status`.

use clap::Args;

use super::list::Listed;
use super::listing::{Known, Task, health_word};
use super::{lookup, summary};
use crate::client::Client;
use crate::duration;
use crate::failure::Failure;
use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};

/// Show the tasks of a job: where they run, and what they wait for
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// The job's name or number [default: the project of this directory]
    #[arg(value_name = "JOB")]
    job: Option<String>,
}

const TASKS: [Column; 6] = [
    Column::name("TASK", 12, 0),
    Column::word("STATE", 0),
    Column::name("NODE", 8, 2),
    Column::number("FAILURES", 3),
    Column::sentence("AFTER", 12, 1),
    Column::sentence("LINE", 12, 1),
];

pub(super) async fn status(
    args: &StatusArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let record = lookup::record(client, args.job.as_deref()).await?;
    let job = Known::read(client, &record).await?;
    let row = |task: &Task| {
        let plain = |text: String| (text, Tone::Plain);
        let failures = task.failures.max(task.recent_failures.map_or(0, |recent| recent.count));
        let failures = if failures > 0 { failures.to_string() } else { String::new() };
        let health = health_word(task.health).map(|word| format!(" ({word})")).unwrap_or_default();
        let cells: [Item; TASKS.len()] = [
            (task.id.clone(), Tone::Strong),
            (task.state.word() + &health, task.state.tone()),
            plain(task.hostname.clone()),
            plain(failures),
            plain(task.next_ms.map_or_else(|| task.after.join(", "), duration::local_time)),
            plain(task.line.clone().unwrap_or_default()),
        ];
        cells.to_vec()
    };
    let mut text = table::print(&TASKS, job.tasks.iter().map(row).collect(), table::room(), output);
    let counts = record.counts.unwrap_or_default();
    if job.tasks.len() < counts.total as usize {
        text += &format!("\n\nOf all {} tasks: {}.", counts.total, summary::counts(counts));
    }
    if !job.undone.is_empty() {
        text += &format!("\n\nThe last change was undone: {}.", job.undone);
    }
    if record.failures > 0 && !record.state().is_final() {
        text += &format!("\n\n{}: {}.", job.name, summary::details(&record));
    }
    output.either(&Listed { known: job, summary: (&record).into() }, || text)
}
