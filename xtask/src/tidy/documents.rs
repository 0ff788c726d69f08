//! The documents agree with the project: their links and paths exist, and their limits are those of the code.

use super::{files, none, read};
use crate::workspace::root;
use std::path::Path;

/// Documents name these modules of the allocator's core without their crate.
const CORE_LAYERS: [&str; 4] = ["model", "policy", "gate", "machine"];
const WIDTH: usize = 120;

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
    if CORE_LAYERS.contains(&top) {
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
        .map(|file| read(&Path::new("allocator/api/src").join(file)));
    let description = read(Path::new("proto/src/gen/openapi.json"));
    let paths = |text: &str| {
        let paths = text.split('"').filter(|it| it.starts_with("/v1/") && !it.ends_with(".json"));
        std::collections::BTreeSet::from_iter(paths.map(str::to_owned))
    };
    assert!(paths(&description).contains("/v1/jobs"));
    assert_eq!(paths(&routes.concat()), paths(&description));
}
