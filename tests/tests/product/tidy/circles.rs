//! Circles of imports: files of a crate that use each other in a loop. Files below one another may.

use super::{files, none, read};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The files in circles. There may only be fewer.
const LIST: &str = "tests/tests/product/tidy/circles.txt";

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

/// The modules that each module uses, without those above and below it.
fn imports(sources: &BTreeMap<Module, String>) -> BTreeMap<&Module, BTreeSet<Module>> {
    let imports = sources.iter().map(|(module, source)| {
        let used = named(module, source).into_iter().map(|mut path| {
            while !sources.contains_key(&path) && path.pop().is_some() {}
            path
        });
        let is_kin = |used: &Module| used.starts_with(module) || module.starts_with(used);
        (module, used.filter(|used| !is_kin(used)).collect())
    });
    imports.collect()
}

/// The modules that lead back to themselves, each with one that it uses on the way.
fn circles(sources: &BTreeMap<Module, String>) -> Vec<(&Module, Module)> {
    let imports = imports(sources);
    let leads = |from: &Module, to: &Module| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![from]);
        while let Some(module) = open.pop().filter(|module| *module != to) {
            open.extend(imports[module].iter().filter(|used| seen.insert(*used)));
        }
        from == to || seen.contains(to)
    };
    let back = |module: &Module| imports[module].iter().find(|used| leads(used, module)).cloned();
    sources.keys().filter_map(|module| Some((module, back(module)?))).collect()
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

/// One source for each top-level module, which names all that the module and those below it name. Settings are left
/// out: a daemon's `config` lists those of all its modules, and each of them reads it.
fn top_level(sources: &BTreeMap<Module, String>) -> BTreeMap<Module, String> {
    let mut merged = BTreeMap::<Module, String>::new();
    for (module, source) in sources {
        let Some(top) = module.first().filter(|top| *top != "config") else { continue };
        let used = named(module, source)
            .into_iter()
            .filter_map(|path| Some(["crate::", path.first()?, ";"].concat()));
        merged.entry(vec![top.clone()]).or_default().extend(used);
    }
    merged
}

#[test]
fn top_level_modules_import_in_no_cycles() {
    let mut errors = Vec::new();
    for (root, sources) in crates() {
        errors.extend(circles(&top_level(&sources)).into_iter().map(|(module, used)| {
            format!(
                "{}: `{}` uses `{}`, which uses it, perhaps through others",
                root.display(),
                module[0],
                used[0]
            )
        }));
    }
    none(&errors);
}

#[test]
fn a_cycle_through_submodules_is_found() {
    let sources = [
        ("a", ""),
        ("a::x", "use crate::b::y::Y;"),
        ("b", ""),
        ("b::y", ""),
        ("b::z", "use super::super::a::A;"),
    ];
    let sources = sources
        .map(|(path, source)| (path.split("::").map(str::to_owned).collect(), source.to_owned()))
        .into();
    assert_eq!((circles(&sources).len(), circles(&top_level(&sources)).len()), (0, 2));
}

fn crates() -> BTreeMap<PathBuf, BTreeMap<Module, String>> {
    let mut crates: BTreeMap<PathBuf, BTreeMap<Module, String>> = BTreeMap::new();
    for file in files(".rs") {
        let Some((root, module)) = place(&file) else { continue };
        crates.entry(root).or_default().entry(module).or_default().push_str(&read(&file));
    }
    crates
}

#[test]
fn imports_run_in_no_circles() {
    let crates = crates();
    let list = read(Path::new(LIST));
    let mut known: BTreeSet<_> = list.lines().map(str::to_owned).collect();
    let mut errors = Vec::new();
    for (root, sources) in &crates {
        for (module, used) in circles(sources) {
            let file = format!("{}/{}.rs", root.display(), module.join("/"));
            if !known.remove(&file) {
                let used = used.join("::");
                errors.push(format!("{file} uses {used}, which uses it, perhaps through others"));
            }
        }
    }
    let repaired = known.iter();
    errors.extend(repaired.map(|file| format!("{file} is in no circle: take it out of {LIST}")));
    none(&errors);
}

#[test]
fn a_circle_is_found() {
    let module = |path: &str| path.split("::").map(str::to_owned).collect::<Module>();
    let sources = [
        ("a", "use crate::{b::{self, B as C}, d};\nmod x;"),
        ("a::x", "use super::A; // crate::d::D"),
        ("b", "fn f() { crate::c::g() }"),
        ("c", "use super::a::A;"),
        ("d", "#[cfg(test)]\nmod tests {\nuse crate::a;"),
    ];
    let sources = sources.map(|(path, source)| (module(path), source.to_owned())).into();
    let found = circles(&sources).into_iter().map(|(module, used)| (module.join("::"), used));
    let circle = [("a", "b"), ("b", "c"), ("c", "a")].map(|(a, b)| (a.to_owned(), module(b)));
    assert_eq!(found.collect::<Vec<_>>(), circle);
}
