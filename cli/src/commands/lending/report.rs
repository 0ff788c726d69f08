//! `headroom lending report`: what lending has won and cost over time.

use std::time::Duration;

use headroom_agent::daemon::control::Call;
use headroom_proto::v1::{GetLendingReportRequest, LendingReport, LendingRow, LendingTotals};
use headroom_server::clock::since_1970;
use serde::Serialize;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::output::{Output, Tone, cell, number};
use crate::{amount::hours, duration};

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const DEFAULT_SINCE: Duration = Duration::from_secs(7 * DAY.as_secs());

/// The flags of the command.
pub(super) struct Options<'a> {
    pub(super) since: Option<Duration>,
    pub(super) by: Option<Duration>,
    pub(super) node: Option<&'a str>,
}

/// Times are in milliseconds since 1970.
#[derive(Serialize)]
struct Record<'a> {
    from_ms: u64,
    to_ms: u64,
    data_since_ms: u64,
    #[serde(flatten)]
    total: Totals,
    nodes: Vec<Row<'a>>,
    users: Vec<Row<'a>>,
    guard: Vec<Actions<'a>>,
    bucket_ms: u64,
    buckets: Vec<Bucket>,
    /// When this allocator was down or a standby.
    gaps: Vec<Gap>,
    one_of_several_allocators: bool,
    restricted: bool,
}

#[derive(Clone, Copy, Serialize)]
struct Totals {
    cpu_hours: f64,
    preempted_tasks: u64,
    lost_cpu_hours: f64,
    guard_actions: u64,
}

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Serialize)]
struct Actions<'a> {
    hostname: &'a str,
    resource: &'static str,
    /// Null: a precaution, or the owner is not named.
    owner: Option<&'a str>,
    count: u64,
}

#[derive(Serialize)]
struct Bucket {
    start_ms: u64,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Serialize)]
struct Gap {
    from_ms: u64,
    to_ms: u64,
}

/// Parses the length of a bucket.
pub(super) fn whole_hours(text: &str) -> Result<Duration, String> {
    let length = duration::parse_positive(text)?;
    let is_whole = length.as_nanos().is_multiple_of(HOUR.as_nanos()) && length <= DAY * 90;
    if is_whole {
        Ok(length)
    } else {
        Err("must be whole hours up to 90d, such as 1h or 1d".into())
    }
}

pub(super) async fn report(
    options: &Options<'_>,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let mut request = options.request();
    let mut report = ask(request.clone(), client).await?;
    // A node that has left is still in the report. Any other name is an agent's id, or a mistake.
    if let Some(node) = options.node.filter(|_| report.nodes.is_empty()) {
        let id = crate::commands::agents::find_id(node, client).await?;
        let mut agents = client.cluster(false).await?.agents.into_iter();
        if let Some(agent) = agents.find(|agent| agent.agent_id == id) {
            request.hostname = agent.hostname;
            report = ask(request, client).await?;
        }
    }
    options.print(&report, output)
}

/// The node's own report.
pub(super) async fn of_node(
    options: &Options<'_>,
    node: &Node,
    output: Output,
) -> Result<(), Failure> {
    options.print(
        &node.call(Call::Report(options.request())).await?.report.unwrap_or_default(),
        output,
    )
}

impl Options<'_> {
    fn request(&self) -> GetLendingReportRequest {
        let since = since_1970().saturating_sub(self.since.unwrap_or(DEFAULT_SINCE));
        GetLendingReportRequest {
            since_ms: duration::millis(since),
            bucket_ms: self.by.map_or(0, duration::millis),
            hostname: self.node.unwrap_or_default().to_owned(),
        }
    }

    fn print(&self, report: &LendingReport, output: Output) -> Result<(), Failure> {
        let record = record(report);
        output.either(&record, || text(&record, self.by.is_some(), output))
    }
}

async fn ask(request: GetLendingReportRequest, client: &Client) -> Result<LendingReport, Failure> {
    let answer = client.operator().get_lending_report(request).await;
    let failure = |error| client.failure("cannot get the report", &error, Subject::Nothing);
    answer.map(tonic::Response::into_inner).map_err(failure)
}

fn totals(of: Option<LendingTotals>) -> Totals {
    let of = of.unwrap_or_default();
    Totals {
        cpu_hours: of.cpu_seconds / HOUR.as_secs_f64(),
        preempted_tasks: of.preempted_tasks,
        lost_cpu_hours: of.lost_cpu_seconds / HOUR.as_secs_f64(),
        guard_actions: of.guard_actions,
    }
}

fn rows(rows: &[LendingRow]) -> Vec<Row<'_>> {
    rows.iter().map(|row| Row { name: &row.name, totals: totals(row.totals) }).collect()
}

