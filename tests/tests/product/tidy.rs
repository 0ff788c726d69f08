//! Rules about the project as a whole that no compiler checks: who may depend on whom, where modules
//! stand, and that links in documents lead somewhere.

mod circles;
mod copies;
mod layers;
mod required_crates;

use layers::LAYERS;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// What each crate may depend on among ours, without the prefix `headroom-`.
const OURS: [(&str, &[&str]); 22] = [
    (
        "agent",
        &["agent-core", "agent-ebpf", "allocator-core", "client", "mpi", "proto", "server", "tls"],
    ),
    ("agent-ebpf", &[]),
    ("allocator", &["allocator-core", "client", "jobs", "proto", "server", "tls", "zookeeper"]),
    ("crates/agent-core", &["allocator-core"]),
    ("crates/allocator-core", &[]),
    ("crates/client", &["proto", "tls", "zookeeper"]),
    ("crates/compose", &["allocator-core", "proto"]),
    ("crates/jobs", &["allocator-core"]),
    ("crates/server", &["allocator-core", "proto", "tls"]),
    ("crates/tls", &[]),
    ("crates/trial", &["proto"]),
    ("crates/zookeeper", &[]),
    ("integrations/hadoop", &["client", "proto"]),
    ("integrations/libmesos", &[]),
    ("integrations/mpi", &["client", "proto", "server"]),
    ("integrations/slurm", &["client", "jobs", "mpi", "proto", "server", "tls"]),
    ("proto", &[]),
    ("sim", &["agent-core", "allocator-core", "jobs"]),
    ("sim/faults", &["agent-core", "allocator-core", "sim", "zookeeper"]),
    ("sim/jobs", &["agent-core", "allocator", "allocator-core", "jobs", "proto", "sim"]),
    ("tests", &["harness", "proto", "test-support", "tls"]),
    ("tests/harness", &["test-support"]),
];
/// These do no I/O.
const PURE_CRATES: [&str; 4] =
    ["crates/agent-core", "crates/allocator-core", "crates/jobs", "crates/zookeeper"];
/// All other crates that these four may use: neither tokio, nor sockets, files or clocks. `jiff` reads the
/// system's time zones.
const PURE: [&str; 12] = [
    "base64",
    "crc32fast",
    "croner",
    "humantime",
    "jiff",
    "percent-encoding",
    "regex-lite",
    "serde",
    "serde_json",
    "smallvec",
    "thiserror",
    "uuid",
];
/// Folders without our sources.
const SKIPPED: [&str; 2] = ["target", "node_modules"];
const WIDTH: usize = 120;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

/// Files of the project whose names end so, relative to its root.
fn files(ending: &str) -> Vec<PathBuf> {
    let (root, mut found, mut folders) = (root(), Vec::new(), vec![root()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry")) {
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
            if path.is_dir() && !name.starts_with('.') && !SKIPPED.contains(&name.as_str()) {
                folders.push(path);
            } else if name.ends_with(ending) {
                found.push(path.strip_prefix(&root).expect("below the root").to_owned());
            }
        }
    }
    found.sort();
    found
}

fn read(path: &Path) -> String {
    fs::read_to_string(root().join(path)).expect("a text")
}

/// Fails with all errors at once.
fn none(errors: &[String]) {
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

/// `tests/NAME/mod.rs` has to be: cargo would take `tests/NAME.rs` for a test.
fn is_helper_of_tests(path: &Path) -> bool {
    path.components().rev().nth(2).is_some_and(|folder| folder.as_os_str() == "tests")
}

#[test]
fn modules_stand_beside_their_folders() {
    let old = files(".rs").into_iter().filter(|path| path.ends_with("mod.rs"));
    let old = old.filter(|path| !is_helper_of_tests(path));
    let errors = old.map(|path| format!("{}: name it as its folder, beside it", path.display()));
    none(&errors.collect::<Vec<_>>());
}

/// The names in one section of a Cargo.toml.
fn dependencies(manifest: &str, section: &str) -> Vec<String> {
    let lines = manifest.lines().skip_while(|line| *line != section).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| Some(line.split_once([' ', '.', '='])?.0.to_owned())).collect()
}

