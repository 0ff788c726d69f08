//! `headroom-bench`, the command for all benchmarks. `cargo xtask bench` builds its parts and runs
//! it.

use clap::Parser;
use headroom_benches::report::{Report, Selection, Subject};
use std::{path::PathBuf, process::ExitCode};

/// Benchmarks Headroom on this machine.
#[derive(Debug, Parser)]
struct Arguments {
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
    /// Run only this benchmark
    #[arg(long, value_name = "NAME")]
    only: Option<Subject>,
    /// Take fewer samples in less time; the metrics are not worth quoting
    #[arg(long)]
    quick: bool,
    /// Directory of criterion's estimates (target/criterion)
    #[arg(long, value_name = "DIR")]
    criterion: Option<PathBuf>,
}

fn main() -> ExitCode {
    let Arguments { json, only, quick, criterion } = Arguments::parse();
    let report =
        Report::take(&Selection { only, quick, criterion }, |doing| eprintln!("{doing} ..."));
    if json {
        match serde_json::to_string_pretty(&report) {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("headroom-bench: {error}");
                return ExitCode::FAILURE;
            }
        }
    } else {
        print!("{report}");
    }
    if report.has_failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
