//! The files of `headroom run --each-row` and `--each-line`.
#![no_main]

#[path = "../../../cli/src/commands/run/lines.rs"]
#[allow(dead_code)]
mod lines;
#[path = "../../../cli/src/commands/run/rows.rs"]
mod rows;

/// The part of the command's error type that both use.
mod failure {
    pub enum Failure {
        Usage(String),
    }
}

/// The target names no outputs, so nothing calls this.
mod commands {
    pub mod job {
        pub mod results {
            use std::convert::Infallible;

            pub fn path_for_row(_: &str, _: &[String], _: &str) -> Result<String, Infallible> {
                unreachable!("there are no outputs")
            }
        }
    }
}

use failure::Failure;
use libfuzzer_sys::fuzz_target;
use std::fs;

fuzz_target!(|bytes: &[u8]| {
    let file = tempfile::NamedTempFile::new_in("/dev/shm").expect("a file");
    fs::write(&file, bytes).expect("space");
    assert!(lines::read(file.path()).iter().flatten().all(|line| !line.contains(['\0', '\n'])));
    match rows::read(file.path(), &["{a}".to_owned()], &[]) {
        Ok((columns, rows)) => assert!(rows.iter().all(|row| row.cells.len() == columns.len())),
        Err(Failure::Usage(message)) => assert!(message.starts_with("--each-row")),
    }
});
