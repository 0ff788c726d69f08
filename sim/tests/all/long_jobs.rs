//! Tests `simulate long-jobs` on a generated trace.

use clap::Parser;
use headroom_sim::long_jobs::{Arguments, run};
use std::{fmt::Write as _, fs};

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    arguments: Arguments,
}

/// Four servers for three days. The first `busy` ones need all their CPUs for an hour in every six, and use the least
/// at other times.
fn hours_p99(busy: u32, options: &str) -> f64 {
    let mut trace = String::from("time_s,task,cpu_limit,cpu_used,memory_limit,memory_used\n");
    for (server, time_s) in
        (0..4).flat_map(|server| (0..3 * 86_400).step_by(300).map(move |at| (server, at)))
    {
        let cpu = match server < busy {
            true if time_s / 3_600 % 6 == 5 => 99,
            true => 2,
            false => 20,
        };
        let _ = writeln!(trace, "{time_s},{server},100,{cpu},100,10");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, trace).unwrap();
    let line = format!(
        "test --format csv --history 1d --job-time 4h {options} --trace {}",
        file.path().display()
    );
    let mut printed = Vec::new();
    run(&Line::parse_from(line.split_whitespace()).arguments, &mut printed, true).unwrap();
    let summary: serde_json::Value = serde_json::from_slice(&printed).unwrap();
    let row = &summary["rows"][0];
    assert!(row["jobs"].as_u64() > Some(10), "{summary}");
    row["hours_p99"].as_f64().unwrap()
}

#[test]
fn jobs_avoid_servers_that_have_been_busy() {
    assert!(hours_p99(2, "--demand 15") < 4.2);
    assert!(hours_p99(4, "--demand 15") > 4.5);
}
