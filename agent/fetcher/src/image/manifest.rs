//! Follows an image's index and manifest to the layers and settings for a platform.

use super::error::ImageError;
use headroom_server::store::sha256;
use oci_spec::image::{
    Arch, Descriptor, Digest, DigestAlgorithm, ImageConfiguration, ImageIndex, ImageManifest, Os,
    Platform,
};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};

/// What registries must accept for a manifest, by the distribution specification.
const MAX_JSON_BYTES: u64 = 4 << 20;
const MAX_NESTED_INDEXES: usize = 4;
/// Docker builds at most 127.
const MAX_LAYERS: usize = 256;
pub(super) const SEVERAL_IMAGES: ImageError =
    ImageError::Unsupported("it holds several images, or none; save just one");

/// A registry or an archive.
pub trait Source: Sync {
    fn manifest(&self) -> Result<Manifest, ImageError>;
    fn open(&self, layer: &Layer) -> Result<Box<dyn Read + '_>, ImageError>;
}

pub struct Manifest {
    /// The image's digest. `None`: it is from an archive of Docker before 25.
    pub(super) sha256: Option<String>,
    /// The lowest first.
    pub(super) layers: Vec<Layer>,
    pub(super) config: ImageConfig,
}

pub struct Layer {
    pub(super) sha256: String,
    pub(super) bytes: u64,
    /// Its file in an archive of Docker before 25. The hash is then that of the uncompressed layer.
    pub(super) legacy_path: Option<String>,
}

/// What a task takes from its image's settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageConfig {
    pub env: Vec<String>,
    pub entrypoint: Vec<String>,
    pub cmd: Vec<String>,
    pub working_dir: String,
    #[serde(default)]
    pub(crate) user: String,
    /// The home of that user, if the image has put something there.
    #[serde(default)]
    pub home: Option<String>,
}

/// The part of a registry's API that has a document.
#[derive(Clone, Copy)]
pub(super) enum Document {
    Manifest,
    Config,
}

impl Manifest {
    /// `top`: an index or a manifest. `get` reads a document by its hash.
    pub(super) fn follow(
        mut top: Vec<u8>,
        architecture: &Arch,
        get: impl Fn(Document, &str) -> Result<Vec<u8>, ImageError>,
    ) -> Result<Self, ImageError> {
        let get = |kind, descriptor: &Descriptor| {
            let expected = hash(descriptor.digest())?;
            let document = get(kind, &expected)?;
            check_document(&expected, &document).map(|()| document)
        };
        let digest = sha256(&*top)?;
        for _ in 0..MAX_NESTED_INDEXES {
            let Ok(index) = serde_json::from_slice::<ImageIndex>(&top) else { break };
            top = get(Document::Manifest, choose(index.manifests(), architecture)?)?;
        }
        let manifest: ImageManifest = serde_json::from_slice(&top)?;
        let layer = |it: &Descriptor| {
            hash(it.digest()).map(|sha256| Layer { sha256, bytes: it.size(), legacy_path: None })
        };
        let layers = manifest.layers().iter().map(layer).collect::<Result<_, _>>()?;
        let config = serde_json::from_slice(&get(Document::Config, manifest.config())?)?;
        Ok(Self { sha256: Some(digest), ..Self::new(layers, &config, architecture)? })
    }

    pub(super) fn new(
        layers: Vec<Layer>,
        image: &ImageConfiguration,
        own: &Arch,
    ) -> Result<Self, ImageError> {
        if *image.os() != Os::Linux || image.architecture() != own {
            return Err(foreign(format!("{}/{}", image.os(), image.architecture()), own));
        }
        if !(1..=MAX_LAYERS).contains(&layers.len()) {
            return Err(ImageError::Unsupported(
                "it has no layer, or more than 256; build it again",
            ));
        }
        let config = image.config().as_ref().map(|config| ImageConfig {
            env: config.env().clone().unwrap_or_default(),
            entrypoint: config.entrypoint().clone().unwrap_or_default(),
            cmd: config.cmd().clone().unwrap_or_default(),
            working_dir: config.working_dir().clone().unwrap_or_default(),
            user: config.user().clone().unwrap_or_default(),
            home: None,
        });
        Ok(Self { sha256: None, layers, config: config.unwrap_or_default() })
    }
}

fn foreign(found: String, own: &Arch) -> ImageError {
    ImageError::Platform { found, own: format!("linux/{own}") }
}

fn choose<'a>(manifests: &'a [Descriptor], own: &Arch) -> Result<&'a Descriptor, ImageError> {
    let platforms = || manifests.iter().filter_map(|it| Some((it, it.platform().as_ref()?)));
    let native = platforms().filter(|(_, it)| *it.os() == Os::Linux && it.architecture() == own);
    // A higher variant needs more of the CPU.
    match (native.min_by_key(|(_, it)| it.variant()), manifests) {
        (Some((manifest, _)), _) => Ok(manifest),
        (_, [first, others @ ..]) if others.iter().all(|it| it.digest() == first.digest()) => {
            Ok(first)
        }
        _ => {
            let name = |(_, it): (_, &Platform)| format!("{}/{}", it.os(), it.architecture());
            let names = platforms().map(name).filter(|name| name != "unknown/unknown");
            let names = names.reduce(|all, name| all + ", " + &name);
            Err(names.map_or(SEVERAL_IMAGES, |names| foreign(names, own)))
        }
    }
}

pub(super) fn hash(digest: &Digest) -> Result<String, ImageError> {
    match digest.algorithm() {
        DigestAlgorithm::Sha256 => Ok(digest.digest().to_owned()),
        _ => Err(ImageError::Unsupported(
            "it has digests other than sha256; push it again with those",
        )),
    }
}

pub(super) fn check_document(expected: &str, document: &[u8]) -> Result<(), ImageError> {
    // The digest of such a manifest leaves its signature out, so it would look damaged.
    if serde_json::from_slice::<serde_json::Value>(document)
        .is_ok_and(|it| it["schemaVersion"] == 1)
    {
        return Err(ImageError::Unsupported(
            "it has a manifest of schema 1, which Docker has given up; convert it with `skopeo copy --format v2s2`",
        ));
    }
    check_hash(expected, sha256(document)?)
}

pub(super) fn check_hash(expected: &str, found: String) -> Result<(), ImageError> {
    if found == expected {
        Ok(())
    } else {
        Err(ImageError::Digest { expected: expected.to_owned(), found })
    }
}

pub(super) fn read_document(from: impl Read) -> Result<Vec<u8>, ImageError> {
    let mut document = Vec::new();
    let interrupted = |error: io::Error| ImageError::Interrupted(error.to_string());
    match from.take(MAX_JSON_BYTES + 1).read_to_end(&mut document).map_err(interrupted)? as u64 {
        ..=MAX_JSON_BYTES => Ok(document),
        _ => Err(ImageError::Unsupported("its description has more than 4 MiB; build it again")),
    }
}
