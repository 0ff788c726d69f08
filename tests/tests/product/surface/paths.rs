//! Paths of the HTTP servers, as the sources register them.

use super::Surface;
use std::{fs, path::Path};

/// What stands before a path.
const REGISTERED: [&str; 2] = [".route(\"", "at(router, \""];

pub(crate) fn all() -> Surface {
    let mut found = Surface::new();
    for name in ["allocator", "agent"] {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name).join("src");
        add(&sources, name, &mut found);
    }
    found
}

fn add(dir: &Path, name: &str, found: &mut Surface) {
    for path in fs::read_dir(dir).expect("sources").flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            add(&path, name, found);
            continue;
        }
        if path.extension().is_none_or(|kind| kind != "rs") {
            continue;
        }
        let text = fs::read_to_string(&path).expect("a source");
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        for before in REGISTERED {
            let paths = code.split(before).skip(1).filter_map(|rest| rest.split('"').next());
            found.extend(paths.map(|path| format!("{name} serves {path}")));
        }
    }
}