#[test]
fn crates_depend_only_downwards() {
    let mut errors = Vec::new();
    for (name, allowed) in OURS {
        let manifest = read(&Path::new(name).join("Cargo.toml"));
        for dependency in dependencies(&manifest, "[dependencies]") {
            let is_allowed = match dependency.strip_prefix("headroom-") {
                Some(ours) => allowed.contains(&ours),
                None => !PURE_CRATES.contains(&name) || PURE.contains(&dependency.as_str()),
            };
            if !is_allowed {
                errors.push(format!("{name} must not depend on {dependency} (ARCHITECTURE.md)"));
            }
        }
    }
    none(&errors);
}

/// Prose of a document with its line numbers: no fenced blocks.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let fence = line.starts_with("```");
        fenced ^= fence;
        !fenced && !fence
    })
}

/// The pieces of a text between two marks.
fn between<'a>(text: &'a str, open: &'a str, close: char) -> impl Iterator<Item = &'a str> {
    text.split(open).skip(1).filter_map(move |rest| Some(rest.split_once(close)?.0))
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn leads_somewhere(document: &Path, link: &str) -> bool {
    let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => document.to_owned(),
        _ => document.parent().unwrap_or(Path::new("")).join(file),
    };
    if !root().join(&target).exists() {
        return false;
    }
    wanted.is_empty()
        || prose(&read(&target)).any(|(_, line)| line.starts_with('#') && anchor(line) == wanted)
}

/// Whether a file or module exists: `agent/src/meter.rs`, or `agent/meter` without `src`. A path outside of our
/// folders passes. A layer of the allocator's core stands for itself: `policy/fairness`.
fn names_a_place(path: &str) -> bool {
    let Some((top, _)) = path.split_once('/') else { return true };
    if LAYERS.iter().any(|(name, _)| *name == top) {
        return names_a_place(&format!("crates/allocator-core/{path}"));
    }
    let is_path = path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if !is_path || top.is_empty() || top == "target" || !root().join(top).is_dir() {
        return true;
    }
    let in_src = path.match_indices('/').flat_map(|(at, _)| {
        let (package, module) = path.split_at(at);
        [format!("{package}/src{module}"), format!("{package}/src{module}.rs")]
    });
    in_src.chain([path.to_owned()]).any(|place| root().join(place).exists())
}

#[test]
fn documents_point_to_what_is_there() {
    let mut errors = Vec::new();
    for document in files(".md") {
        let text = read(&document);
        for (number, line) in prose(&text) {
            let place = format!("{}:{number}", document.display());
            let links = between(line, "](", ')').filter(|link| !link.contains("://"));
            let broken = links.filter(|link| !leads_somewhere(&document, link));
            errors.extend(broken.map(|link| format!("{place}: the link {link} leads nowhere")));
            let code = line.split('`').skip(1).step_by(2).filter(|code| !names_a_place(code));
            errors.extend(code.map(|code| format!("{place}: there is no {code}")));
        }
    }
    none(&errors);
}

#[test]
fn documents_can_be_read_in_a_terminal() {
    let mut errors = Vec::new();
    for document in files(".md") {
        let text = read(&document);
        let by_hand = text.lines().take_while(|line| !line.starts_with("<!-- generated"));
        for (number, line) in (1..).zip(by_hand) {
            let longest = match line.strip_prefix('|') {
                Some(cells) => cells.split('|').map(|cell| cell.trim().chars().count()).max(),
                None => Some(line.chars().count()),
            };
            if longest > Some(WIDTH) {
                let what = if line.starts_with('|') { "a cell" } else { "a line" };
                let place = format!("{}:{number}", document.display());
                errors.push(format!("{place}: {what} is wider than {WIDTH} characters"));
            }
        }
    }
    none(&errors);
}

/// A number as documents have it, in its smallest unit: `1,000`, `32 MiB`, `24 h`.
fn amount(cell: &str) -> Option<u64> {
    let (number, unit) = cell.split_once(' ').unwrap_or((cell, ""));
    let unit = match unit {
        "" | "bytes" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "h" => 3_600,
        "days" => 86_400,
        _ => return None,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * unit)
}

