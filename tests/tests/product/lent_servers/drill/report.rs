//! What a drill prints.

use std::{collections::BTreeSet, fs, ops::Range, path::Path};

use headroom_tests::FaultyCluster;

use super::{
    Settings,
    checker::Violation,
    observations::{Attempt, FailedCommand, Observations},
};

const MAX_INSPECTED_JOBS: usize = 8;
const MAX_WARNINGS_PER_DAEMON: usize = 15;
const MAX_STDERR_LINES: usize = 3;

pub(super) fn variables(Settings { seed, length_s, allocators }: Settings) -> String {
    format!(
        "HEADROOM_DRILL_SEED={seed} HEADROOM_DRILL_SECONDS={length_s} HEADROOM_DRILL_ALLOCATORS={allocators}"
    )
}

pub(super) fn summary(seen: &Observations) -> String {
    format!(
        "{} jobs, {} attempts of which {} were cut short, {} disturbances, {} commands to repeat",
        seen.records.len(),
        seen.attempts.len(),
        seen.attempts.iter().filter(|it| !it.is_complete).count(),
        seen.disturbances.len(),
        seen.failed_commands.len()
    )
}

/// The violations come last, where a cut output still has them. It also saves the whole timeline and logs.
pub(super) fn failure(
    cluster: &FaultyCluster,
    settings: Settings,
    seen: &Observations,
    violations: &[Violation],
) -> String {
    let name = format!("drill-{}-{}", settings.seed, settings.allocators);
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&dir).expect("a directory");
    let save = |name: &str, text: &str| fs::write(dir.join(name), text).expect("a file");
    let ask = |arguments: &str| {
        let answer = cluster.operator().run(&format!("timeout 30 headroom {arguments}"));
        answer.out + &answer.err
    };
    let mut text = String::new();
    for host in cluster.hosts() {
        let log = cluster.log(host);
        save(&format!("{host}.log"), &log);
        let is_warning =
            |line: &&str| ["WARN", "ERROR", "panic"].iter().any(|it| line.contains(it));
        let warnings: Vec<_> = log.lines().filter(is_warning).collect();
        let last = &warnings[warnings.len().saturating_sub(MAX_WARNINGS_PER_DAEMON)..];
        text += &format!("--- the last warnings of {host}\n{}\n", last.join("\n"));
    }
    let jobs: BTreeSet<_> = violations.iter().filter_map(Violation::job).collect();
    let records = seen.records.iter().filter(|record| jobs.contains(record.name.as_str()));
    for record in records.rev().take(MAX_INSPECTED_JOBS) {
        text += &format!("--- {}\n", record.name);
        for verb in ["inspect", "job history", "why"] {
            text += &ask(&format!("{verb} {}", record.number));
        }
        let output = ask(&format!("logs --all-attempts {}", record.number));
        save(&format!("{}.log", record.name), &output);
    }
    text += &format!("--- status\n{}", ask("status"));
    text += &format!("--- timeline\n{}", timeline(seen, |job| jobs.contains(job)));
    text += "--- violations\n";
    for violation in violations {
        text += &format!("{}\n", describe(seen, violation));
    }
    text += &format!("{} repeats this drill; {} has the logs", variables(settings), dir.display());
    save("timeline.txt", &timeline(seen, |_| true));
    save("report.txt", &text);
    text
}

fn timeline(seen: &Observations, is_shown: impl Fn(&str) -> bool) -> String {
    let mut events = Vec::<(&Range<f64>, String)>::new();
    for disturbance in &seen.disturbances {
        let host = disturbance.host.map(|host| host.to_string()).unwrap_or_default();
        events.push((&disturbance.time_s, format!("{:?} {host}", disturbance.fault)));
    }
    for attempt in seen.attempts.iter().filter(|it| is_shown(&it.job)) {
        let Attempt { job, task, node, .. } = attempt;
        let end = if attempt.is_complete { "complete" } else { "cut short" };
        events.push((&attempt.time_s, format!("    {job}/{task} on {node}, {end}")));
    }
    for command in seen.failed_commands.iter().filter(|it| is_shown(&it.job)) {
        events
            .push((&command.time_s, format!("    {}: {}", command.job, describe_command(command))));
    }
    events.sort_by(|one, other| one.0.start.total_cmp(&other.0.start));
    let day_s = seen.start_unix_s % 86_400.0;
    let mut text = format!(
        "seconds since {:02}:{:02}:{:04.1} UTC\n",
        (day_s / 3_600.0).floor(),
        (day_s % 3_600.0 / 60.0).floor(),
        day_s % 60.0
    );
    for (time_s, event) in events {
        text += &format!("{:6.1} to {:6.1}  {event}\n", time_s.start, time_s.end);
    }
    text
}

fn describe_command(command: &FailedCommand) -> String {
    let lines: Vec<_> = command.stderr.lines().collect();
    let last = lines[lines.len().saturating_sub(MAX_STDERR_LINES)..].join(" | ");
    match command.exit_code {
        Some(code) => format!("a command exited with {code}: {last}"),
        None => format!("a command was killed: {last}"),
    }
}

fn describe(seen: &Observations, violation: &Violation) -> String {
    let problem = match violation {
        Violation::NoResults { .. } => "its user has never got its results".to_owned(),
        Violation::WrongBytes { path, received_bytes: None, .. } => format!("{path} is missing"),
        Violation::WrongBytes { path, expected_bytes, received_bytes: Some(bytes), .. } => {
            format!("{path} has {bytes} bytes that are not the right {expected_bytes}")
        }
        Violation::WrongState { state, .. } => format!("its last state is {state:?}"),
        Violation::UsedRetries { count, .. } => {
            format!("{count} of its attempts count as failures")
        }
        Violation::Forgotten { .. } => "the allocator does not list it".to_owned(),
        Violation::Overlap { task, time_s, .. } => {
            format!("two attempts of task {task} ran from {:.1} to {:.1}", time_s.start, time_s.end)
        }
        Violation::CommandFailed { position, .. } => {
            let command = &seen.failed_commands[*position];
            format!("at {:.1}, {}", command.time_s.end, describe_command(command))
        }
        Violation::DaemonExited { host, time_s } => {
            format!("the daemon of {host} has exited by itself at {time_s:.1}")
        }
        Violation::NotHealed(fault) => format!("{fault:?} could not be undone"),
        Violation::NotWitnessed { .. } => "the witness has not seen each task complete".to_owned(),
        Violation::MissingKind(kind) => format!("no job of the kind {kind:?} has run"),
        Violation::MissingUser(user) => format!("{user} has run no job"),
        Violation::MissingFault(fault) => format!("{fault:?} has not happened"),
        Violation::NothingInterrupted => "no attempt was interrupted and repeated".to_owned(),
        Violation::WrongAccess { .. } => {
            "its writable paths are not those that the drill has set up".to_owned()
        }
    };
    match violation.job() {
        Some(job) => format!("{job}: {problem}"),
        None => problem,
    }
}
