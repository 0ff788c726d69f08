//! The caller's `docker login` or `podman login` at the registry of an image.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use headroom_proto::images::{Reference, host_of, registry_of};
use serde_json::{Value, json};

/// What a credential helper gives as the user's name if its secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// How Docker names its Hub to a credential helper.
const HUB_SERVER: &str = "https://index.docker.io/v1/";

/// A `config.json` with only that registry.
#[must_use]
pub fn for_image(image: &str) -> Option<String> {
    files().into_iter().flatten().find_map(|path| {
        find(&serde_json::from_slice(&fs::read(path).ok()?).ok()?, image, ask_helper)
    })
}

/// Docker's, and then those of containers-auth.json(5).
fn files() -> [Option<PathBuf>; 4] {
    let named = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let in_home = |path: &str| env::home_dir().map(|home| home.join(path));
    [
        named("DOCKER_CONFIG").or_else(|| in_home(".docker")).map(|dir| dir.join("config.json")),
        named("REGISTRY_AUTH_FILE"),
        named("XDG_RUNTIME_DIR").map(|dir| dir.join("containers/auth.json")),
        named("XDG_CONFIG_HOME")
            .or_else(|| in_home(".config"))
            .map(|dir| dir.join("containers/auth.json")),
    ]
}

/// How well a key of the image's registry fits. Podman can have a login for a part of it, such as `quay.io/team`.
fn fit(key: &str, image: &str) -> Option<usize> {
    let namespace = key.split_once('/').filter(|_| !key.contains("://")).map_or("", |it| it.1);
    let repository = image.parse::<Reference>().ok()?.repository;
    Path::new(&repository).starts_with(namespace).then_some(namespace.len())
}

fn find(
    config: &Value,
    image: &str,
    helper: impl Fn(&str, &str) -> Option<Value>,
) -> Option<String> {
    let entry = |table: &str| {
        let entries = config[table].as_object()?.iter();
        entries
            .filter(|(key, _)| host_of(key) == registry_of(image))
            .max_by_key(|(key, _)| fit(key, image))
    };
    let registry = registry_of(image);
    let usual = if registry == host_of(HUB_SERVER) { HUB_SERVER } else { registry };
    let stored = entry("auths");
    let server = stored.map_or(usual, |(server, _)| server);
    let from_helper = match (entry("credHelpers"), config["credsStore"].as_str()) {
        (Some((server, name)), _) => helper(name.as_str()?, server),
        (None, Some(name)) if !name.is_empty() => helper(name, server),
        _ => None,
    };
    let has_secret = |login: &&Value| login.as_object().is_some_and(|fields| !fields.is_empty());
    let login =
        from_helper.or_else(|| stored.map(|(_, login)| login).filter(has_secret).cloned())?;
    Some(json!({ "auths": { usual: login } }).to_string())
}

fn ask_helper(name: &str, server: &str) -> Option<Value> {
    let mut helper = Command::new(format!("docker-credential-{name}"));
    let started = helper.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let unusable = |error: &_| {
        let line = format!("headroom: no login for {server}: docker-credential-{name}: {error}\n");
        let _ = std::io::stderr().write_all(line.as_bytes());
    };
    let mut child = started.inspect_err(unusable).ok()?;
    let written = child.stdin.take()?.write_all(server.as_bytes());
    let output =
        child.wait_with_output().ok().filter(|it| it.status.success() && written.is_ok())?;
    let answer: Value = serde_json::from_slice(&output.stdout).ok()?;
    answer["Secret"].as_str().filter(|secret| !secret.is_empty())?;
    Some(match answer["Username"].as_str()? {
        TOKEN_USER => json!({ "identitytoken": answer["Secret"] }),
        username => json!({ "username": username, "password": answer["Secret"] }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_login_of_the_image_s_registry_leaves_the_machine() {
        let config = json!({
            "auths": { "https://index.docker.io/v1/": { "auth": "hub" }, "example.org": { "auth": "own" } },
            "credHelpers": { "example.net": "cloud" },
        });
        let login = |image| {
            find(&config, image, |name, server| {
                Some(json!({ "username": name, "password": server }))
            })
        };
        assert_eq!(
            login("example.org/app").as_deref(),
            Some(r#"{"auths":{"example.org":{"auth":"own"}}}"#)
        );
        assert!(login("redis:7").is_some_and(|text| text.contains("hub") && !text.contains("own")));
        assert!(
            login("example.net/app").is_some_and(|text| text.contains(r#""username":"cloud""#))
        );
        assert_eq!(login("example.com/app"), None);
    }

    #[test]
    fn a_store_is_always_asked_and_a_login_of_podman_counts_for_its_namespace() {
        let helper = |_: &str, server: &str| Some(json!({ "password": server }));
        let store = json!({ "credsStore": "ecr-login" });
        assert!(
            find(&store, "example.org/app", helper)
                .is_some_and(|it| it.contains(r#""password":"example.org""#))
        );
        assert!(find(&store, "redis", helper).is_some_and(|it| it.contains(HUB_SERVER)));
        let podman =
            json!({ "auths": { "quay.io": { "auth": "all" }, "quay.io/team": { "auth": "own" } } });
        let login = |image| find(&podman, image, helper).unwrap_or_default();
        assert!(
            login("quay.io/team/app").contains("own") && login("quay.io/teams/app").contains("all")
        );
    }
}
