//! Reads small Compose files as a user would write them.

mod any_text;
mod discovery;
mod keys;
mod merging;
mod refusals;
mod services;

use headroom_compose::file::{Error, Project, Request, Service, read};
use std::{collections::BTreeMap, io, path::Path};

/// Reads the first of some files, which stand in `/shop`, and what it refers to.
fn project(files: &[(&str, &str)]) -> Result<Project, Error> {
    with(files, &files[..1], &[], false)
}

fn with(
    files: &[(&str, &str)],
    named: &[(&str, &str)],
    profiles: &[&str],
    strict: bool,
) -> Result<Project, Error> {
    let profiles: Vec<_> = profiles.iter().map(|&profile| profile.to_owned()).collect();
    let named: Vec<_> = named.iter().map(|(name, _)| name.into()).collect();
    in_shop(files, |request| {
        read(&Request { files: &named, profiles: &profiles, strict, ..request })
    })
}

/// Calls `read` with a request without options, in a directory `/shop` that has these files.
fn in_shop<T>(files: &[(&str, &str)], read: impl Fn(Request<'_>) -> T) -> T {
    let environment = [("HOME", "/home/ada"), ("FROM_CALLER", "here")];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let read_file = |path: &Path| {
        let file = files.iter().find(|(name, _)| Path::new(name) == path);
        file.map(|(_, text)| (*text).to_owned()).ok_or_else(|| io::ErrorKind::NotFound.into())
    };
    read(Request::new(Path::new("/shop"), &BTreeMap::from(environment), &read_file))
}

/// The only service of a file. Its keys are indented by 4 spaces.
fn service(keys: &str) -> Service {
    let text = format!("services:\n  web:\n    image: nginx\n{keys}\nvolumes:\n  data:\n");
    let project = project(&[("compose.yaml", &text)]).expect("a project");
    project.services.into_iter().next().expect("a service")
}
