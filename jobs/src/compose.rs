//! Docker Compose files, by their specification.
//!
//! Files become trees (`yaml`), trees become one (`load`, `merge`), and its keys become plain types
//! (`service` and what it uses).

mod deploy;
mod env_file;
mod error;
mod extends;
mod fields;
mod forms;
mod health;
mod load;
mod merge;
mod mounts;
mod node;
mod order;
mod own;
mod ports;
mod project;
mod quantity;
mod reader;
mod scalar;
mod service;
mod shared;
mod variables;
mod words;
mod yaml;

pub use error::{Error, Fault};
pub use project::*;
pub use reader::ReadFile;

use fields::{Fields, Unread};
use load::Set;
use node::{Map, Node, Place};
use reader::Reader;
use service::Context;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};
use variables::Variables;

/// Services with this profile start in any case.
const ALL_PROFILES: &str = "*";
/// The network of services that name none.
const DEFAULT_NETWORK: &str = "default";

/// What to read, and with what.
pub struct Request<'a> {
    /// Later files change what earlier ones say. Paths in them start at the first one.
    pub files: &'a [PathBuf],
    /// The caller's directory, where relative paths of the result start, too. The project may take
    /// its name from it.
    pub directory: &'a Path,
    pub profiles: &'a [String],
    pub environment: &'a BTreeMap<String, String>,
    /// Refuse keys that nothing reads.
    pub strict: bool,
    pub read: ReadFile<'a>,
}

/// Reads the files of one project.
///
/// # Errors
/// If a file is missing or wrong. The error names the place and the next step.
pub fn read(request: &Request<'_>) -> Result<Project, Error> {
    let (blank, texts) = (BTreeSet::new(), BTreeMap::new());
    let mut reader = Reader { read: request.read, blank, files: 0, texts };
    let first = request.files.first().cloned().unwrap_or_default();
    let directory = first.parent().unwrap_or(Path::new("")).to_owned();
    let mut variables = reader.dot_env(&directory, request.environment, &[])?;
    variables.extend(request.environment.clone());
    let mut set = Set { files: request.files.to_vec(), directory, variables };
    let known = set.variables.get(load::PROJECT_NAME).filter(|name| !name.is_empty()).cloned();
    let name = match known {
        Some(name) => name,
        None => load::name(&mut reader, &set)?
            .unwrap_or_else(|| name_of(&request.directory.join(&set.directory))),
    };
    set.variables.insert(load::PROJECT_NAME.to_owned(), name.clone());
    let tree = load::load(&mut reader, &set, &[])?;
    let mut project = project(tree, name, &set.variables, &reader, request)?;
    project.blank = reader.blank.into_iter().collect();
    Ok(project)
}

/// The name of a directory, without letters that a project's name cannot have.
fn name_of(directory: &Path) -> String {
    let directory = node::normal(directory);
    let name = directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name: String =
        name.chars().filter(|c| c.is_ascii_alphanumeric() || "_-".contains(*c)).collect();
    name.trim_start_matches(['_', '-']).to_owned()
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
    let services = file.take("services").map(|node| node.into_map("services")).transpose()?;
    let services = services.filter(|services| !services.is_empty());
    let services = services.ok_or_else(|| place.error(Fault::NoServices))?;
    let mut networks = shared::read(&mut file, "networks", "networks.", &name, &mut unread)?;
    // It needs no declaration.
    let default = || Shared { name: format!("{name}_{DEFAULT_NETWORK}"), external: false };
    networks.entry(DEFAULT_NETWORK.to_owned()).or_insert_with(default);
    let volumes = shared::read(&mut file, "volumes", "volumes.", &name, &mut unread)?;
    let contents = shared::Contents::read(&mut file, &mut unread)?;
    let spread = own::spread(&mut file, &mut unread)?;
    file.skip(&["version", "name"]);
    file.close(&mut unread);
    let places: BTreeMap<_, _> =
        services.iter().map(|(name, node)| (name.clone(), node.place.clone())).collect();
    let context =
        Context { reader, variables, contents: &contents, networks: &networks, volumes: &volumes };
    let services = enabled(services, &active(request, variables), &context, &mut unread)?;
    let services = order::sort(services).map_err(|names| {
        let place = names.first().and_then(|name| places.get(name)).unwrap_or(&place);
        place.error(Fault::Circle(names))
    })?;
    let ignored = unread.finish(request.strict)?;
    Ok(Project { name, services, networks, volumes, ignored, blank: Vec::new(), spread })
}

/// The profiles that the caller named, on the command line or else in the environment.
fn active(request: &Request<'_>, variables: &Variables) -> Vec<String> {
    if !request.profiles.is_empty() {
        return request.profiles.to_vec();
    }
    let named = variables.get("COMPOSE_PROFILES").map(String::as_str).unwrap_or_default();
    named.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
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
        let place = node.place.clone();
        let (service, optional) = service::read(&name, node, context, unread)?;
        services.push((place, service, optional));
    }
    let names: BTreeSet<_> = services.iter().map(|(_, service, _)| service.name.clone()).collect();
    let checked = services.into_iter().map(|(place, mut service, optional)| {
        service.depends_on.retain(|needed| {
            names.contains(&needed.service) || !optional.contains(&needed.service)
        });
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
        Some(profile) => Fault::Disabled {
            service: service.to_owned(),
            needs: needs.to_owned(),
            profile: profile.clone(),
        },
        None => {
            let next = format!("{service:?} waits for it: add it, or remove it there");
            Fault::Unknown { kind: "service", name: needs.to_owned(), next }
        }
    })
}
