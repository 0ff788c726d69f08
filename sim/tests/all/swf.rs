//! Tests `simulate schedule --format swf`, on small logs whose schedules can be worked out by hand.

use clap::Parser;
use headroom_sim::schedule::{Arguments, RunContext, run};
use serde_json::{Value, json};
use std::fs;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    arguments: Arguments,
}

/// Each job is its submit time, user, CPUs, run time and time limit.
fn log(jobs: &[[i64; 5]]) -> String {
    let line = |[submit, user, cpus, run, limit]: &[i64; 5]| {
        format!("1 {submit} -1 {run} {cpus} -1 -1 {cpus} {limit} -1 1 {user} 1 -1 -1 -1 -1 -1\n")
    };
    jobs.iter().map(line).collect()
}

fn print(log: impl AsRef<[u8]>, options: &[&str], json: bool) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log.swf");
    fs::write(&path, log).unwrap();
    let start = ["test", "--format", "swf", "--trace", path.to_str().unwrap()];
    let line = Line::try_parse_from(start.iter().chain(options)).map_err(|it| it.to_string())?;
    let mut out = Vec::new();
    let mut context = RunContext { out: &mut out, json, progress: false };
    run(&line.arguments, &mut context).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(out).unwrap())
}

fn replay(log: impl AsRef<[u8]>, options: &[&str]) -> Value {
    serde_json::from_str(&print(log, options, true).unwrap()).unwrap()
}

/// For a node of 10 CPUs. EASY reserves 8 of them for the second job, at 100 s.
const BACKFILL: [[i64; 5]; 5] = [
    [0, 1, 6, 100, 100],
    [10, 2, 8, 100, 100],
    // It would finish in time, but its limit does not say so. It starts at 200 s.
    [20, 3, 4, 50, 200],
    // The reservation leaves it 2 CPUs.
    [30, 3, 2, 300, 300],
    // It reaches its limit just in time.
    [40, 3, 2, 50, 60],
];
const TEN_CPUS: [&str; 2] = ["--node-sizes", "1x10"];

#[test]
fn easy_backfills_only_jobs_that_cannot_delay_the_first() {
    let expected = json!({
        "mean_delay_s": 54.0,
        "mean_user_delay_s": 50.0,
        "max_wide_delay_s": 90.0,
        "max_wide_delay_line": 2,
        "lost_share": 0.0,
        "preemptions": 0,
        "held_over_used": 1.0,
    });
    for time_limits in ["on", "off"] {
        let result =
            replay(log(&BACKFILL), &["--node-sizes", "1x10", "--time-limits", time_limits]);
        assert_eq!(result["easy"], expected);
        assert_eq!(result["time_limits"], time_limits == "on");
        let own = result["headroom"]["mean_delay_s"].as_f64().unwrap();
        assert!((result["ratio"]["mean_delay"].as_f64().unwrap() - own / 54.0).abs() < 1e-9);
    }
}

#[test]
fn easy_puts_a_long_job_beside_the_reserved_node() {
    // The first node is the fuller one, but the third job is to have it at 100 s.
    let jobs = [[0, 1, 3, 100, 100], [0, 1, 2, 500, 500], [1, 1, 4, 100, 100], [2, 1, 1, 900, 900]];
    let easy = &replay(log(&jobs), &["--node-sizes", "2x4"])["easy"];
    assert_eq!(easy["max_wide_delay_s"], 99.0);
    assert_eq!(easy["mean_delay_s"], 99.0 / 4.0);
}

#[test]
fn a_job_gets_a_whole_node_for_weeks_and_is_cut_at_its_limit() {
    let week = 7 * 86_400;
    let jobs = [[0, 1, 10, 5 * week, 3 * week], [week, 1, 10, 60, 60]];
    let result = replay(format!("; MaxProcs: 10\n{}", log(&jobs)), &[]);
    assert_eq!(result["headroom"], result["easy"]);
    assert_eq!(result["headroom"]["max_wide_delay_s"], 2.0 * week as f64);
    assert_eq!(result["adjusted"]["cut_at_time_limit"], 1);
}

