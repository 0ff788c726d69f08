//! The variables of a service's container.

use super::{
    env_file,
    error::{Error, Problem},
    fields::{Fields, Unread},
    node::{Node, Value},
    reader::Reader,
    scalar,
    variables::Variables,
};
use std::collections::BTreeMap;

/// Variables of `env_file`, and over them those of `environment`.
pub(super) fn read(
    fields: &mut Fields,
    reader: &Reader<'_>,
    variables: &Variables,
    unread: &mut Unread,
) -> Result<BTreeMap<String, String>, Error> {
    let project = |name: &str| variables.get(name).cloned();
    let own = fields.pairs("environment", project)?;
    let outside = |name: &str| project(name).or_else(|| own.get(name).cloned());
    let mut all = BTreeMap::new();
    for node in fields.list("env_file")? {
        env_file(node, reader, &outside, &mut all, unread)?;
    }
    all.extend(own);
    Ok(all)
}

/// Adds the variables of one file to `known`.
pub(super) fn env_file(
    mut node: Node,
    reader: &Reader<'_>,
    outside: env_file::Outside<'_>,
    known: &mut Variables,
    unread: &mut Unread,
) -> Result<(), Error> {
    if matches!(node.value, Value::Text { .. }) {
        node.value = Value::Map([("path".to_owned(), node.clone())].into());
    }
    let (place, wrong) = (node.place.clone(), node.wrong("env_file", "`path` too"));
    let mut fields = Fields::new(node, "env_file.")?;
    let required = fields.parsed("required", "true or false", scalar::boolean)?;
    let raw = fields.parsed("format", "raw", |format| (format == "raw").then_some(()))?;
    let path = fields.text("path")?.ok_or(wrong)?;
    fields.close(unread);
    let file = place.resolve(&path);
    let exists = match raw {
        Some(()) => {
            reader.optional(&file)?.map(|it| env_file::parse_raw(&it, outside, known)).is_some()
        }
        None => reader.env_file(&file, outside, known)?,
    };
    if exists || required == Some(false) {
        return Ok(());
    }
    let next = "create it, or write `required: false` below its `path`".to_owned();
    Err(place.error(Problem::Unknown { kind: "file", name: path, next }))
}
