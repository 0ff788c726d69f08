//! The caller's `docker login` at the registry of an image.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs};

use headroom_proto::images::{host_of, registry_of};
use serde_json::{Value, json};

/// What a credential helper gives as the user's name if its secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// A `config.json` with only that registry.
#[must_use]
pub fn for_image(image: &str) -> Option<String> {
    let home = || env::home_dir().map(|home| home.join(".docker"));
    let folder = env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(home)?;
    let config = serde_json::from_slice(&fs::read(folder.join("config.json")).ok()?).ok()?;
    find(&config, image, ask_helper)
}

fn find(
    config: &Value,
    image: &str,
    helper: impl Fn(&str, &str) -> Option<Value>,
) -> Option<String> {
    let entry = |table: &str| {
        config[table].as_object()?.iter().find(|(key, _)| host_of(key) == registry_of(image))
    };
    let (server, login) =
        match (entry("credHelpers"), entry("auths"), config["credsStore"].as_str()) {
            (Some((server, name)), ..) => (server, helper(name.as_str()?, server)?),
            (None, Some((server, _)), Some(name)) if !name.is_empty() => {
                (server, helper(name, server)?)
            }
            (None, stored, _) => stored.map(|(server, login)| (server, login.clone()))?,
        };
    Some(json!({ "auths": { server: login } }).to_string())
}

fn ask_helper(name: &str, server: &str) -> Option<Value> {
    let mut helper = Command::new(format!("docker-credential-{name}"));
    let mut child = helper.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
    let written = child.stdin.take()?.write_all(server.as_bytes());
    let output =
        child.wait_with_output().ok().filter(|it| it.status.success() && written.is_ok())?;
    let answer: Value = serde_json::from_slice(&output.stdout).ok()?;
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
}
