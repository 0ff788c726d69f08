//! Short forms of keys, as the long ones that they stand for.

use super::{
    error::{Error, Problem},
    node::{Map, Node, Value},
};

const PAIRS: &str = "a list of NAME=VALUE, or a map of NAME: VALUE";

/// The long form of a service's key. A long form stays as it is.
pub(super) fn long(key: &str, node: Node) -> Result<Node, Error> {
    match key {
        "environment" | "labels" | "annotations" | "sysctls" => pairs(key, node),
        "depends_on" | "networks" => names(key, node),
        "env_file" | "label_file" | "tmpfs" | "dns" | "dns_search" | "profiles" => Ok(items(node)),
        "extra_hosts" => hosts(node),
        "build" => Ok(context(node)),
        _ => Ok(node),
    }
}

/// `[A=1, B]` means `{A: 1, B: null}`.
pub(super) fn pairs(key: &str, mut node: Node) -> Result<Node, Error> {
    match node.value {
        Value::List(items) => {
            let mut map = Map::new();
            for item in items {
                let place = item.place.clone();
                let Value::Text { text, .. } = item.value else {
                    return Err(item.wrong(key, PAIRS));
                };
                match text.split_once('=') {
                    Some((name, value)) => map.insert(name.to_owned(), Node::text(value, &place)),
                    None => map.insert(text, Node::new(Value::Null, &place)),
                };
            }
            node.value = Value::Map(map);
            Ok(node)
        }
        Value::Map(_) | Value::Null => Ok(node),
        // The text may hold a password, which no error may print.
        Value::Text { .. } => {
            let (key, value) = (key.to_owned(), "a text".to_owned());
            Err(node.place.error(Problem::Value { key, value, expected: PAIRS }))
        }
    }
}

/// `[a, b]` means `{a: null, b: null}`.
pub(super) fn names(key: &str, mut node: Node) -> Result<Node, Error> {
    let Value::List(items) = node.value else { return Ok(node) };
    let mut map = Map::new();
    for item in items {
        let place = item.place.clone();
        map.insert(item.into_text(key)?, Node::new(Value::Null, &place));
    }
    node.value = Value::Map(map);
    Ok(node)
}

/// `{a: 1.1.1.1, b: [2.2.2.2]}` means `[a=1.1.1.1, b=2.2.2.2]`.
fn hosts(mut node: Node) -> Result<Node, Error> {
    let Value::Map(map) = node.value else { return Ok(node) };
    let mut hosts = Vec::new();
    for (name, addresses) in map {
        for address in items(addresses).into_list("extra_hosts")? {
            let place = address.place.clone();
            hosts.push(Node::text(&format!("{name}={}", address.into_text(&name)?), &place));
        }
    }
    node.value = Value::List(hosts);
    Ok(node)
}

/// `a` means `[a]`.
pub(super) fn items(mut node: Node) -> Node {
    if matches!(node.value, Value::Text { .. }) {
        let item = Node { edit: Default::default(), ..node.clone() };
        node.value = Value::List(vec![item]);
    }
    node
}

/// `build: .` means `build: {context: .}`.
fn context(mut node: Node) -> Node {
    if matches!(node.value, Value::Text { .. }) {
        let context = Node { edit: Default::default(), ..node.clone() };
        node.value = Value::Map([("context".to_owned(), context)].into());
    }
    node
}
