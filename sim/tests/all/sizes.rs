//! Tests `simulate sizes` on generated traces.

use clap::Parser;
use headroom_sim::sizes::{Arguments, SizesError, run};
use serde_json::Value;
use std::{fmt::Write as _, fs};

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    arguments: Arguments,
}

/// Twelve jobs of two hours that request 4 CPUs and 4,000 MiB. `share` is what one uses of that at a minute.
fn rows(share: fn(u32) -> f64, options: &str) -> Result<Vec<Value>, SizesError> {
    let mut trace = String::from("time_s,task,cpu_limit,cpu_used,memory_limit,memory_used\n");
    for (job, minute) in (0..12).flat_map(|job| (0..120).map(move |minute| (job, minute))) {
        let _ = writeln!(
            trace,
            "{},{job},4,{},4000,{}",
            minute * 60,
            share(minute) * 4.0,
            share(minute) * 4e3
        );
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, trace).unwrap();
    let line = format!("test --format csv --nodes 1 {options} --trace {}", file.path().display());
    let mut printed = Vec::new();
    run(&Line::parse_from(line.split_whitespace()).arguments, &mut printed, true)?;
    Ok(serde_json::from_slice::<Value>(&printed).unwrap()["rows"].as_array().unwrap().clone())
}

#[test]
fn jobs_that_use_a_quarter_hold_little_more_and_run_side_by_side() {
    let rows = rows(|_| 0.25, "--sizing request,use,no-memory").unwrap();
    let number = |row: usize, name: &str| rows[row][name].as_f64().unwrap();
    for name in ["cpus_held_over_used", "memory_held_over_used"] {
        assert!(
            number(0, name) > 3.9 && number(1, name) < 1.3 && number(2, name) < 1.3,
            "{rows:?}"
        );
    }
    assert!(number(1, "mean_delay_s") < number(0, "mean_delay_s") / 10.0, "{rows:?}");
    assert_eq!(number(1, "work_lost"), 0.0);
}

#[test]
fn jobs_that_all_grow_back_to_their_requests_all_finish() {
    let share = |minute| if minute < 60 { 0.1 } else { 1.0 };
    for row in rows(share, "--node-memory-mib 16000 --sizing use,no-memory").unwrap() {
        assert!((1..=40).contains(&row["preemptions"].as_u64().unwrap()), "{row}");
    }
}

#[test]
fn jobs_that_no_node_can_lend_enough_are_an_error() {
    let error = rows(|_| 1.0, "--node-memory-mib 4000").unwrap_err();
    assert!(error.to_string().starts_with("12 jobs never finish"), "{error}");
}
