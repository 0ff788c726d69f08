//! The name of a task whose user has given it none.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::Path;

use super::args::TaskArgs;

/// The name of the command's program, or the last part of the image's name without its tag.
pub(super) fn named_after(args: &TaskArgs) -> &str {
    let image = args.docker.image.as_deref().map(|image| {
        let last = image.rsplit('/').next().unwrap_or(image);
        last.split([':', '@']).next().unwrap_or(last)
    });
    image.or(args.command.first().map(String::as_str)).unwrap_or_default()
}

/// Creates a name from the program's name and a random number, such as `sleep-3f9a01`.
pub(super) fn invent_name(program: &str) -> String {
    const LONGEST: usize = 40;
    let stem = Path::new(program).file_name().map(|n| n.to_string_lossy().into_owned());
    let stem: String = stem
        .unwrap_or_default()
        .chars()
        .map(|c| if c.is_alphanumeric() || "._-".contains(c) { c } else { '-' })
        .take(LONGEST)
        .collect();
    let stem = if stem.is_empty() { "task".into() } else { stem };
    // The system seeds RandomState. This suffices for a name and needs no other dependency.
    let random = RandomState::new().build_hasher().finish() & 0xff_ffff;
    format!("{stem}-{random:06x}")
}
