//! The keys of a map, taken out one by one. What is left at the end is reported as ignored, or refused.

use super::{
    error::{Error, Problem},
    forms,
    node::{Map, Node, Place, Value},
    project::Ignored,
    reasons::{self, Treatment},
    scalar,
};
use std::collections::{BTreeMap, BTreeSet};

/// A key that differs from a known one by at most so many letters is probably misspelt.
const MAX_TYPOS: usize = 2;

/// Keys that nothing reads.
#[derive(Default)]
pub(super) struct Unread {
    /// Each is named once.
    ignored: BTreeMap<String, Ignored>,
    /// The first one that must not be ignored.
    error: Option<Error>,
}

impl Unread {
    pub(super) fn add_because(&mut self, key: &str, place: &Place, reason: &'static str) {
        let (key, file) = (key.to_owned(), place.file());
        let new = Ignored { key: key.clone(), file, line: place.line, times: 0, reason };
        self.ignored.entry(key).or_insert(new).times += 1;
    }

    pub(super) fn refuse(&mut self, error: Error) {
        self.error.get_or_insert(error);
    }

    /// The ignored ones, in the order of the files. `is_strict`: there must be none.
    pub(super) fn finish(self, is_strict: bool) -> Result<Vec<Ignored>, Error> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut list: Vec<_> = self.ignored.into_values().collect();
        list.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        if let Some(first) = list.first().filter(|_| is_strict) {
            let fault = Problem::Unread(list.iter().map(|ignored| ignored.key.clone()).collect());
            return Err(Error { file: first.file.clone(), line: Some(first.line), fault });
        }
        Ok(list)
    }
}

/// A map whose keys are being read.
pub(super) struct Fields {
    /// The keys that lead here, such as `deploy.resources.`.
    path: &'static str,
    pub(super) place: Place,
    map: Map,
    /// The keys that were looked for.
    known: Vec<String>,
}

impl Fields {
    pub(super) fn new(node: Node, path: &'static str) -> Result<Self, Error> {
        let place = node.place.clone();
        let name = if path.is_empty() { "this" } else { path.trim_end_matches('.') };
        Ok(Self { path, place, map: node.into_map(name)?, known: Vec::new() })
    }

    /// The value of a key; `None` if it is absent or null.
    pub(super) fn take(&mut self, key: &str) -> Option<Node> {
        self.known.push(key.to_owned());
        self.map.remove(key).filter(|node| !node.is_null())
    }

    /// The value of a key that stays to be read.
    pub(super) fn peek(&self, key: &str) -> Option<&Node> {
        self.map.get(key).filter(|node| !node.is_null())
    }

    /// Refuses a key that asks for something. `why` ends with the next step.
    pub(super) fn refuse(&mut self, key: &str, why: &'static str) -> Result<(), Error> {
        let asks = |node: &Node| match &node.value {
            Value::Text { text, .. } => !text.is_empty() && scalar::boolean(text) != Some(false),
            Value::List(items) => !items.is_empty(),
            Value::Map(map) => !map.is_empty(),
            Value::Null => false,
        };
        let node = self.take(key).filter(asks);
        node.map_or(Ok(()), |node| Err(node.place.refusal(&format!("{}{key}", self.path), why)))
    }

    /// Reports a key as ignored, though it is read in other cases.
    pub(super) fn ignore(&mut self, key: &str, reason: &'static str, unread: &mut Unread) {
        if let Some(node) = self.take(key) {
            unread.add_because(&format!("{}{key}", self.path), &node.place, reason);
        }
    }

    /// These keys change nothing here.
    pub(super) fn skip(&mut self, keys: &[&str]) {
        self.known.extend(keys.iter().map(|key| (*key).to_owned()));
        self.map.retain(|key, _| !keys.contains(&key.as_str()));
    }

    /// This key changes nothing here if its value is a usual one.
    pub(super) fn skip_if(&mut self, key: &str, is_usual: impl Fn(&str) -> bool) {
        let is_skipped =
            |node: &Node| matches!(&node.value, Value::Text { text, .. } if is_usual(text));
        if self.map.get(key).is_some_and(is_skipped) {
            self.map.remove(key);
        }
    }

    pub(super) fn text(&mut self, key: &str) -> Result<Option<String>, Error> {
        self.take(key).map(|node| node.into_text(key)).transpose()
    }

    /// A text that is not empty, as one from an unset variable is.
    pub(super) fn word(&mut self, key: &str) -> Result<Option<String>, Error> {
        Ok(self.text(key)?.filter(|text| !text.is_empty()))
    }

