//! Makes the symbolic links of an archive work wherever that is unpacked.

use super::{Content, Listing, MAX_LISTED_PATHS, PackError, Purpose};
use std::{
    collections::BTreeSet,
    ffi::OsStr,
    path::{Path, PathBuf},
};

/// In a warning.
const MAX_NAMED_LINKS: usize = 5;

impl Listing {
    /// What the archive lacks.
    pub fn warning(&self) -> Option<String> {
        if self.broken_links.is_empty() {
            return None;
        }
        let describe = |path: &PathBuf| match self.entries.get(path).map(|entry| &entry.content) {
            Some(Content::Link(target)) => format!("{} -> {}", path.display(), target.display()),
            _ => path.display().to_string(),
        };
        let named: Vec<_> = self.broken_links.iter().take(MAX_NAMED_LINKS).map(describe).collect();
        let others = match self.broken_links.len() - named.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "the targets of these links are not included: {}{others}; have the task copy them in place of the links",
            named.join(", ")
        ))
    }

    /// The other paths of the sandbox that the archive needs, because its links lead there.
    pub fn into_linked_sources(self) -> BTreeSet<PathBuf> {
        self.linked_sources
    }

    pub(super) fn with_links_resolved(mut self) -> Result<Self, PackError> {
        while let Some(path) = self.new_links.pop_front() {
            if !self.resolve_link(&path)? && self.purpose == Purpose::Result {
                self.broken_links.push(path);
            }
        }
        Ok(self)
    }

    /// Returns whether the link leads to the same in the archive as it does here. Otherwise it stays as it is.
    fn resolve_link(&mut self, path: &Path) -> Result<bool, PackError> {
        let Some(entry) = self.entries.get(path) else { return Ok(true) };
        let Content::Link(target) = &entry.content else { return Ok(true) };
        let is_result = self.purpose == Purpose::Result;
        if (!is_result && target.is_relative()) || self.visited > MAX_LISTED_PATHS {
            return Ok(false);
        }
        let start = entry.source.parent().unwrap_or(Path::new(""));
        let Some(resolved) = self.root.resolve(start, target, |it| self.tree_of(it).is_some())
        else {
            return Ok(false);
        };
        self.visited += resolved.visited.len();
        let stays_in = |tree: &Path| resolved.visited.iter().all(|step| step.starts_with(tree));
        if target.is_relative() && self.tree_of(start).is_some_and(stays_in) {
            return Ok(true);
        }
        self.linked_sources.extend(resolved.links);

        let Some(mut link) = self.entries.remove(path) else { return Ok(true) };
        let is_resolved = match self.place_of(&resolved.path) {
            // An input has only a part of its folder.
            Some(place) if is_result || self.entries.contains_key(&place) => {
                link.content = Content::Link(relative_target(path, &place));
                true
            }
            _ => is_result && self.add_link_target(&link.source, &resolved.path, path)?,
        };
        self.entries.entry(path.to_owned()).or_insert(link);
        Ok(is_resolved)
    }

    /// Puts what is at `target` at the link's `path` in the archive. Returns whether that was possible.
    pub(super) fn add_link_target(
        &mut self,
        link: &Path,
        target: &Path,
        path: &Path,
    ) -> Result<bool, PackError> {
        // It would contain itself.
        if link.starts_with(target) {
            return Ok(false);
        }
        match self.add_recursively(target, path) {
            Ok(()) if self.entries.contains_key(path) => {
                self.trees.entry(target.to_owned()).or_insert_with(|| path.to_owned());
                self.linked_sources.insert(target.to_owned());
                Ok(true)
            }
            Err(error) if error.is_temporary() => Err(error),
            // The rest of the result is still worth storing.
            _ => {
                for added in Vec::from_iter(self.paths_below(path).cloned()) {
                    self.entries.remove(&added);
                }
                Ok(false)
            }
        }
    }

    fn tree_of<'a>(&self, source: &'a Path) -> Option<&'a Path> {
        source.ancestors().find(|above| self.trees.contains_key(*above))
    }

    /// The path in the archive that `source` has, or would have if it existed.
    fn place_of(&self, source: &Path) -> Option<PathBuf> {
        let tree = self.tree_of(source)?;
        Some(self.trees.get(tree)?.join(source.strip_prefix(tree).ok()?))
    }
}

/// The shortest target with which `link` leads to `place`.
fn relative_target(link: &Path, place: &Path) -> PathBuf {
    let start = link.parent().unwrap_or(link);
    let shared = start.iter().zip(place).take_while(|(one, other)| one == other).count();
    let up = start.iter().skip(shared).map(|_| OsStr::new(".."));
    let target: PathBuf = up.chain(place.iter().skip(shared)).collect();
    if target.as_os_str().is_empty() { ".".into() } else { target }
}
