//! The names of images, and what allocator and agent both need to know of a [`SandboxImage`].

use crate::{
    jobs::INPUT_SCHEME,
    v1::{
        Container, DockerContainer, DockerNetwork, ImageMount, SandboxImage, TaskInfo,
        container::Kind,
    },
};
use std::str::FromStr;
use thiserror::Error;

/// The names of the variables that a task has from its image, separated by commas.
pub const IMAGE_VARIABLES: &str = "HEADROOM_IMAGE_VARIABLES";
/// Maximum length of `NodeReport.images`.
pub const MAX_REPORTED_IMAGES: usize = 32;

/// Where images come from that name no registry.
const HUB: &str = "docker.io";
const HUB_API: &str = "registry-1.docker.io";
const MAX_REFERENCE_BYTES: usize = 512;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{reference:?} is not the name of an image: {problem}")]
pub struct InvalidReference {
    reference: String,
    problem: &'static str,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "{0:?} is no mount: write SOURCE, SOURCE:TARGET or SOURCE:TARGET:ro, with whole paths and no `..`"
)]
pub struct InvalidMount(String);

impl ImageMount {
    /// # Errors
    /// A path is not absolute or has `..`, or the target is the root.
    pub fn check(&self) -> Result<(), InvalidMount> {
        let is_whole = |path: &str| {
            path.starts_with('/') && !path.contains('\0') && path.split('/').all(|it| it != "..")
        };
        let is_root = self.target.split('/').all(|step| ["", "."].contains(&step));
        if is_whole(&self.source) && is_whole(&self.target) && !is_root {
            return Ok(());
        }
        Err(InvalidMount(format!("{}:{}", self.source, self.target)))
    }
}

impl FromStr for ImageMount {
    type Err = InvalidMount;

    fn from_str(text: &str) -> Result<Self, InvalidMount> {
        let invalid = || InvalidMount(text.to_owned());
        let (source, target, mode) = match text.split(':').collect::<Vec<_>>()[..] {
            [path] => (path, path, "rw"),
            [path, mode @ ("ro" | "rw")] => (path, path, mode),
            [source, target] => (source, target, "rw"),
            [source, target, mode @ ("ro" | "rw")] => (source, target, mode),
            _ => return Err(invalid()),
        };
        let mount =
            Self { source: source.to_owned(), target: target.to_owned(), read_only: mode == "ro" };
        mount.check().map_err(|_| invalid())?;
        Ok(mount)
    }
}

/// An image at a registry. The parser of `oci-spec` would compile a large regular expression in every process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Such as `https://registry-1.docker.io`.
    pub origin: String,
    pub repository: String,
    pub tag: String,
    /// In hexadecimal.
    pub sha256: Option<String>,
}

impl Reference {
    #[must_use]
    pub fn is_at_docker_hub(&self) -> bool {
        self.origin.strip_prefix("https://") == Some(HUB_API)
    }
}

impl FromStr for Reference {
    type Err = InvalidReference;

    fn from_str(text: &str) -> Result<Self, InvalidReference> {
        let (registry, path) = split_registry(text);
        let (path, digest) = path.split_once('@').map_or((path, None), |it| (it.0, Some(it.1)));
        let (name, tag) = path.split_once(':').unwrap_or((path, "latest"));
        let sha256 = digest.and_then(|it| it.strip_prefix("sha256:")).filter(|it| is_sha256(it));
        let is_word = |word: &str, others: &str| {
            word.starts_with(|it: char| it.is_ascii_alphanumeric() || "_[".contains(it))
                && word.chars().all(|it| it.is_ascii_alphanumeric() || others.contains(it))
        };
        let problem = if text.len() > MAX_REFERENCE_BYTES {
            "it has more than 512 bytes"
        } else if is_url(text) && !without_scheme(text).contains('/') {
            "it names only a registry; add /NAME:TAG"
        } else if !is_word(registry, ".-:[]")
            || !name.split('/').chain([tag]).all(|it| is_word(it, "._-"))
        {
            "write it as NAME:TAG or REGISTRY/NAME:TAG"
        } else if name.contains(|it: char| it.is_ascii_uppercase()) {
            "its name must be in lower case"
        } else if digest.is_some() && sha256.is_none() {
            "a digest is sha256: and 64 hexadecimal digits"
        } else {
            let is_official = registry == HUB && !name.contains('/');
            return Ok(Self {
                origin: origin(text, registry),
                repository: if is_official { format!("library/{name}") } else { name.to_owned() },
                tag: tag.to_owned(),
                sha256: sha256.map(str::to_owned),
            });
        };
        Err(InvalidReference {
            reference: text.chars().take(MAX_REFERENCE_BYTES).collect(),
            problem,
        })
    }
}

