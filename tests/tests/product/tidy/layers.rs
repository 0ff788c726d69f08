//! The layers of the allocator, its core and the agent: each uses only those before it.

use super::{files, none, read};
use std::collections::BTreeSet;

/// The layers of `core`, and which others each may use.
pub(super) const LAYERS: [(&str, &[&str]); 5] = [
    ("amounts", &[]),
    ("model", &["amounts"]),
    ("policy", &["amounts", "model"]),
    ("gate", &["amounts", "model"]),
    ("machine", &["amounts", "model", "policy"]),
];

/// The modules of its own crate's root that a source file names, in code.
fn modules_used(source: &str) -> BTreeSet<String> {
    let code: String = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let first_name = |path: &str| {
        let end = |c: char| !c.is_alphanumeric() && c != '_';
        path.trim_start().split(end).next().unwrap_or_default().to_owned()
    };
    let mut found = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        let Some(group) = rest.strip_prefix('{') else {
            found.insert(first_name(rest));
            continue;
        };
        let (mut depth, mut paths) = (1, String::new());
        for c in group.chars() {
            match c {
                '{' => depth += 1,
                '}' => depth -= 1,
                _ if depth == 1 => paths.push(c),
                _ => {}
            }
            if depth == 0 {
                break;
            }
        }
        found.extend(paths.split(',').map(first_name).filter(|name| !name.is_empty()));
    }
    found
}

/// What a file of `layer` uses and must not.
fn forbidden(layer: &str, source: &str) -> Vec<String> {
    let allowed = LAYERS.iter().find(|(name, _)| *name == layer).map_or(&[][..], |(_, may)| may);
    let used = modules_used(source).into_iter();
    used.filter(|name| name != layer && !allowed.contains(&name.as_str())).collect()
}

#[test]
fn layers_of_the_core_use_only_those_before_them() {
    let mut errors = Vec::new();
    for file in files(".rs") {
        let Ok(inside) = file.strip_prefix("crates/allocator-core/src") else { continue };
        let layer = inside.iter().next().map(|layer| layer.to_string_lossy()).unwrap_or_default();
        let layer = layer.trim_end_matches(".rs");
        if layer != "lib" {
            let forbidden = forbidden(layer, &read(&file)).into_iter();
            errors.extend(forbidden.map(|used| {
                format!("{}: `{layer}` must not use `{used}` (ARCHITECTURE.md)", file.display())
            }));
        }
    }
    none(&errors);
}

#[test]
fn a_forbidden_use_of_a_layer_is_found() {
    let source = "//! See crate::machine.\nuse crate::{\n    amounts::{ids::Ids, time},\n    policy,\n    \
                  model::tasks,\n};\nfn f() { crate::machine::f() }";
    assert_eq!(forbidden("model", source), ["machine", "policy"]);
    assert_eq!(forbidden("machine", source), [""; 0]);
    assert_eq!(forbidden("policy", "use crate::tasks::Task;"), ["tasks"], "it names no layer");
}

/// The agent's layers, from the lowest. All may read `config`, which holds their settings.
const AGENT_LAYERS: [&[&str]; 8] = [
    &["sys"],
    &["state"],
    &["cgroup"],
    &["measure", "sandbox"],
    &["runtime", "guard"],
    &["tasks", "meter", "migrate"],
    &["link", "http"],
    &["daemon", "config", "lib"],
];

/// The allocator's, likewise.
const ALLOCATOR_LAYERS: [&[&str]; 10] = [
    &["config", "log"],
    &["convert"],
    &["jobs"],
    &["migrate"],
    &["state"],
    &["driver"],
    &["access"],
    &["api"],
    &["daemon"],
    &["lib"],
];

/// What a file of one of a daemon's modules uses of higher layers, outside its tests.
fn higher_layers(layers: &[&[&str]], module: &str, source: &str) -> Vec<String> {
    let level = |name: &str| {
        let level = layers.iter().position(|layer| layer.contains(&name));
        level.unwrap_or_else(|| panic!("`{name}` is in no layer"))
    };
    let own = level(module);
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    modules_used(code).into_iter().filter(|used| used != "config" && level(used) > own).collect()
}

#[test]
fn layers_of_the_daemons_use_no_higher_ones() {
    assert_eq!(
        higher_layers(&AGENT_LAYERS, "cgroup", "use crate::{guard::Guard, sys::clock};"),
        ["guard"]
    );
    let mut errors = Vec::new();
    for (daemon, layers) in [("agent", &AGENT_LAYERS[..]), ("allocator", &ALLOCATOR_LAYERS)] {
        for file in files(".rs") {
            let Ok(inside) = file.strip_prefix(format!("{daemon}/src")) else { continue };
            let module = inside.iter().next().unwrap_or_default().to_string_lossy();
            for used in higher_layers(layers, module.trim_end_matches(".rs"), &read(&file)) {
                errors
                    .push(format!("{} must not use `{used}` ({daemon}/README.md)", file.display()));
            }
        }
    }
    none(&errors);
}
