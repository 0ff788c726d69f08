//! Variables in texts: `$A`, `${A}`, `${A:-default}`, `${A:?message}`, `${A:+other}`.

use super::{
    error::{Error, Problem},
    node::{Node, Value},
};
use std::collections::{BTreeMap, BTreeSet};

/// Variables with their values.
pub(super) type Variables = BTreeMap<String, String>;

/// Defaults may have defaults: this many levels.
const MAX_DEPTH: usize = 16;
/// Variables made of variables could grow without end.
const MAX_BYTES: usize = 1 << 20;

/// Replaces variables, and remembers those without a value.
pub(super) struct Replacer<'a> {
    pub(super) value_of: &'a dyn Fn(&str) -> Option<String>,
    pub(super) blank: &'a mut BTreeSet<String>,
}

impl Replacer<'_> {
    /// Replaces the variables in all texts of a tree. Keys have none.
    pub(super) fn tree(&mut self, node: &mut Node) -> Result<(), Error> {
        match &mut node.value {
            Value::Text { text, plain } if text.contains('$') => {
                *text = self.text(text).map_err(|error| node.place.error(error))?;
                *plain = false;
            }
            Value::List(items) => items.iter_mut().try_for_each(|item| self.tree(item))?,
            Value::Map(map) => map.values_mut().try_for_each(|value| self.tree(value))?,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn text(&mut self, text: &str) -> Result<String, Problem> {
        self.level(text, 0)
    }

    fn level(&mut self, text: &str, depth: usize) -> Result<String, Problem> {
        if depth > MAX_DEPTH {
            return Err(Problem::TooLarge { what: "defaults in defaults", limit: MAX_DEPTH });
        }
        let (mut done, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            done.push_str(before);
            let name = &after[..name_length(after)];
            if let Some(after) = after.strip_prefix('$') {
                done.push('$');
                rest = after;
            } else if let Some(inner) = after.strip_prefix('{') {
                // No more than its start: the text may hold a password.
                let broken = || Problem::Template(format!("${{{}", &inner[..name_length(inner)]));
                let end = closing_brace(inner).ok_or_else(broken)?;
                done += &self.braced(&inner[..end], depth)?;
                rest = &inner[end + 1..];
            } else if name.is_empty() {
                done.push('$');
                rest = after;
            } else {
                done += &self.plain(name);
                rest = &after[name.len()..];
            }
            if done.len() > MAX_BYTES {
                return Err(Problem::TooLarge { what: "bytes in one value", limit: MAX_BYTES });
            }
        }
        Ok(done + rest)
    }

    fn plain(&mut self, name: &str) -> String {
        (self.value_of)(name).unwrap_or_else(|| {
            self.blank.insert(name.to_owned());
            String::new()
        })
    }

    /// What stands between braces: a name, and perhaps an operator with its text.
    fn braced(&mut self, inner: &str, depth: usize) -> Result<String, Problem> {
        let (name, operation) = inner.split_at(name_length(inner));
        let broken = || Problem::Template(format!("${{{inner}}}"));
        if name.is_empty() {
            return Err(broken());
        }
        if operation.is_empty() {
            return Ok(self.plain(name));
        }
        // With a colon, an empty value counts as none.
        let (counts_empty, operation) = match operation.strip_prefix(':') {
            Some(rest) => (false, rest),
            None => (true, operation),
        };
        let value = (self.value_of)(name).filter(|value| counts_empty || !value.is_empty());
        let mut operation = operation.chars();
        match (operation.next(), value) {
            (Some('-' | '?'), Some(value)) => Ok(value),
            (Some('-'), None) | (Some('+'), Some(_)) => self.level(operation.as_str(), depth + 1),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) => {
                let message = self.level(operation.as_str(), depth + 1)?;
                Err(Problem::Unset { name: name.to_owned(), message })
            }
            _ => Err(broken()),
        }
    }
}

/// The length of the name at the start of a text.
fn name_length(text: &str) -> usize {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    match text.find(|c| !is_name(c)).unwrap_or(text.len()) {
        _ if text.starts_with(|c: char| c.is_ascii_digit()) => 0,
        length => length,
    }
}

/// Where the brace closes that stands before the text.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    text.char_indices().find_map(|(at, c)| {
        open += match c {
            '{' => 1,
            '}' => -1,
            _ => 0,
        };
        (open == 0).then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace(text: &str) -> Result<String, Problem> {
        let known = [("A", "a"), ("EMPTY", "")];
        let value_of = |name: &str| {
            known.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        Replacer { value_of: &value_of, blank: &mut BTreeSet::new() }.text(text)
    }

    #[test]
    fn variables_are_replaced() {
        for (text, expected) in [
            ("$A-${A}.$$A", "a-a.$A"),
            ("${NO:-${NO:-$A}}!", "a!"),
            ("${EMPTY:-x}${EMPTY-x}", "x"),
            ("${A:+set}${NO+set}${EMPTY:+set}", "set"),
            ("${NO:-{\"a\": 1}}", "{\"a\": 1}"),
            ("${NO}|$(date) 5$", "|$(date) 5$"),
        ] {
            assert_eq!(replace(text), Ok(expected.to_owned()), "{text}");
        }
    }

    #[test]
    fn missing_and_broken_variables_are_refused() {
        let unset = Problem::Unset { name: "NO".to_owned(), message: "say a".to_owned() };
        assert_eq!(replace("${NO:?say $A}"), Err(unset));
        for text in ["${", "${A", "${}", "${A!}", "${1}"] {
            assert!(matches!(replace(text), Err(Problem::Template(_))), "{text}");
        }
        let deep = "${B:-".repeat(100) + &"}".repeat(100);
        assert!(matches!(replace(&deep), Err(Problem::TooLarge { .. })));
    }
}