/// As with Docker, a registry on loopback needs no TLS.
fn origin(reference: &str, registry: &str) -> String {
    let is_local = matches!(registry.split(':').next(), Some("localhost" | "127.0.0.1"));
    match registry {
        HUB => format!("https://{HUB_API}"),
        _ if reference.starts_with("http://") || is_local && !reference.starts_with("https://") => {
            format!("http://{registry}")
        }
        _ => format!("https://{registry}"),
    }
}

#[must_use]
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

fn without_scheme(text: &str) -> &str {
    ["https://", "http://", "docker://"].iter().find_map(|it| text.strip_prefix(it)).unwrap_or(text)
}

fn is_url(image: &str) -> bool {
    image.starts_with("http") && image.contains("://")
}

/// By Docker's rule the first part of a name is a registry if it could be a host.
fn split_registry(image: &str) -> (&str, &str) {
    match without_scheme(image).split_once('/') {
        Some((host, path)) if is_url(image) || host.contains(['.', ':']) || host == "localhost" => {
            (host_of(host), path)
        }
        _ => (HUB, without_scheme(image)),
    }
}

#[must_use]
pub fn registry_of(image: &str) -> &str {
    split_registry(image).0
}

/// The registry that a key of Docker's `auths` or `credHelpers` names, such as `https://index.docker.io/v1/`.
#[must_use]
pub fn host_of(key: &str) -> &str {
    let host = without_scheme(key).split('/').next().unwrap_or_default();
    if ["index.docker.io", HUB_API].contains(&host) { HUB } else { host }
}

/// The hash of the manifest or archive that a reference names. `None`: it has only a tag.
#[must_use]
pub fn sha256_in(reference: &str) -> Option<&str> {
    let separator = if reference.starts_with(INPUT_SCHEME) { "-" } else { "@sha256:" };
    Some(reference.rsplit_once(separator)?.1).filter(|hash| is_sha256(hash))
}

/// As `NodeImage.key`.
#[must_use]
pub fn key_of(reference: &str) -> Option<u64> {
    u64::from_str_radix(&sha256_in(reference)?[..16], 16).ok()
}

/// Whether what a user has typed for an image is the path of an archive.
#[must_use]
pub fn is_path(text: &str) -> bool {
    text.starts_with(['.', '/'])
        || [".tar", ".tar.gz", ".tgz", ".tar.zst"].iter().any(|end| text.ends_with(end))
}

impl From<SandboxImage> for Container {
    fn from(image: SandboxImage) -> Self {
        Self { kind: Some(Kind::Image(image)) }
    }
}

impl TaskInfo {
    #[must_use]
    pub fn image(&self) -> Option<&SandboxImage> {
        match self.container.as_ref()?.kind.as_ref()? {
            Kind::Image(image) => Some(image),
            Kind::Docker(_) => None,
        }
    }

    pub fn image_mut(&mut self) -> Option<&mut SandboxImage> {
        match self.container.as_mut()?.kind.as_mut()? {
            Kind::Image(image) => Some(image),
            Kind::Docker(_) => None,
        }
    }

    #[must_use]
    pub fn docker(&self) -> Option<&DockerContainer> {
        match self.container.as_ref()?.kind.as_ref()? {
            Kind::Docker(docker) => Some(docker),
            Kind::Image(_) => None,
        }
    }

    pub fn docker_mut(&mut self) -> Option<&mut DockerContainer> {
        match self.container.as_mut()?.kind.as_mut()? {
            Kind::Docker(docker) => Some(docker),
            Kind::Image(_) => None,
        }
    }

    /// The URIs of its files and of its image, as far as they are in the store.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        let files = self.command.iter().flat_map(|command| &command.uris).map(|uri| &*uri.value);
        files
            .chain(self.image().map(|image| &*image.reference))
            .filter(|uri| uri.starts_with(INPUT_SCHEME))
    }

    /// Turns a Mesos container with an image into a [`SandboxImage`], unless it needs something that only Docker has.
    /// Returns whether it did.
    pub fn avoid_docker(&mut self) -> bool {
        let (Some(Container { kind: Some(Kind::Docker(docker)) }), Some(command)) =
            (&mut self.container, &mut self.command)
        else {
            return false;
        };
        let is_plain = docker.is_unified
            && docker.network() == DockerNetwork::Host
            && docker.hostname.is_empty()
            && docker.volumes.iter().all(|volume| volume.volume_name.is_empty())
            && docker.parameters.iter().all(|parameter| parameter.key == "entrypoint")
            && !docker.image.starts_with(INPUT_SCHEME);
        if is_plain {
            let program = docker.parameters.pop().map(|parameter| parameter.value);
            let image = SandboxImage {
                reference: std::mem::take(&mut docker.image),
                replaces_entrypoint: program.is_some(),
                force_pull: docker.force_pull,
                is_unified: true,
                ..SandboxImage::default()
            };
            command.argv.splice(..0, program);
            self.volumes = std::mem::take(&mut docker.volumes);
            self.container = Some(image.into());
        }
        is_plain
    }
}
