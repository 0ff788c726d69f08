//! Builds the tree of a YAML text. Aliases and `<<` are resolved here.

use super::{
    error::{Error, Problem},
    node::{Edit, Map, Node, Place, Source, Value},
};
use granit_parser::{Event, Parser, ScalarStyle, Tag};
use std::{collections::BTreeMap, sync::Arc};

/// Functions that walk a tree call themselves this often at most.
const MAX_DEPTH: usize = 64;
/// A few aliases of aliases can stand for billions of nodes.
const MAX_NODES: usize = 200_000;
const MERGE: &str = "<<";

/// A list or map whose end is not yet read.
struct Open {
    node: Node,
    anchor: usize,
    /// The key whose value comes next, its line, and whether it is `<<`.
    key: Option<(String, usize, bool)>,
    /// The values of `<<`.
    merged: Vec<Node>,
}

struct Builder {
    source: Arc<Source>,
    open: Vec<Open>,
    anchors: BTreeMap<usize, Node>,
    nodes: usize,
    root: Option<Node>,
}

/// The tree of a text; null if the text is empty.
pub(super) fn parse(text: &str, source: &Arc<Source>) -> Result<Node, Error> {
    let source = Arc::clone(source);
    let start = Place { source: Arc::clone(&source), line: 1 };
    let mut builder =
        Builder { source, open: Vec::new(), anchors: BTreeMap::new(), nodes: 0, root: None };
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            let place = Place { line: error.marker().line(), ..start.clone() };
            place.error(Problem::Yaml(error.info()))
        })?;
        builder.read(event, span.start.line())?;
    }
    Ok(builder.root.unwrap_or_else(|| Node::new(Value::Null, &start)))
}

impl Builder {
    fn read(&mut self, event: Event<'_>, line: usize) -> Result<(), Error> {
        let place = Place { source: Arc::clone(&self.source), line };
        let node = |value, tag: Option<&Tag>| Node { edit: edit(tag), ..Node::new(value, &place) };
        match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let tag = tag.as_deref();
                let value = scalar(&value, style, tag.is_some_and(|tag| tag.suffix() == "str"));
                self.close(node(value, tag), anchor_id)
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                self.start(node(Value::List(Vec::new()), tag.as_deref()), anchor_id)
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                self.start(node(Value::Map(Map::new()), tag.as_deref()), anchor_id)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(),
            Event::Alias { anchor_id, .. } => {
                let Some(node) = self.anchors.get(&anchor_id).cloned() else {
                    return Err(place.error(Problem::Endless("this alias")));
                };
                self.count(&node)?;
                self.close(node, 0)
            }
            Event::DocumentStart { .. } if self.root.is_some() => {
                Err(place.error(Problem::SecondDocument))
            }
            _ => Ok(()),
        }
    }

    fn start(&mut self, node: Node, anchor: usize) -> Result<(), Error> {
        if self.open.len() >= MAX_DEPTH {
            return Err(too_large(&node.place, "levels", MAX_DEPTH));
        }
        self.open.push(Open { node, anchor, key: None, merged: Vec::new() });
        Ok(())
    }

    fn end(&mut self) -> Result<(), Error> {
        let Some(Open { mut node, anchor, merged, .. }) = self.open.pop() else { return Ok(()) };
        if let Value::Map(own) = &mut node.value {
            // Own keys beat merged ones, and earlier maps later ones.
            for (key, value) in
                merged.into_iter().map(maps).collect::<Result<Vec<_>, _>>()?.concat()
            {
                own.entry(key).or_insert(value);
            }
        }
        self.close(node, anchor)
    }

    /// Bounds copies of nodes. The text itself bounds the others.
    fn count(&mut self, copy: &Node) -> Result<(), Error> {
        let (nodes, depth) = extent(copy);
        self.nodes += nodes;
        if self.nodes > MAX_NODES {
            return Err(too_large(&copy.place, "copied values", MAX_NODES));
        }
        if self.open.len() + depth > MAX_DEPTH {
            return Err(too_large(&copy.place, "levels", MAX_DEPTH));
        }
        Ok(())
    }

    /// Puts a whole node to its place.
    fn close(&mut self, mut node: Node, anchor: usize) -> Result<(), Error> {
        if anchor != 0 {
            self.count(&node)?;
            self.anchors.insert(anchor, node.clone());
        }
        let Some(Open { node: parent, key, merged, .. }) = self.open.last_mut() else {
            self.root = Some(node);
            return Ok(());
        };
        match (&mut parent.value, key.take()) {
            (Value::List(items), _) => items.push(node),
            (Value::Map(_), None) => {
                let is_merge =
                    matches!(&node.value, Value::Text { text, plain: true } if text == MERGE);
                let line = node.place.line;
                *key = Some((node.into_text("key")?, line, is_merge));
            }
            (Value::Map(_), Some((_, _, true))) => merged.push(node),
            (Value::Map(map), Some((key, line, false))) => {
                node.place.line = line;
                if map.contains_key(&key) {
                    return Err(node.place.error(Problem::Twice(key)));
                }
                map.insert(key, node);
            }
            _ => {}
        }
        Ok(())
    }
}

fn too_large(place: &Place, what: &'static str, limit: usize) -> Error {
    place.error(Problem::TooLarge { what, limit })
}

fn edit(tag: Option<&Tag>) -> Edit {
    match tag.map(Tag::original).as_deref() {
        Some("!reset") => Edit::Reset,
        Some("!override") => Edit::Override,
        _ => Edit::Merge,
    }
}

fn scalar(text: &str, style: ScalarStyle, is_text: bool) -> Value {
    let plain = matches!(style, ScalarStyle::Plain { .. }) && !is_text;
    match text {
        "" | "~" | "null" | "Null" | "NULL" if plain => Value::Null,
        _ => Value::Text { text: text.to_owned(), plain },
    }
}

/// The entries that `<<` adds: those of a map, or of a list of maps.
fn maps(node: Node) -> Result<Vec<(String, Node)>, Error> {
    const EXPECTED: &str = "an alias of a map, such as `*defaults`, or a list of them";
    match node.value {
        Value::Map(map) => Ok(map.into_iter().collect()),
        Value::List(items) if items.iter().all(|item| matches!(item.value, Value::Map(_))) => {
            Ok(items.into_iter().map(maps).collect::<Result<Vec<_>, _>>()?.concat())
        }
        _ => Err(node.wrong(MERGE, EXPECTED)),
    }
}

/// The number of nodes and of levels.
fn extent(node: &Node) -> (usize, usize) {
    let children: Vec<_> = match &node.value {
        Value::List(items) => items.iter().map(extent).collect(),
        Value::Map(map) => map.values().map(extent).collect(),
        _ => Vec::new(),
    };
    let nodes = children.iter().map(|(nodes, _)| nodes).sum::<usize>();
    (nodes + 1, children.iter().map(|(_, depth)| depth + 1).max().unwrap_or(0))
}
