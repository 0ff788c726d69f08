//! Prints rows as CSV.

use std::io;

use serde::Serialize;

use crate::failure::Failure;

/// The names of the fields are the headings.
pub(crate) fn print(rows: impl IntoIterator<Item = impl Serialize>) -> Result<(), Failure> {
    let failure = |source| Failure::Io { action: "cannot print", source };
    let mut writer = csv::Writer::from_writer(io::stdout().lock());
    for row in rows {
        let written = writer.serialize(row).map_err(|error| match error.into_kind() {
            csv::ErrorKind::Io(source) => source,
            other => io::Error::other(format!("{other:?}")),
        });
        written.map_err(failure)?;
    }
    writer.flush().map_err(failure)
}
