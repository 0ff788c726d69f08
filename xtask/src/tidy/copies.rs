//! Copied code: the same lines in two places.

use super::{files, none, read};
use std::{collections::BTreeMap, path::PathBuf};

/// This many equal lines in a row are a copy.
const MAX_EQUAL_LINES: usize = 12;

/// Lines of code with their numbers: neither blank lines and comments, nor imports and tests.
fn lines(source: &str) -> Vec<(usize, &str)> {
    let code = source.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or(source);
    let lines = (1..).zip(code.lines().map(str::trim));
    let is_code = |line: &str| !["//", "use ", "mod "].iter().any(|start| line.starts_with(start));
    lines.filter(|(_, line)| !line.is_empty() && is_code(line)).collect()
}

/// The places of copies, each with the place of the first.
fn copies(sources: &[(PathBuf, String)]) -> Vec<String> {
    let (mut seen, mut found) = (BTreeMap::new(), Vec::new());
    for (path, source) in sources {
        let lines = lines(source);
        let mut known = false;
        for window in lines.windows(MAX_EQUAL_LINES) {
            let place = format!("{}:{}", path.display(), window[0].0);
            let text: Vec<_> = window.iter().map(|(_, line)| *line).collect();
            let first = seen.entry(text).or_insert_with(|| place.clone());
            // Once a copy, however long it is.
            if *first != place && !std::mem::replace(&mut known, true) {
                found.push(format!("{place} repeats {first}: both can use one piece of code"));
            }
            known &= *first != place;
        }
    }
    found
}

#[test]
fn no_code_is_copied() {
    let code = files(".rs").into_iter().filter(|path| is_code(path));
    none(&copies(&code.map(|path| (path.clone(), read(&path))).collect::<Vec<_>>()));
}

#[test]
fn a_copy_is_found() {
    let body: String = (0..=MAX_EQUAL_LINES).map(|line| format!("    step({line});\n")).collect();
    let sources = [
        ("a.rs", format!("fn a() {{\n{body}}}\n")),
        ("b.rs", format!("// b\nfn b() {{\n\n{body}    last();\n}}\n")),
        ("c.rs", format!("\n#[cfg(test)]\nmod tests {{\n{body}}}\n")),
    ];
    let sources = sources.map(|(path, source)| (path.into(), source));
    assert_eq!(copies(&sources), ["b.rs:4 repeats a.rs:2: both can use one piece of code"]);
}

/// Whether people write the file, and it is no test.
fn is_code(path: &std::path::Path) -> bool {
    !path.iter().any(|part| part == "tests" || part == "gen")
}
