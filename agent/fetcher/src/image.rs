//! Pulls an image from the store, a registry or an archive, and unpacks each of its layers into a directory for an
//! overlay mount.
//!
//! One user's images are in one directory: `SHA256/content` for each layer, and `KEY.json` for each image. Each gets its
//! name only when it is whole and checked. Whoever needs a layer holds a shared lock on it, which keeps it there.

mod archive;
mod error;
mod home;
mod layer;
mod manifest;
mod registry;
mod resume;
pub mod store;

pub use archive::Archive;
pub use error::ImageError;
pub use layer::{OPAQUE, Progress};
pub use manifest::{ImageConfig, Source};
pub use registry::{Login, Registry};

use crate::cache_entry;
use headroom_linux::removal::remove_tree;
use headroom_proto::images::sha256_in;
use headroom_server::store::sha256;
use manifest::Layer;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::Path,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use uuid::Uuid;

/// As many as Docker downloads at once.
const PARALLEL_LAYERS: usize = 3;
/// In a layer's directory: the space that it takes.
const BYTES_FILE: &str = "bytes";

/// An image whose layers were all there when this was written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PulledImage {
    pub reference: String,
    #[serde(default)]
    pub sha256: Option<String>,
    pub principal: String,
    /// The names of their directories, the topmost first.
    pub layers: Vec<String>,
    pub config: ImageConfig,
}

pub fn file_name(reference: &str) -> String {
    let of_name = || sha256(reference.as_bytes()).unwrap_or_default();
    sha256_in(reference).map_or_else(of_name, str::to_owned) + ".json"
}

/// `None`: it is not whole.
pub fn layer_bytes(layer: &File) -> Option<u64> {
    cache_entry::read_json(layer, BYTES_FILE)
}

/// As `Hello.image_architecture`.
pub fn architecture() -> String {
    oci_spec::image::Arch::default().to_string()
}

/// Adds the image to `dir`, with the layers that are missing there.
pub fn pull(
    source: &dyn Source,
    (reference, principal): (&str, &str),
    dir: &Path,
    progress: &Progress,
) -> Result<(), ImageError> {
    let manifest::Manifest { sha256, mut layers, mut config } = source.manifest()?;
    // An overlay takes each directory only once, and the topmost use of a layer decides.
    let mut seen = BTreeSet::new();
    layers.reverse();
    layers.retain(|layer| seen.insert(layer.sha256.clone()));
    let (mut held, mut missing) = (Vec::new(), Vec::new());
    for layer in &layers {
        match cache_entry::hold(&dir.join(&layer.sha256)) {
            Ok(lock) => held.push(lock),
            Err(_) => missing.push(layer),
        }
    }
    let cached_bytes = held.iter().filter_map(layer_bytes).sum();
    progress.begin(
        missing.iter().map(|layer| layer.bytes).fold(0, u64::saturating_add),
        cached_bytes,
    )?;
    held.extend(in_parallel(missing, progress, |layer| add(source, layer, dir, progress))?);

    let layers: Vec<_> = layers.into_iter().map(|layer| layer.sha256).collect();
    let contents: Vec<_> =
        layers.iter().map(|it| dir.join(it).join(cache_entry::CONTENT)).collect();
    config.home = home::find(&config, &contents);
    let image = PulledImage {
        reference: reference.to_owned(),
        sha256,
        principal: principal.to_owned(),
        layers,
        config,
    };
    let partial = dir.join("partial");
    fs::write(&partial, serde_json::to_vec(&image)?)?;
    Ok(fs::rename(partial, dir.join(file_name(reference)))?)
}

/// Begins with the largest layers, and stops at the first error.
fn in_parallel<T: Send>(
    mut layers: Vec<&Layer>,
    progress: &Progress,
    work: impl Fn(&Layer) -> Result<T, ImageError> + Sync,
) -> Result<Vec<T>, ImageError> {
    layers.sort_by_key(|layer| std::cmp::Reverse(layer.bytes));
    let (next, first_error) = (AtomicUsize::new(0), OnceLock::new());
    let add_next = || {
        let layer = layers
            .get(next.fetch_add(1, Ordering::Relaxed))
            .filter(|_| first_error.get().is_none())?;
        let added = work(layer).map_err(|error| first_error.set(error));
        added.inspect_err(|_| progress.cancel()).ok()
    };
    let held = thread::scope(|scope| {
        let workers = [(); PARALLEL_LAYERS]
            .map(|()| scope.spawn(|| Vec::from_iter(std::iter::from_fn(add_next))));
        let joined = workers
            .map(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        joined.into_iter().flatten().collect()
    });
    first_error.into_inner().map_or(Ok(held), Err)
}

fn add(
    source: &dyn Source,
    layer: &Layer,
    dir: &Path,
    progress: &Progress,
) -> Result<File, ImageError> {
    let partial = dir.join(Uuid::new_v4().to_string());
    let content = partial.join(cache_entry::CONTENT);
    let fill = || {
        fs::create_dir_all(&content)?;
        let lock = cache_entry::hold(&partial)?;
        let bytes = layer::unpack(source.open(layer)?, layer, &content, progress)?;
        fs::write(partial.join(BYTES_FILE), bytes.to_string())?;
        fs::rename(&partial, dir.join(&layer.sha256))?;
        Ok(lock)
    };
    fill().inspect_err(|_| _ = remove_tree(&partial))
}