fn record(report: &LendingReport) -> Record<'_> {
    let guard = report.guard.iter().map(|of| Actions {
        hostname: &of.hostname,
        resource: of.resource().word(),
        owner: (!of.owner.is_empty()).then_some(&of.owner),
        count: of.count,
    });
    let buckets = report.buckets.iter();
    let buckets = buckets.map(|of| Bucket { start_ms: of.start_ms, totals: totals(of.totals) });
    Record {
        from_ms: report.from_ms,
        to_ms: report.to_ms,
        data_since_ms: report.data_since_ms,
        total: totals(report.total),
        nodes: rows(&report.nodes),
        users: rows(&report.users),
        guard: guard.collect(),
        bucket_ms: report.bucket_ms,
        buckets: buckets.collect(),
        gaps: report.gaps.iter().map(|of| Gap { from_ms: of.from_ms, to_ms: of.to_ms }).collect(),
        one_of_several_allocators: report.is_one_of_several,
        restricted: report.is_restricted,
    }
}

fn text(record: &Record<'_>, by_time: bool, output: Output) -> String {
    let mut parts = vec![headline(record)];
    for (heading, rows) in [("NODE", &record.nodes), ("USER", &record.users)] {
        let named = rows.iter().map(|row| (row.name.to_owned(), row.totals));
        parts.extend((!rows.is_empty()).then(|| table(heading, named, output)));
    }
    if !record.guard.is_empty() {
        let mut table = output.table(&["NODE", "GUARD LIMITED", "FOR OWNER", "TIMES"]);
        for of in &record.guard {
            let words = [of.hostname, of.resource, of.owner.unwrap_or("-")];
            table.add_row(
                words
                    .map(|word| cell(word, Tone::Plain))
                    .into_iter()
                    .chain([number(of.count)])
                    .collect::<Vec<_>>(),
            );
        }
        parts.push(table.to_string());
    }
    if by_time {
        let buckets =
            record.buckets.iter().map(|of| (duration::local_time(of.start_ms), of.totals));
        parts.push(table("FROM", buckets, output));
    }
    let notes = notes(record);
    parts.extend((!notes.is_empty()).then(|| output.paint(notes.join("\n"), Tone::Faint)));
    parts.join("\n\n")
}

fn headline(record: &Record<'_>) -> String {
    let Totals { cpu_hours, preempted_tasks, lost_cpu_hours, guard_actions } = record.total;
    let is_all = record.from_ms <= record.data_since_ms;
    format!(
        "{} CPU-hours lent since {}{}\npreempted tasks: {preempted_tasks}, which lost {} CPU-hours\n\
         limits set by the guard: {guard_actions}",
        hours(cpu_hours),
        duration::local_time(record.from_ms),
        if is_all { ", when its data begins" } else { "" },
        hours(lost_cpu_hours),
    )
}

fn table(heading: &str, rows: impl Iterator<Item = (String, Totals)>, output: Output) -> String {
    let headings = [heading, "CPU-HOURS", "PREEMPTED", "LOST CPU-HOURS", "GUARD LIMITS"];
    // The guard limits all lent tasks together.
    let columns = headings.len() - usize::from(heading == "USER");
    let mut table = output.table(&headings[..columns]);
    for (name, of) in rows {
        let cells = [
            cell(name, Tone::Strong),
            number(hours(of.cpu_hours)),
            number(of.preempted_tasks),
            number(hours(of.lost_cpu_hours)),
            number(of.guard_actions),
        ];
        table.add_row(cells[..columns].to_vec());
    }
    table.to_string()
}

/// What the report lacks.
fn notes(record: &Record<'_>) -> Vec<String> {
    let gaps_ms: u64 = record.gaps.iter().map(|gap| gap.to_ms.saturating_sub(gap.from_ms)).sum();
    let away = duration::print_millis(gaps_ms);
    let mut notes = Vec::new();
    if record.one_of_several_allocators {
        let lacks = "it lacks tasks that started and finished while another one led";
        notes.push(format!("Each allocator has its own report: {lacks}."));
        notes.extend((gaps_ms > 0).then(|| format!("This one did not lead for up to {away}.")));
    } else if gaps_ms > 0 {
        notes.push(format!(
            "The allocator was down for up to {away}; nodes reported that time later."
        ));
    }
    if !record.users.is_empty() {
        notes.push(
            "These CPU-hours were used; `headroom usage` shows what each user has held.".to_owned(),
        );
    }
    if record.restricted {
        notes.push("Users and owners that you may not see are left out.".to_owned());
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::{GuardActions, GuardResource, Period};

    #[test]
    fn the_text_has_hours_and_says_what_is_missing() {
        let totals = Some(LendingTotals {
            cpu_seconds: 9_000.0,
            preempted_tasks: 2,
            lost_cpu_seconds: 1.0,
            guard_actions: 3,
        });
        let resource = GuardResource::Disk.into();
        let actions =
            GuardActions { hostname: "node7".into(), resource, owner: "db".into(), count: 3 };
        let report = LendingReport {
            total: totals,
            users: vec![LendingRow { name: "ann".into(), totals }],
            guard: vec![actions],
            gaps: vec![Period { from_ms: 0, to_ms: 120_000 }],
            is_one_of_several: true,
            ..LendingReport::default()
        };
        let output = Output { json: false, color: false, color_errors: false };
        let text = text(&record(&report), false, output);
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in ["data begins", "ann 2.5 2 <0.001", "node7 disk db 3", "not lead for up to 2m"]
        {
            assert!(words.contains(part), "no {part:?} in\n{text}");
        }
        assert!(whole_hours("1d").is_ok() && whole_hours("90m").is_err());
    }
}
