//! One tree over another: later files over earlier ones, and services over those that they extend.

use super::{
    error::{Error, Problem},
    forms,
    node::{Edit, Map, Node, Value},
};

/// Where a node stands: some keys have their own rules.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    File,
    Services,
    Service,
    HealthCheck,
    Ulimits,
    /// Names with values. A name without one is an entry too.
    Pairs,
    /// The networks or volumes of the file.
    Definitions,
    /// A map that can have `labels` or `args`.
    Labelled,
    Other,
}

impl Level {
    fn below(self, key: &str) -> Self {
        match (self, key) {
            (Self::File, "services") => Self::Services,
            (Self::Services, _) => Self::Service,
            (Self::Service, "healthcheck") => Self::HealthCheck,
            (Self::Service, "ulimits") => Self::Ulimits,
            (Self::Service, "environment" | "labels" | "sysctls") => Self::Pairs,
            (Self::Service, "build" | "deploy") | (Self::Definitions, _) => Self::Labelled,
            (Self::File, "networks" | "volumes") => Self::Definitions,
            (Self::Labelled, "args" | "labels") => Self::Pairs,
            _ => Self::Other,
        }
    }

    /// Commands, limits and values are replaced as a whole. Other lists add up.
    fn replaces(self, key: &str) -> bool {
        matches!(
            (self, key),
            (Self::Service, "command" | "entrypoint")
                | (Self::HealthCheck, "test")
                | (Self::Ulimits | Self::Pairs, _)
        )
    }
}

/// `over` wins. `key` is the name of both.
pub(super) fn merge(base: Node, over: Node, level: Level, key: &str) -> Result<Node, Error> {
    if over.is_null() {
        return Ok(base);
    }
    let place = over.place.clone();
    let value = match (base.value, over.value) {
        (Value::Map(base), Value::Map(over)) => Value::Map(maps(base, over, level)?),
        (Value::List(base), Value::List(over)) => Value::List([base, over].concat()),
        (Value::Null, Value::Map(over)) => Value::Map(maps(Map::new(), over, level)?),
        (Value::Null, over) | (Value::Text { .. }, over @ Value::Text { .. }) => over,
        _ => return Err(place.error(Problem::Unlike(key.to_owned()))),
    };
    Ok(Node::new(value, &place))
}

fn maps(mut base: Map, over: Map, level: Level) -> Result<Map, Error> {
    for (key, mut node) in over {
        let old = base.remove(&key);
        if node.edit == Edit::Reset {
            continue;
        }
        if level == Level::Service {
            node = forms::long(&key, node)?;
        } else if level.below(&key) == Level::Pairs {
            node = forms::pairs(&key, node)?;
        }
        // The options of one log driver are none of another.
        let old = old.filter(|old| key != "logging" || !is_other_driver(old, &node));
        let old = old.filter(|_| node.edit == Edit::Merge && !level.replaces(&key));
        let old = old.unwrap_or_else(|| Node::new(Value::Null, &node.place));
        let merged = merge(old, node, level.below(&key), &key)?;
        base.insert(key, merged);
    }
    Ok(base)
}

fn is_other_driver(base: &Node, over: &Node) -> bool {
    let driver = |node: &Node| match &node.value {
        Value::Map(map) => map.get("driver")?.clone().into_text("driver").ok(),
        _ => None,
    };
    matches!((driver(base), driver(over)), (Some(base), Some(over)) if base != over)
}
