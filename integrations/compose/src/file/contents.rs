//! Configs and secrets: files that a container gets.

use super::{
    error::{Error, Problem},
    fields::{Fields, Unread},
    node::{Node, Value},
    resources::{Content, MountedFile},
    shared,
    variables::Variables,
};
use std::collections::BTreeMap;

const EXTERNAL: &str = "only Swarm has external ones; take it from a `file` or from `environment`";
const OF_HOST: &str = "a file of the host keeps its owner and mode, in Docker Compose too";
const NO_VALUE: &str =
    "define it below `secrets:` with a `file`, or with an `environment` variable that is set";
const READ_ONLY: &str = "Docker cannot copy a text into a `read_only` container; use `file`";

/// An error counts only if a service uses the definition.
type Definitions = BTreeMap<String, Result<Content, Error>>;

/// Configs and secrets by name.
pub(super) struct Contents {
    configs: Definitions,
    secrets: Definitions,
}

impl Contents {
    pub(super) fn read(file: &mut Fields, unread: &mut Unread) -> Result<Self, Error> {
        let mut read = |key, path| {
            let contents = file.entries(key)?.into_iter().map(|(key, node)| {
                let content = content(&key, node, path, unread);
                (key, content)
            });
            Ok::<_, Error>(contents.collect())
        };
        Ok(Self { configs: read("configs", "configs.")?, secrets: read("secrets", "secrets.")? })
    }

    /// The secrets of a build. `None`: one has no value. That is only reported, because the image may not need to be
    /// built.
    pub(super) fn of_build(
        &self,
        build: &mut Fields,
        variables: &Variables,
        unread: &mut Unread,
    ) -> Result<Option<Vec<MountedFile>>, Error> {
        let mut secrets = Vec::new();
        for node in build.list("secrets")? {
            let place = node.place.clone();
            match file("secrets", node, &self.secrets, variables, unread) {
                Ok(file) => {
                    let target = file.target.trim_start_matches("/run/secrets/").to_owned();
                    secrets.push(MountedFile { target, ..file });
                }
                Err(_) => {
                    unread.add_because("build.secrets", &place, NO_VALUE);
                    return Ok(None);
                }
            }
        }
        Ok(Some(secrets))
    }

    /// Those that a service sees as files.
    pub(super) fn of(
        &self,
        service: &mut Fields,
        variables: &Variables,
        is_read_only: bool,
        unread: &mut Unread,
    ) -> Result<Vec<MountedFile>, Error> {
        let mut files: Vec<MountedFile> = Vec::new();
        for (key, definitions) in [("configs", &self.configs), ("secrets", &self.secrets)] {
            for node in service.list(key)? {
                let place = node.place.clone();
                let file = file(key, node, definitions, variables, unread)?;
                if is_read_only && file.text.is_some() {
                    return Err(place.refusal(key, READ_ONLY));
                }
                // A later file replaces what an earlier one puts there.
                files.retain(|known| known.target != file.target);
                files.push(file);
            }
        }
        Ok(files)
    }
}

fn content(
    key: &str,
    node: Node,
    path: &'static str,
    unread: &mut Unread,
) -> Result<Content, Error> {
    const EXPECTED: &str = "`file`, `environment` or `content` below it";
    let (place, wrong) = (node.place.clone(), node.wrong(key, EXPECTED));
    let mut fields = Fields::new(node, path)?;
    if shared::name(&mut fields, "", key)?.1 {
        return Err(place.refusal(&format!("{path}{key}.external"), EXTERNAL));
    }
    for key in ["driver", "template_driver"] {
        fields.refuse(key, "only Swarm has drivers for files; remove it")?;
    }
    let content = if let Some(file) = fields.text("file")? {
        Some(Content::File(place.resolve(&file)))
    } else if let Some(variable) = fields.text("environment")? {
        Some(Content::Variable(variable))
    } else {
        fields.text("content")?.map(Content::Text)
    };
    for key in ["environment", "content"] {
        fields.refuse(key, "it has two sources; remove one")?;
    }
    // Only Swarm has an object that could carry them.
    fields.skip(&["labels"]);
    fields.close(unread);
    content.ok_or(wrong)
}

/// One entry of a service's `configs` or `secrets`, which `key` tells apart.
fn file(
    key: &'static str,
    mut node: Node,
    definitions: &Definitions,
    variables: &Variables,
    unread: &mut Unread,
) -> Result<MountedFile, Error> {
    let secret = key == "secrets";
    let (path, folder) = if secret { ("secrets.", "/run/secrets") } else { ("configs.", "") };
    if matches!(node.value, Value::Text { .. }) {
        node.value = Value::Map([("source".to_owned(), node.clone())].into());
    }
    let (place, wrong) = (node.place.clone(), node.wrong(key, "`source` too"));
    let mut fields = Fields::new(node, path)?;
    let name = fields.text("source")?.ok_or(wrong)?;
    let Some(content) = definitions.get(&name).cloned().transpose()? else {
        let (kind, next) =
            (key.trim_end_matches('s'), format!("add it below `{key}:` at the top level"));
        return Err(place.error(Problem::Unknown { kind, name, next }));
    };
    let text = text(&content, &name, variables).map_err(|error| place.error(error))?;
    if text.is_none() {
        ["uid", "gid", "mode"].iter().for_each(|key| fields.ignore(key, OF_HOST, unread));
    }
    let target = fields.word("target")?.unwrap_or(name);
    let target = if target.starts_with('/') { target } else { format!("{folder}/{target}") };
    let mut id = |key| fields.parsed(key, "a number", |text| text.parse().ok());
    let (uid, gid, mode) = (id("uid")?, id("gid")?, fields.mode("mode")?);
    fields.close(unread);
    Ok(MountedFile { target, content, secret, text, uid, gid, mode })
}

fn text(content: &Content, user: &str, variables: &Variables) -> Result<Option<String>, Problem> {
    match content {
        Content::File(_) => Ok(None),
        Content::Text(text) => Ok(Some(text.clone())),
        Content::Variable(name) => variables.get(name).cloned().map(Some).ok_or_else(|| {
            Problem::Unset { name: name.clone(), message: format!("{user:?} comes from it") }
        }),
    }
}