#[test]
fn a_job_wider_than_a_node_is_the_same_gang_for_both() {
    let jobs = [[0, 1, 1, 10, 10], [5, 1, 7, 100, 100]];
    // Two tasks of 4 CPUs, and four of 2.
    for sizes in ["2x4", "1x4,2x2"] {
        let result = replay(log(&jobs), &["--node-sizes", sizes]);
        assert_eq!(result["gangs"], 1);
        assert_eq!(result["headroom"], result["easy"]);
        assert_eq!(result["headroom"]["max_wide_delay_s"], 5.0);
        let held_over_used = result["headroom"]["held_over_used"].as_f64().unwrap();
        assert!((held_over_used - 810.0 / 710.0).abs() < 1e-9);
    }
}

#[test]
fn headroom_serves_the_user_who_holds_least_first() {
    let jobs = [[0, 1, 1, 900, 900], [0, 1, 1, 10, 10], [1, 1, 1, 50, 50], [2, 2, 1, 10, 10]];
    let result = replay(log(&jobs), &["--nodes", "1", "--node-cpus", "2"]);
    assert_eq!(result["headroom"]["mean_delay_s"], (19.0 + 8.0) / 4.0);
    assert_eq!(result["easy"]["mean_delay_s"], (9.0 + 58.0) / 4.0);
}

#[test]
fn a_preempted_job_starts_from_the_beginning() {
    let jobs = [[0, 1, 1, 90_000, 90_000], [0, 1, 1, 90_000, 90_000], [100, 2, 1, 100, 100]];
    let headroom = &replay(log(&jobs), &["--node-sizes", "1x2"])["headroom"];
    let metric = |name: &str| headroom[name].as_f64().unwrap();
    assert_eq!(headroom["preemptions"], 1);
    let used_s = 180_100.0;
    let lost_s = used_s * metric("lost_share") / (1.0 - metric("lost_share"));
    assert!((100.0..200.0).contains(&lost_s), "{lost_s}");
    // The victim exits 3 s after the order. It starts again when the other job has run for its 100 s.
    let exit_s = lost_s + 3.0;
    let delays_s = (exit_s - 100.0) + (exit_s + 100.0);
    assert!((metric("mean_delay_s") - delays_s / 3.0).abs() < 1e-6);
    assert!((metric("held_over_used") - (used_s + exit_s) / used_s).abs() < 1e-9);
}

#[test]
fn headroom_backfills_only_if_it_knows_the_time_limits() {
    // The second job waits for the whole node. The third fits into the time until then.
    let jobs =
        [[0, 1, 9, 400, 400], [10, 1, 10, 100, 100], [200, 1, 1, 100, 100], [310, 1, 1, 900, 900]];
    let headroom = |time_limits| {
        replay(log(&jobs), &["--node-sizes", "1x10", "--time-limits", time_limits])["headroom"]
            .take()
    };
    let with_limits = headroom("on");
    assert_eq!(with_limits["mean_delay_s"], (390.0 + 190.0) / 4.0);
    assert!(headroom("off")["mean_delay_s"].as_f64() > with_limits["mean_delay_s"].as_f64());
}

#[test]
fn a_log_with_more_jobs_than_the_history_keeps_is_replayed_whole() {
    let jobs: Vec<_> = (0..600).map(|at| [at / 2 * 100, 1, 10, 10, 10]).collect();
    let result = replay(log(&jobs), &TEN_CPUS);
    assert_eq!(result["jobs"], 600);
    assert_eq!(result["headroom"]["mean_delay_s"], 5.0);
}

#[test]
fn the_table_has_both_schedulers_and_says_what_is_simulated() {
    let table = print(log(&[[0, 1, 10, 7_200, 7_200], [0, 1, 10, 7_200, 7_200]]), &TEN_CPUS, false);
    let table = table.unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(table.contains("memory is not simulated"), "{table}");
    assert!(table.contains("longest delay of wide jobs (h) 2.00 2.00 1.00"), "{table}");
}

