//! The pages of `docs/reference` that tests generate from the source.

use std::{env, fs, path::Path};

/// The lines above it are written by hand.
const MARK: &str = "<!-- generated from here on: HEADROOM_REGENERATE=1 cargo test reference -->\n";

/// Fails if the generated part of a page differs from `text`, or rewrites it on request.
pub fn check_reference(page: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(page);
    let old = fs::read_to_string(&path).expect("the page exists");
    let (head, _) = old.split_once(MARK).expect("the page marks its generated part");
    let new = format!("{head}{MARK}\n{}\n", text.trim());
    if env::var_os("HEADROOM_REGENERATE").is_some() {
        return fs::write(path, new).expect("the page is writable");
    }
    let difference = old.lines().zip(new.lines()).find(|(old, new)| old != new);
    assert!(
        old == new,
        "docs/reference/{page} is stale; run `HEADROOM_REGENERATE=1 cargo test reference`: {difference:#?}"
    );
}

/// A Markdown table.
pub fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let row = |cells: [String; N]| {
        format!("| {} |\n", cells.map(|it| it.replace('|', "\\|")).join(" | "))
    };
    let rows: String = rows.into_iter().map(row).collect();
    assert!(!rows.is_empty(), "nothing was found for the table of {headings:?}");
    format!("{}|{}\n{rows}", row(headings.map(str::to_owned)), "---|".repeat(N))
}
