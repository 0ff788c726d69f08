//! A YAML file as a tree that knows its places.

use super::error::{Error, Problem};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The file of a node.
#[derive(Debug)]
pub(super) struct Source {
    /// As the user named it.
    pub(super) name: PathBuf,
    /// Relative paths in the file start here.
    pub(super) directory: PathBuf,
    /// What `~` stands for.
    pub(super) home: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) source: Arc<Source>,
    pub(super) line: usize,
}

impl Place {
    pub(super) fn error(&self, fault: Problem) -> Error {
        Error { file: self.file(), line: Some(self.line), fault }
    }

    /// The error for a key that cannot be applied and must not be ignored.
    pub(super) fn refusal(&self, key: &str, why: &'static str) -> Error {
        self.error(Problem::Refused { key: key.to_owned(), why })
    }

    pub(super) fn file(&self) -> String {
        self.source.name.display().to_string()
    }

    /// A path of the file, seen from the current directory.
    pub(super) fn resolve(&self, path: &str) -> PathBuf {
        let path = match (Path::new(path).strip_prefix("~"), &self.source.home) {
            (Ok(rest), Some(home)) => normal(&home.join(rest)),
            _ => normal(&self.source.directory.join(path)),
        };
        // The system has no empty path.
        if path.as_os_str().is_empty() { PathBuf::from(".") } else { path }
    }
}

/// Without `.` and `..`, as far as the path allows that.
pub(super) fn normal(path: &Path) -> PathBuf {
    use std::path::Component;
    let mut normal = PathBuf::new();
    for part in path.components() {
        match (part, normal.components().next_back()) {
            (Component::CurDir, _) | (Component::ParentDir, Some(Component::RootDir)) => {}
            (Component::ParentDir, Some(Component::Normal(_))) => {
                normal.pop();
            }
            _ => normal.push(part),
        }
    }
    normal
}

pub(super) type Map = BTreeMap<String, Node>;

/// What a later file does with the same key of an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Edit {
    #[default]
    Merge,
    /// `!override`
    Override,
    /// `!reset`
    Reset,
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Null,
    /// A plain text has no quotes: it may be meant as a number or a boolean.
    Text {
        text: String,
        plain: bool,
    },
    List(Vec<Node>),
    Map(Map),
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) value: Value,
    pub(super) place: Place,
    pub(super) edit: Edit,
}

impl Node {
    pub(super) fn new(value: Value, place: &Place) -> Self {
        Self { value, place: place.clone(), edit: Edit::default() }
    }

    pub(super) fn text(text: &str, place: &Place) -> Self {
        Self::new(Value::Text { text: text.to_owned(), plain: false }, place)
    }

    pub(super) const fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// The error for a value that `key` cannot have.
    pub(super) fn wrong(&self, key: &str, expected: &'static str) -> Error {
        let value = match &self.value {
            Value::Null => "empty".to_owned(),
            Value::Text { text, .. } => format!("{text:?}"),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a map".to_owned(),
        };
        self.place.error(Problem::Value { key: key.to_owned(), value, expected })
    }

    pub(super) fn into_text(self, key: &str) -> Result<String, Error> {
        match self.value {
            Value::Text { text, .. } => Ok(text),
            _ => Err(self.wrong(key, "a text")),
        }
    }

    pub(super) fn into_list(self, key: &str) -> Result<Vec<Self>, Error> {
        match self.value {
            Value::List(items) => Ok(items),
            Value::Null => Ok(Vec::new()),
            _ => Err(self.wrong(key, "a list")),
        }
    }

    pub(super) fn into_map(self, key: &str) -> Result<Map, Error> {
        match self.value {
            Value::Map(map) => Ok(map),
            Value::Null => Ok(Map::new()),
            _ => Err(self.wrong(key, "a map")),
        }
    }
}
