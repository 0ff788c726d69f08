//! Finds modules with the same parent that import each other, directly or through others. A module counts with all
//! of its submodules, and may import its own ancestors.

use super::{files, none, read};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The place of a module below its crate's root.
type Module = Vec<String>;

/// Names and punctuation of a source, without comments and tests.
fn tokens(source: &str) -> Vec<&str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines = code.lines().map(|line| line.split("//").next().unwrap_or_default());
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    for mut rest in lines {
        while let Some(first) = rest.chars().next() {
            let length = match rest.find(|c| !is_name(c)).unwrap_or(rest.len()) {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                length => length,
            };
            let (token, after) = rest.split_at(length);
            tokens.extend((!first.is_whitespace()).then_some(token));
            rest = after;
        }
    }
    tokens
}

/// Follows the branches of a path such as `a::{b, c::D}`. Returns the tokens after it.
fn follow<'a>(mut rest: &'a [&'a str], mut path: Module, found: &mut Vec<Module>) -> &'a [&'a str] {
    loop {
        match rest {
            ["super", "::", after @ ..] => {
                path.pop();
                rest = after;
            }
            ["{", after @ ..] => {
                rest = after;
                while let [token, after @ ..] = rest {
                    match *token {
                        "}" => return after,
                        "," => rest = after,
                        "as" => rest = after.get(1..).unwrap_or_default(),
                        _ => rest = follow(rest, path.clone(), found),
                    }
                }
                return rest;
            }
            [name, "::", after @ ..] => {
                path.push((*name).to_owned());
                rest = after;
            }
            [name, after @ ..] => {
                path.push((*name).to_owned());
                found.push(path);
                return after;
            }
            [] => return rest,
        }
    }
}

/// The paths in its own crate that a module names.
fn named(module: &Module, source: &str) -> Vec<Module> {
    let (tokens, mut found) = (tokens(source), Vec::new());
    let mut rest = &tokens[..];
    while let [token, after @ ..] = rest {
        rest = match (*token, after) {
            ("crate", ["::", path @ ..]) => follow(path, Module::new(), &mut found),
            ("self", ["::", path @ ..]) => follow(path, module.clone(), &mut found),
            ("super", ["::", ..]) => follow(rest, module.clone(), &mut found),
            _ => after,
        };
    }
    found
}

/// The crate of a source file, and its module.
fn place(file: &Path) -> Option<(PathBuf, Module)> {
    let parts: Vec<_> = file.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    let src = parts.iter().position(|part| part == "src")?;
    let mut module = parts[src + 1..].to_vec();
    let name = module.pop()?;
    let name = name.strip_suffix(".rs")?;
    if module.first().is_some_and(|folder| ["bin", "gen"].contains(&folder.as_str())) {
        return None;
    }
    if !(module.is_empty() && ["lib", "main"].contains(&name)) {
        module.push(name.to_owned());
    }
    Some((parts[..=src].iter().collect(), module))
}

fn crates() -> BTreeMap<PathBuf, BTreeMap<Module, String>> {
    let mut crates: BTreeMap<PathBuf, BTreeMap<Module, String>> = BTreeMap::new();
    for file in files(".rs") {
        let Some((root, module)) = place(&file) else { continue };
        crates.entry(root).or_default().entry(module).or_default().push_str(&read(&file));
    }
    crates
}

/// Maps each module to those of its siblings that it or its submodules import.
fn sibling_imports(sources: &BTreeMap<Module, String>) -> BTreeMap<Module, BTreeSet<Module>> {
    let mut imports = BTreeMap::<Module, BTreeSet<Module>>::new();
    for (module, source) in sources {
        for used in named(module, source) {
            let shared = module.iter().zip(&used).take_while(|(own, other)| own == other).count();
            let Some(user) = module.get(..=shared) else { continue };
            let Some(sibling) = used.get(..=shared) else { continue };
            if sources.contains_key(sibling) {
                imports.entry(user.to_vec()).or_default().insert(sibling.to_vec());
            }
        }
    }
    imports
}

/// Returns each import that is part of a cycle, as the paths of both modules.
fn cycles(sources: &BTreeMap<Module, String>) -> Vec<(String, String)> {
    let imports = sibling_imports(sources);
    let reaches = |from: &Module, to: &Module| {
        let mut seen = BTreeSet::new();
        let mut open = vec![from];
        while let Some(module) = open.pop() {
            let next = imports.get(module).into_iter().flatten();
            open.extend(next.filter(|used| seen.insert(*used)));
        }
        seen.contains(to)
    };
    let mut found = Vec::new();
    for (user, siblings) in &imports {
        let in_cycle = siblings.iter().filter(|sibling| reaches(sibling, user));
        found.extend(in_cycle.map(|sibling| (user.join("::"), sibling.join("::"))));
    }
    found
}

#[test]
fn no_modules_import_each_other() {
    let mut errors = Vec::new();
    for (root, sources) in crates() {
        for (user, used) in cycles(&sources) {
            errors.push(format!(
                "{}: `{user}` uses `{used}`, which leads back to it",
                root.display()
            ));
        }
    }
    none(&errors);
}

#[test]
fn a_cycle_through_a_submodule_is_found() {
    let sources = [
        ("link", "use crate::tasks;"),
        ("link::downloads", "use crate::link::{pulls::{self, Pulls as P}, Link};"),
        ("link::pulls", "mod await_image;"),
        ("link::pulls::await_image", "fn f() { super::super::downloads::connect() }"),
        ("tasks", "// crate::link::Link\n#[cfg(test)]\nmod tests {\nuse crate::link;"),
    ];
    let module = |path: &str| path.split("::").map(str::to_owned).collect();
    let sources = sources.map(|(path, source)| (module(path), source.to_owned())).into();
    let expected = [("link::downloads", "link::pulls"), ("link::pulls", "link::downloads")];
    assert_eq!(cycles(&sources), expected.map(|(user, used)| (user.to_owned(), used.to_owned())));
}