    pub(super) fn list(&mut self, key: &str) -> Result<Vec<Node>, Error> {
        self.take(key).map_or(Ok(Vec::new()), |node| node.into_list(key))
    }

    pub(super) fn entries(&mut self, key: &str) -> Result<Map, Error> {
        self.take(key).map_or(Ok(Map::new()), |node| node.into_map(key))
    }

    /// Permission bits: a number such as 0440, or octal digits in quotes.
    pub(super) fn mode(&mut self, key: &str) -> Result<Option<u32>, Error> {
        let is_number =
            matches!(self.peek(key), Some(Node { value: Value::Text { plain: true, .. }, .. }));
        self.parsed(key, "permission bits, such as 0440", |text| match is_number {
            true => scalar::canonical(text).parse().ok(),
            false => u32::from_str_radix(text.trim_start_matches("0o"), 8).ok(),
        })
    }

    /// A text that `parse` understands.
    pub(super) fn parsed<T>(
        &mut self,
        key: &str,
        expected: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(node) = self.take(key) else { return Ok(None) };
        match &node.value {
            Value::Text { text, .. } => {
                parse(text).map(Some).ok_or_else(|| node.wrong(key, expected))
            }
            _ => Err(node.wrong(key, expected)),
        }
    }

    pub(super) fn flag(&mut self, key: &str) -> Result<bool, Error> {
        Ok(self.parsed(key, "true or false", scalar::boolean)?.unwrap_or_default())
    }

    pub(super) fn texts(&mut self, key: &str) -> Result<Vec<String>, Error> {
        let Some(node) = self.take(key) else { return Ok(Vec::new()) };
        let items = forms::items(node).into_list(key)?;
        let texts = items.into_iter().map(|item| item.into_text(key));
        let mut texts = texts.collect::<Result<Vec<_>, _>>()?;
        // Several files can name the same one.
        let mut seen = BTreeSet::new();
        texts.retain(|text| seen.insert(text.clone()));
        Ok(texts)
    }

    /// Names with their values, as `labels` has them. A name alone has the empty value.
    pub(super) fn labels(&mut self, key: &str) -> Result<BTreeMap<String, String>, Error> {
        self.pairs(key, |_| Some(String::new()))
    }

    /// Names with their values, as `environment` has them. A name without a value takes that of
    /// `outside`, and is left out if there is none.
    pub(super) fn pairs(
        &mut self,
        key: &str,
        outside: impl Fn(&str) -> Option<String>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let Some(node) = self.take(key) else { return Ok(BTreeMap::new()) };
        let mut pairs = BTreeMap::new();
        for (name, node) in forms::pairs(key, node)?.into_map(key)? {
            let value = match node.value {
                Value::Null => outside(&name),
                Value::Text { text, plain: true } => Some(scalar::canonical(&text)),
                _ => Some(node.into_text(&name)?),
            };
            pairs.extend(value.map(|value| (name, value)));
        }
        Ok(pairs)
    }

    /// A map below this one. `path` is its own.
    pub(super) fn below(&mut self, key: &str, path: &'static str) -> Result<Option<Self>, Error> {
        self.take(key).map(|node| Self::new(node, path)).transpose()
    }

    /// Reports or refuses the keys that are left. Those with `x-` are for other programs.
    pub(super) fn close(self, unread: &mut Unread) {
        for (name, node) in self.map.iter().filter(|(name, _)| !name.starts_with("x-")) {
            let key = format!("{}{name}", self.path);
            match reasons::of(&key) {
                Some(Treatment::Ignored(reason)) => unread.add_because(&key, &node.place, reason),
                Some(Treatment::Refused(why)) => unread.refuse(node.place.refusal(&key, why)),
                None => unread.refuse(unknown_key(self.path, name, &node.place, &self.known)),
            }
        }
    }
}

/// Fails if a map has another key than the `known` ones. `path`: the keys that lead to it.
pub(super) fn check_keys(map: &Map, path: &str, known: &[&str]) -> Result<(), Error> {
    match map.iter().find(|(name, _)| !known.contains(&name.as_str()) && !name.starts_with("x-")) {
        Some((name, node)) => Err(unknown_key(path, name, &node.place, known)),
        None => Ok(()),
    }
}

fn unknown_key(path: &str, name: &str, place: &Place, known: &[impl AsRef<str>]) -> Error {
    let typos = |key: &&str| strsim::damerau_levenshtein(&name.to_lowercase(), key);
    let similar = known.iter().map(AsRef::as_ref).min_by_key(typos);
    let similar = similar.filter(|key| typos(key) <= MAX_TYPOS).map(str::to_owned);
    place.error(Problem::UnknownKey { key: format!("{path}{name}"), similar })
}
