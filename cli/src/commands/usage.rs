//! `headroom usage`: what each user has held and used in a period, and how long they have waited.

use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{GetUsageReportRequest, UsageReport, UserUsage};
use headroom_server::clock::since_1970;
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::row::stay_text;
use crate::failure::Failure;
use crate::render::output::{self, Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration, render::csv_output};

const HOUR_S: f64 = 3_600.0;

/// Show what each user has held and used, and how long they have waited
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom usage                               the last 7 days
  headroom usage --since 30d --csv > month.csv

It counts guaranteed and lent resources, from a sample every 15 seconds, and goes back at most 90 days.")]
pub(crate) struct UsageArgs {
    /// The period, rounded to full hours
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::parse_positive)]
    since: Duration,
    /// Only this user
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Print CSV
    #[arg(long)]
    csv: bool,
}

/// Times are in milliseconds since 1970.
#[derive(Serialize)]
struct Report {
    from_ms: u64,
    to_ms: u64,
    /// For so long this allocator was down or a standby.
    missing_ms: u64,
    users: Vec<Row>,
    total_users: u32,
    restricted: bool,
}

/// A row of the CSV and an object of the JSON.
#[derive(Serialize)]
struct Row {
    user: String,
    held_cpu_hours: f64,
    lent_cpu_hours: f64,
    /// Null: no task was measured.
    used_cpu_hours: Option<f64>,
    held_memory_gib_hours: f64,
    held_gpu_hours: f64,
    waiting_hours: f64,
    waiting_task_hours: f64,
}

impl From<&UserUsage> for Row {
    fn from(usage: &UserUsage) -> Self {
        Self {
            user: usage.user.clone(),
            held_cpu_hours: usage.held_cpu_seconds / HOUR_S,
            lent_cpu_hours: usage.lent_cpu_seconds / HOUR_S,
            used_cpu_hours: usage.used_cpu_seconds.map(|seconds| seconds / HOUR_S),
            held_memory_gib_hours: usage.held_memory_mib_seconds / 1_024.0 / HOUR_S,
            held_gpu_hours: usage.held_gpu_seconds / HOUR_S,
            waiting_hours: usage.waiting_seconds / HOUR_S,
            waiting_task_hours: usage.waiting_task_seconds / HOUR_S,
        }
    }
}

pub(crate) async fn usage(
    args: &UsageArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let request = GetUsageReportRequest {
        since_ms: duration::millis(since_1970().saturating_sub(args.since)),
        user: args.user.clone().unwrap_or_default(),
    };
    let answer = client.operator().get_usage_report(request).await;
    let failure = |status| client.failure("cannot get the report", &status, Subject::Nothing);
    let answer = answer.map_err(failure)?.into_inner();
    let mut users: Vec<_> = answer.users.iter().map(Row::from).collect();
    if args.csv {
        notes(&answer).into_iter().for_each(output::note);
        users.iter_mut().for_each(|row| stay_text(&mut row.user));
        return csv_output::print(users);
    }
    let report = Report {
        from_ms: answer.from_ms,
        to_ms: answer.to_ms,
        missing_ms: answer.missing_ms,
        users,
        total_users: answer.total_users,
        restricted: answer.is_restricted,
    };
    output.either(&report, || text(&report, &notes(&answer), output))
}

const COLUMNS: [Column; 8] = [
    Column::name("USER", 8, 0),
    Column::number("HELD CPU-H", 0),
    Column::number("LENT CPU-H", 3),
    Column::number("USED CPU-H", 0),
    Column::number("HELD GIB-H", 1),
    Column::number("HELD GPU-H", 2),
    Column::number("WAITED", 0),
    Column::number("WAITED TASK-H", 4),
];

fn text(report: &Report, notes: &[String], output: Output) -> String {
    let since = duration::local_time(report.from_ms);
    let mut lines = if report.users.is_empty() {
        vec![format!("nothing was held or requested since {since}")]
    } else {
        let has_gpus = report.users.iter().any(|row| row.held_gpu_hours > 0.0);
        let rows = report.users.iter().map(|row| cells(row, has_gpus).to_vec()).collect();
        vec![format!("since {since}"), table::print(&COLUMNS, rows, table::room(), output)]
    };
    lines.extend(notes.iter().map(|note| output.paint(note, Tone::Faint)));
    lines.join("\n")
}

fn cells(row: &Row, has_gpus: bool) -> [Item; COLUMNS.len()] {
    let plain = |text: String| (text, Tone::Plain);
    [
        (row.user.clone(), Tone::Strong),
        plain(amount::hours(row.held_cpu_hours)),
        plain(amount::hours(row.lent_cpu_hours)),
        plain(amount::measured(row.used_cpu_hours, amount::hours)),
        plain(amount::hours(row.held_memory_gib_hours)),
        plain(if has_gpus { amount::hours(row.held_gpu_hours) } else { String::new() }),
        plain(duration::short((row.waiting_hours * HOUR_S * 1e3) as u64)),
        plain(amount::hours(row.waiting_task_hours)),
    ]
}

/// What the report lacks.
fn notes(report: &UsageReport) -> Vec<String> {
    let mut notes = Vec::new();
    if report.missing_ms > 0 {
        let missing = duration::print_millis(report.missing_ms);
        notes.push(format!(
            "Up to {missing} are missing, in which this allocator was down or a standby."
        ));
    }
    if report.users.len() < report.total_users as usize {
        notes.push(format!("These are {} of {} users.", report.users.len(), report.total_users));
    }
    if report.is_restricted {
        notes.push("Users that you may not see are left out.".to_owned());
    }
    notes
}
