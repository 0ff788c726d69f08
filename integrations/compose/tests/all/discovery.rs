//! Which files are read, what the project is called, and which services are selected.

use crate::{in_shop, project};
use headroom_compose::file::{Problem, Project, Request, name, read};
use std::path::Path;

const BASE: &str = "services:\n  web: {image: 'base:${TAG:-none}'}\n";
const DEVELOPMENT: &str = "services:\n  web: {image: development}\n";
const PRODUCTION: &str = "services:\n  web: {image: production}\n";

fn found(files: &[(&str, &str)]) -> Project {
    in_shop(files, |request| read(&request)).expect("a project")
}

fn image(project: &Project) -> &str {
    project.services[0].image.as_deref().expect("an image")
}

#[test]
fn compose_file_beats_the_override_file() {
    let mut files = vec![
        ("compose.yaml", BASE),
        ("compose.override.yaml", DEVELOPMENT),
        ("p.yaml", PRODUCTION),
    ];
    assert_eq!(image(&found(&files)), "development");
    files.push((".env", "COMPOSE_FILE=compose.yaml:p.yaml"));
    assert_eq!(image(&found(&files)), "production");
    files[3].1 = "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=compose.yaml,p.yaml";
    assert_eq!(image(&found(&files)), "production");
    assert_eq!(image(&project(&files).expect("a project")), "base:none", "-f beats it");
}

#[test]
fn of_two_spellings_yml_wins_with_a_warning() {
    let project =
        found(&[("docker-compose.yaml", DEVELOPMENT), ("docker-compose.yml", PRODUCTION)]);
    assert_eq!(image(&project), "production");
    assert_eq!(project.warnings, ["using docker-compose.yml, and not docker-compose.yaml"]);
    let overrides = [("compose.override.yaml", DEVELOPMENT), ("compose.override.yml", PRODUCTION)];
    assert_eq!(image(&found(&[("compose.yaml", BASE), overrides[0], overrides[1]])), "production");
}

#[test]
fn a_subdirectory_belongs_to_the_project_above() {
    let files = [("/shop/compose.yaml", BASE), ("/shop/.env", "TAG=7")];
    let directory = Path::new("/shop/src/deep");
    let project = in_shop(&files, |it| read(&Request { directory, ..it })).expect("a project");
    assert_eq!((project.name.as_str(), image(&project)), ("shop", "base:7"));
    assert_eq!(in_shop(&[], |it| read(&it)).expect_err("no file").fault, Problem::NoFile);
}

#[test]
fn env_files_replace_dot_env_and_must_exist() {
    let files = [("compose.yaml", BASE), (".env", "TAG=dev"), ("a", "N=1"), ("b", "TAG=v$N")];
    let with = |names: &[&str]| {
        let env_files: Vec<_> = names.iter().map(Into::into).collect();
        in_shop(&files, |it| read(&Request { env_files: &env_files, ..it }))
    };
    assert_eq!(image(&with(&["a"]).expect("a project")), "base:none");
    assert_eq!(image(&with(&["a", "b"]).expect("a project")), "base:v1");
    assert_eq!(with(&["c"]).expect_err("no file").fault, Problem::Missing);
}

#[test]
fn the_name_comes_from_the_option_the_variable_or_the_normalised_key() {
    let text = "name: My.Shop\nservices: {web: {image: a}}\nvolumes: {data: }";
    let project = found(&[("compose.yaml", text)]);
    assert_eq!(project.volumes["data"].name, "myshop_data");
    assert_eq!(project.written_name.as_deref(), Some("My.Shop"));
    let files = [("compose.yaml", "name: key\nservices: 1"), (".env", "COMPOSE_PROJECT_NAME=env")];
    assert_eq!(in_shop(&files, |it| name(&it)), Ok("env".to_owned()));
    assert_eq!(in_shop(&files, |it| name(&Request { name: Some("p"), ..it })), Ok("p".to_owned()));
}

#[test]
fn a_named_service_selects_its_dependencies_and_enables_its_profile() {
    let text = "services:\n  db: {image: a}\n  api: {image: a, depends_on: [db]}\n  web: {image: a}\n  \
                tool: {image: a, profiles: [ops], links: [api]}\n";
    let select = |name: &str| {
        let services = [name.to_owned()];
        in_shop(&[("compose.yaml", text)], |it| read(&Request { services: &services, ..it }))
    };
    let project = select("tool").expect("a project");
    assert_eq!(project.selected, ["api", "db", "tool"]);
    assert_eq!(project.services.len(), 4);
    let error = select("wbe").expect_err("misspelt").to_string();
    assert!(error.ends_with("\"wbe\"; the project has api, db, tool, web"), "{error}");
}

#[test]
fn paths_above_the_directory_become_plain() {
    let project = found(&[("compose.yaml", BASE)]);
    assert_eq!(project.absolute(Path::new("../src")), Path::new("/src"));
}
