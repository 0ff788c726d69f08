//! `extends`: a service takes over what another one says, and beats it.

use super::{
    error::{Error, Problem},
    fields::check_keys,
    merge::{Level, merge},
    node::{Map, Node, Value},
    reader::{MAX_CHAIN, Reader},
    variables::Variables,
};
use std::path::Path;

/// The tree of a file, its services with all that they extend.
pub(super) fn apply(
    reader: &mut Reader<'_>,
    mut tree: Node,
    variables: &Variables,
) -> Result<Node, Error> {
    let Value::Map(map) = &mut tree.value else { return Ok(tree) };
    let Some(Node { value: Value::Map(services), .. }) = map.get_mut("services") else {
        return Ok(tree);
    };
    let given = services.clone();
    for (name, service) in services {
        let extends = |map: &Map| map.contains_key("extends");
        if matches!(&service.value, Value::Map(map) if extends(map)) {
            *service = resolve(reader, name, service.clone(), &given, variables, 0)?;
        }
    }
    Ok(tree)
}

/// A service with all that it extends. `depth` is the number of services that lead here.
fn resolve(
    reader: &mut Reader<'_>,
    name: &str,
    mut service: Node,
    services: &Map,
    variables: &Variables,
    depth: usize,
) -> Result<Node, Error> {
    let Value::Map(own) = &mut service.value else { return Ok(service) };
    let Some(extends) = own.remove("extends") else { return Ok(service) };
    let place = extends.place.clone();
    if depth >= MAX_CHAIN {
        return Err(place.error(Problem::Endless("`extends`")));
    }
    let (file, base) = reference(extends)?;
    let others = match &file {
        Some(file) => Some(services_of(reader, &place.resolve(file), variables)?),
        None => None,
    };
    let services = others.as_ref().unwrap_or(services);
    let Some(given) = services.get(&base) else {
        let next = format!("write a service of {}", file.as_deref().unwrap_or("this file"));
        return Err(place.error(Problem::Unknown { kind: "service", name: base, next }));
    };
    let base = resolve(reader, &base, given.clone(), services, variables, depth + 1)?;
    let base = merge(Node::new(Value::Null, &place), base, Level::Service, name)?;
    merge(base, service, Level::Service, name)
}

/// The file, if it is another one, and the service.
fn reference(extends: Node) -> Result<(Option<String>, String), Error> {
    const EXPECTED: &str = "the name of a service, or a map with `service` and `file`";
    if let Value::Text { text, .. } = extends.value {
        return Ok((None, text));
    }
    let wrong = extends.wrong("extends", EXPECTED);
    let mut map = extends.into_map("extends")?;
    check_keys(&map, "extends.", &["service", "file"])?;
    let service = map.remove("service").ok_or(wrong)?.into_text("service")?;
    let file = map.remove("file").map(|file| file.into_text("file")).transpose()?;
    Ok((file, service))
}

/// Paths in the other file start there.
fn services_of(reader: &mut Reader<'_>, file: &Path, known: &Variables) -> Result<Map, Error> {
    let directory = file.parent().unwrap_or(Path::new(""));
    let mut tree = reader.parse(file, directory)?;
    reader.replace(&mut tree, known)?;
    let mut map = tree.into_map("this file")?;
    map.remove("services").map_or_else(|| Ok(Map::new()), |services| services.into_map("services"))
}