#[test]
fn a_log_gives_the_same_result_however_it_was_saved() {
    let plain = format!("; MaxProcs: 10\n{}", log(&BACKFILL));
    let marked = format!("\u{feff}{plain}");
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let unix_times = BACKFILL
        .map(|[submit, user, cpus, run, limit]| [submit + 1_356_996_147, user, cpus, run, limit]);
    let variants: [Vec<u8>; 11] = [
        plain.replace('\n', "\r\n").into(),
        plain.replace('\n', "\r").into(),
        plain.replace(' ', "\t").into(),
        plain.trim_end().into(),
        plain.replace("-1\n", "-1 {1,2} q_1d\n").into(),
        format!("; MaxProcs: 10\n{}", log(&unix_times)).into(),
        [plain.as_bytes(), b"\n  \n# Klus\xe1cek\n"].concat(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(&plain, u16::to_le_bytes),
        marked.into(),
    ];
    let expected = replay(&plain, &[]);
    for variant in variants {
        assert_eq!(replay(&variant, &[]), expected, "{}", String::from_utf8_lossy(&variant));
    }
}

#[test]
fn unsorted_jobs_are_sorted_and_unusable_ones_are_counted() {
    let mut jobs = BACKFILL.to_vec();
    jobs.reverse();
    jobs.extend([
        [-1, 1, 1, 5, 5],
        [0, 1, 1, -1, 5],
        [0, 1, 1, 0, 5],
        [0, 1, -1, 5, 5],
        [50, 1, 11, 5, 5],
    ]);
    let partial = log(&[[0, 1, 1, 5, 5]]).replace("-1 1 1 1", "-1 2 1 1");
    let result = replay(format!("{}{partial}9 60 -1 5", log(&jobs)), &TEN_CPUS);
    let left_out = json!({
        "no_submit_time": 1,
        "no_run_time": 2,
        "no_cpus": 1,
        "partial_runs": 1,
        "truncated": 1,
        "larger_than_cluster": 1,
    });
    assert_eq!(result["left_out"], left_out);
    assert_eq!(result["adjusted"]["out_of_order"], 4);
    assert_eq!(result["easy"]["mean_delay_s"], 54.0);
}

#[test]
fn jobs_without_a_user_or_a_time_limit_run() {
    let result = replay(log(&[[0, -1, 10, 10, -1], [0, -1, 10, 10, -1]]), &TEN_CPUS);
    assert_eq!(result["users"], 1);
    assert_eq!(result["adjusted"]["no_user"], 2);
    assert_eq!(result["adjusted"]["no_time_limit"], 2);
    assert_eq!(result["headroom"]["mean_delay_s"], 5.0);
    assert_eq!(result["easy"]["mean_delay_s"], 5.0);
}

#[test]
fn errors_name_the_cause() {
    let good = log(&BACKFILL);
    for (text, options, expected) in [
        (format!("{good}6 50 -1\n{good}"), &TEN_CPUS[..], "line 6: has 3 of the 18 columns"),
        (good.replace(' ', ","), &TEN_CPUS, "line 1: has 1 of the 18 columns"),
        (good.replace("300", "NaN"), &TEN_CPUS, "line 4: column 4 (run time in seconds): `NaN`"),
        (log(&[[1_356_996_147_000, 1, 1, 1, 1]]), &TEN_CPUS, "(submit time in seconds)"),
        ("\x1f\x08\0\0".to_owned(), &TEN_CPUS, "compressed"),
        (String::new(), &[], "no job to replay"),
        (good.clone(), &["--node-sizes", "1x1"], "5 larger than the cluster"),
        (good.clone(), &[], "no header with MaxProcs"),
        (good.clone(), &["--node-sizes", "0x4"], "such as 20x80"),
        (good.clone(), &["--node-sizes", "100001x4"], "the maximum is 100000"),
        (good.clone(), &["--nodes", "2", "--node-cpus", "1.5"], "whole number"),
        (good, &["--policy", "fcfs"], "--policy has no effect with --format swf"),
        (log(&[[0, 1, 10_001, 1, 1]]), &["--node-sizes", "10001x1"], "a gang of 10001 tasks"),
        (log(&[[0, 1, 10, 300_000_000, -1]; 60]), &TEN_CPUS, "more than 500 years"),
    ] {
        let error = print(text, options, false).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn other_formats_still_need_a_number_of_nodes() {
    assert!(Line::try_parse_from(["test", "--format", "csv", "--trace", "jobs.csv"]).is_err());
}
