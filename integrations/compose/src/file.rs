//! Docker Compose files, by their specification.
//!
//! Files become trees (`yaml`), trees become one (`load`, `merge`), and its keys become plain types
//! (`service` and what it uses).

mod container;
mod contents;
mod deploy;
mod discovery;
mod env_file;
mod environment;
mod error;
mod extends;
mod fields;
mod forms;
mod gpus;
mod health;
mod load;
mod merge;
mod mounts;
mod networks;
mod node;
mod order;
mod own;
mod ports;
mod project;
mod quantity;
mod reader;
mod reasons;
mod resources;
mod scalar;
mod service;
mod settings;
mod shared;
mod variables;
mod words;
mod yaml;

pub use discovery::Request;
pub use error::{Error, Problem};
pub use project::*;
pub use reader::ReadFile;
pub use resources::*;
pub use settings::*;

use fields::{Fields, Unread};
use node::{Map, Node, Place};
use reader::Reader;
use service::Context;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};
use variables::Variables;

/// Services with this profile start in any case.
const ALL_PROFILES: &str = "*";

/// Reads the files of one project.
///
/// # Errors
/// If a file is missing or wrong. The error names the place and the next step.
pub fn read(request: &Request<'_>) -> Result<Project, Error> {
    let (mut reader, mut warnings) = (request.reader(), Vec::new());
    let mut set = discovery::files(request, &reader, &mut warnings)?;
    let (name, written_name) = discovery::name(request, &mut reader, &set)?;
    set.variables.insert(load::PROJECT_NAME.to_owned(), name.clone());
    let tree = load::load(&mut reader, &set, &[])?;
    let project = project(tree, name, &set.variables, &reader, request)?;
    let blank = reader.blank.into_inner().into_iter().collect();
    let (selected, directory) =
        (selected(&project.services, request.services), request.directory.to_owned());
    Ok(Project { written_name, directory, selected, blank, warnings, ..project })
}

/// Reads the text of a `compose.yaml` in `directory` that needs no other file and no variable.
///
/// # Errors
/// As [`read`].
pub fn read_text(directory: &Path, text: &str) -> Result<Project, Error> {
    let read_file = |path: &Path| match path.to_str() {
        Some("compose.yaml") => Ok(text.to_owned()),
        _ => Err(io::ErrorKind::NotFound.into()),
    };
    read(&Request::new(directory, &BTreeMap::new(), &read_file))
}

/// The name of a project, whose services may be wrong.
///
/// # Errors
/// If a file is missing or no YAML.
pub fn name(request: &Request<'_>) -> Result<String, Error> {
    let mut reader = request.reader();
    let set = discovery::files(request, &reader, &mut Vec::new())?;
    discovery::name(request, &mut reader, &set).map(|(name, _)| name)
}

fn project(
    tree: Node,
    name: String,
    variables: &Variables,
    reader: &Reader<'_>,
    request: &Request<'_>,
) -> Result<Project, Error> {
    let mut unread = Unread::default();
    let place = tree.place.clone();
    let mut file = Fields::new(tree, "")?;
    let services = Some(file.entries("services")?).filter(|services| !services.is_empty());
    let services = services.ok_or_else(|| place.error(Problem::NoServices))?;
    let networks = networks::declared(&mut file, &name, &mut unread)?;
    let volumes = shared::volumes(&mut file, &name, request.directory, &mut unread)?;
    let contents = contents::Contents::read(&mut file, &mut unread)?;
    let spread = own::spread(&mut file, &mut unread)?;
    file.skip(&["version", "name"]);
    file.close(&mut unread);
    let context =
        Context { reader, variables, contents: &contents, networks: &networks, volumes: &volumes };
    let profiles = active(request, variables, &services, &place)?;
    let places: BTreeMap<_, _> =
        services.iter().map(|(name, node)| (name.clone(), node.place.clone())).collect();
    let services = enabled(services, &profiles, &context, &mut unread)?;
    let services = order::sort(services).map_err(|names| {
        let place = names.first().and_then(|name| places.get(name)).unwrap_or(&place);
        place.error(Problem::Circle(names))
    })?;
    let ignored = unread.finish(request.strict)?;
    Ok(Project { name, services, networks, volumes, ignored, spread, ..Project::default() })
}

/// The profiles that the caller named, on the command line or else in the environment, and those of
/// the services that it named.
fn active(
    request: &Request<'_>,
    variables: &Variables,
    services: &Map,
    place: &Place,
) -> Result<Vec<String>, Error> {
    let mut active = request.profiles.to_vec();
    if active.is_empty() {
        let named = variables.get("COMPOSE_PROFILES").into_iter().flat_map(|all| all.split(','));
        active.extend(named.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned));
    }
    for name in request.services {
        let Some(node) = services.get(name) else {
            let names: Vec<_> = services.keys().map(String::as_str).collect();
            let next = format!("the project has {}", names.join(", "));
            let fault = Problem::Unknown { kind: "service or file", name: name.clone(), next };
            return Err(Error { line: None, ..place.error(fault) });
        };
        let profiles = service::profiles(node)?;
        if !profiles.iter().any(|profile| active.contains(profile)) {
            active.extend(profiles);
        }
    }
    Ok(active)
}

/// The named services and all that they depend on. `services` are in start order.
fn selected(services: &[Service], named: &[String]) -> Vec<String> {
    let mut selected: BTreeSet<_> = named.iter().collect();
    for service in services.iter().rev() {
        if selected.contains(&service.name) {
            selected.extend(service.depends_on.iter().map(|needed| &needed.service));
        }
    }
    selected.into_iter().cloned().collect()
}

/// The services that start with these profiles.
fn enabled(
    all: Map,
    active: &[String],
    context: &Context<'_>,
    unread: &mut Unread,
) -> Result<Vec<Service>, Error> {
    let (mut services, mut disabled) = (Vec::new(), BTreeMap::new());
    for (name, node) in all {
        let profiles = service::profiles(&node)?;
        let starts = |profile: &String| profile == ALL_PROFILES || profiles.contains(profile);
        if !profiles.is_empty() && !active.iter().any(starts) {
            disabled.insert(name, profiles);
            continue;
        }
        let mut fields = Fields::new(node, "")?;
        services.push((fields.place.clone(), service::read(&name, &mut fields, context, unread)?));
        fields.skip(&["profiles"]);
        fields.close(unread);
    }
    let names: BTreeSet<_> = services.iter().map(|(_, service)| service.name.clone()).collect();
    let checked = services.into_iter().map(|(place, mut service)| {
        service.depends_on.retain(|needed| needed.required || names.contains(&needed.service));
        let missing = service.depends_on.iter().find(|needed| !names.contains(&needed.service));
        match missing {
            Some(missing) => Err(refusal(&place, &service.name, &missing.service, &disabled)),
            None => Ok(service),
        }
    });
    checked.collect()
}

/// Why a service cannot wait for another one.
fn refusal(
    place: &Place,
    service: &str,
    needs: &str,
    disabled: &BTreeMap<String, Vec<String>>,
) -> Error {
    place.error(match disabled.get(needs).and_then(|profiles| profiles.first()) {
        Some(profile) => Problem::Disabled {
            service: service.to_owned(),
            needs: needs.to_owned(),
            profile: profile.clone(),
        },
        None => {
            let next = format!("{service:?} waits for it: add it, or remove it there");
            Problem::Unknown { kind: "service", name: needs.to_owned(), next }
        }
    })
}
