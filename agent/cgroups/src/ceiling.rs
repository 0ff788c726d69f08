//! Shares a limit's file with the operator, whose value is a ceiling for the agent's.
//!
//! Before the agent writes, it notes three values in an attribute of the cgroup: the operator's, the present one and
//! the new one. Any other value in the file is the operator's new one. So wherever an agent is killed, the next one
//! can tell whose value it finds.

use std::{ffi::CString, path::Path};

use super::CgroupError;
use headroom_linux::xattr;

/// Writes what `tighten` makes of the operator's value. `present` must be spelled as `tighten` would spell it.
pub(super) fn apply(
    dir: &Path,
    limit_name: &str,
    present: &str,
    tighten: impl FnOnce(&str) -> String,
    write: impl FnOnce(&str) -> Result<(), CgroupError>,
) -> Result<(), CgroupError> {
    let failed = |error| CgroupError::file(dir, format!("note the limit {limit_name} of"), error);
    let name = CString::new(format!("trusted.headroom.{limit_name}"))
        .map_err(|error| failed(error.into()))?;
    let note = xattr::read(dir, &name).ok();
    let ceiling = note.as_deref().map_or(present, |note| operators_value(note, present));
    let wanted = tighten(ceiling);
    if wanted != present {
        xattr::set(dir, &name, &[ceiling, present, &wanted].join("\n")).map_err(failed)?;
        write(&wanted)?;
    }
    if wanted == ceiling && note.is_some() {
        xattr::remove(dir, &name).map_err(failed)?;
    }
    Ok(())
}

/// The lower of the operator's number and the agent's. The kernel spells "no limit" as a word or as -1.
pub(super) fn lower(ceiling: &str, limit: Option<u64>) -> String {
    let lower = limit.filter(|limit| *limit < ceiling.parse().unwrap_or(u64::MAX));
    lower.map_or_else(|| ceiling.to_owned(), |limit| limit.to_string())
}

fn operators_value<'a>(note: &'a str, present: &'a str) -> &'a str {
    match note.split('\n').collect::<Vec<_>>()[..] {
        [ceiling, before, after] if present == before || present == after => ceiling,
        _ => present,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operators_value_is_known_before_and_after_a_write_and_when_it_changes() {
        assert_eq!(["5", "3", "7"].map(|it| operators_value("9\n5\n3", it)), ["9", "9", "7"]);
        assert_eq!(["max", "-1", "3"].map(|it| lower(it, Some(5))), ["5", "5", "3"]);
    }
}