/// The value of a constant's expression: products, shifts, and spans in seconds.
fn value(expression: &str) -> Option<u64> {
    let seconds = expression.strip_prefix("Duration::from_secs(");
    let expression = seconds.map_or(expression, |rest| rest.trim_end_matches(')'));
    if let Some((number, bits)) = expression.split_once(" << ") {
        return Some(value(number)? << value(bits)?);
    }
    let factors = expression.split(" * ").map(|factor| {
        let factor = factor.replace('_', "");
        factor.parse().ok().or_else(|| factor.parse::<f64>().ok().map(|number| number as u64))
    });
    factors.product()
}

#[test]
fn documented_bounds_are_those_of_the_code() {
    let sources = files(".rs").into_iter().filter(|path| !path.starts_with("tests"));
    let sources: Vec<_> = sources.map(|path| read(&path)).collect();
    let constants = Vec::from_iter(
        sources.iter().flat_map(|it| it.lines()).filter(|it| it.contains("const MAX_")),
    );
    let values = |name: &str| {
        let start = format!("const {name}: ");
        let found =
            constants.iter().filter_map(|line| line.trim().split_once(&start)?.1.split_once(" = "));
        found.filter_map(|(_, text)| value(text.trim_end_matches(';'))).collect::<Vec<_>>()
    };
    let mut errors = Vec::new();
    let page = read(Path::new("docs/reference/limits.md"));
    let rows = page.lines().filter(|line| line.contains("| `MAX_"));
    for row in rows {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let (documented, name) = (amount(cells[2]), cells[4].trim_matches('`'));
        if documented.is_none_or(|documented| !values(name).contains(&documented)) {
            errors
                .push(format!("docs/reference/limits.md: {name} is not {} in the code", cells[2]));
        }
    }
    assert!(page.contains("| `MAX_"), "the page has no bounds where this test looks");
    none(&errors);
}

#[test]
fn the_openapi_description_has_exactly_the_served_paths() {
    let routes = ["jobs/http.rs", "members/sign_in.rs"]
        .map(|file| read(&Path::new("allocator/src/api").join(file)));
    let description = read(Path::new("proto/src/gen/openapi.json"));
    let paths = |text: &str| {
        let paths = text.split('"').filter(|it| it.starts_with("/v1/") && !it.ends_with(".json"));
        std::collections::BTreeSet::from_iter(paths.map(str::to_owned))
    };
    assert!(paths(&description).contains("/v1/jobs"));
    assert_eq!(paths(&routes.concat()), paths(&description));
}

#[test]
fn each_dependency_is_used() {
    let sources = files(".rs");
    let mut errors = Vec::new();
    // The fuzz targets include sources of other crates.
    for manifest in files("Cargo.toml").into_iter().filter(|it| !it.starts_with("tests/fuzz")) {
        let package = manifest.parent().expect("a directory");
        let code: String =
            sources.iter().filter(|it| it.starts_with(package)).map(|it| read(it)).collect();
        let names = ["[dependencies]", "[dev-dependencies]"]
            .map(|it| dependencies(&read(&manifest), it))
            .concat();
        let is_used = |name: &&String| {
            *name == "#" || code.contains(&format!("{}::", name.replace('-', "_")))
        };
        let unused = names.iter().filter(|name| !is_used(name));
        errors.extend(unused.map(|name| format!("{}: nothing uses {name}", manifest.display())));
    }
    none(&errors);
}

/// `cargo xtask test` would not run them.
#[test]
fn there_are_no_doctests() {
    let has_one = |path: &PathBuf| {
        let text = read(path);
        let fences = text
            .lines()
            .filter_map(|it| it.trim().strip_prefix("//")?.get(1..)?.strip_prefix(" ```"));
        fences.step_by(2).any(|language| ["", "rust"].contains(&language))
    };
    none(&Vec::from_iter(
        files(".rs")
            .into_iter()
            .filter(has_one)
            .map(|it| format!("{}: make its example a test", it.display())),
    ));
}
