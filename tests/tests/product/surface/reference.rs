//! Generates the reference of the gRPC calls and HTTP paths.

use headroom_test_support::{check_reference, table};
use std::{fs, path::Path};

/// A section for each service of a `.proto` file.
fn services(file: &str, source: &str) -> String {
    let (mut text, mut comment, mut calls) = (String::new(), Vec::new(), Vec::new());
    for line in source.lines() {
        if let Some(words) = line.trim().strip_prefix("//") {
            comment.push(words.trim());
            continue;
        }
        let comment = std::mem::take(&mut comment).join(" ");
        if let Some(name) = line.strip_prefix("service ") {
            let (name, link) =
                (name.trim_end_matches(" {"), format!("../../proto/headroom/v1/{file}"));
            text += &format!(
                "## {name}\n\n{}\n\n",
                format!("{comment} Defined in [{file}]({link}).").trim()
            );
        } else if let Some(call) = line.trim().strip_prefix("rpc ") {
            let parts: Vec<_> = call.split(['(', ')']).map(|part| format!("`{part}`")).collect();
            calls.push([parts[0].clone(), parts[1].clone(), parts[3].clone(), comment]);
        } else if line == "}" && !calls.is_empty() {
            text += &(table(["call", "request", "response", "notes"], calls.drain(..)) + "\n");
        }
    }
    text
}

#[test]
fn the_api_is_documented() {
    if !headroom_tests::can_run() {
        return;
    }
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/headroom/v1");
    let files = fs::read_dir(&dir).expect("the protos").flatten();
    let mut files: Vec<_> = files.map(|file| file.file_name().display().to_string()).collect();
    files.sort();
    let read =
        |file: &String| services(file, &fs::read_to_string(dir.join(file)).expect("a proto"));
    let grpc: String = files.iter().map(read).collect();
    let paths = super::paths::all().into_iter().map(|line| {
        let (daemon, path) = line.split_once(" serves ").expect("a path");
        [daemon.to_owned(), format!("`{path}`")]
    });
    check_reference(
        "api.md",
        &format!("{grpc}## HTTP paths\n\n{}", table(["daemon", "path"], paths)),
    );
}
