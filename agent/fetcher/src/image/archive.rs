//! Reads an image from a tar archive, as `docker save` writes it or in OCI layout. It is not unpacked as a whole.

use super::{
    error::ImageError,
    layer::{Progress, decompress, is_compressed},
    manifest::{Layer, Manifest, SEVERAL_IMAGES, Source, hash, read_document},
};
use headroom_linux::reader_at::ReaderAt;
use oci_spec::image::{Arch, ImageConfiguration};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Seek as _},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Component, Path, PathBuf},
};

const MAX_ENTRIES: usize = 10_000;
const NO_ARCHIVE: ImageError = ImageError::Unsupported(
    "it is no whole tar archive; make it with `docker save`, or in OCI layout",
);

pub struct Archive {
    file: File,
    /// The offset and the length of each file.
    entries: BTreeMap<PathBuf, (u64, u64)>,
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    layers: Vec<String>,
}

impl Archive {
    /// A compressed archive takes space in `dir` for as long as this exists.
    pub fn open(mut file: File, dir: &Path, progress: &Progress) -> Result<Self, ImageError> {
        let mut start = [0; 4];
        if file.read_exact_at(&mut start, 0).is_ok() && is_compressed(&start) {
            let mut plain =
                File::options().read(true).write(true).custom_flags(libc::O_TMPFILE).open(dir)?;
            let (mut data, budget) = (decompress(&file)?, progress.with_same_limits());
            while let length @ 1.. = io::copy(&mut data.by_ref().take(1 << 20), &mut plain)? {
                budget.reserve(length, dir)?;
            }
            drop(data);
            plain.rewind()?;
            file = plain;
        }
        let entries = list(&file).map_err(|_| NO_ARCHIVE)?;
        Ok(Self { file, entries })
    }

    fn entry(&self, path: &str) -> Result<io::Take<ReaderAt<'_>>, ImageError> {
        let path = normalize(path.as_ref());
        let (offset, length) = *self.entries.get(&path).ok_or(ImageError::NotInArchive(path))?;
        Ok(ReaderAt(&self.file, offset).take(length))
    }

    fn blob(&self, hash: &str) -> Result<io::Take<ReaderAt<'_>>, ImageError> {
        self.entry(&format!("blobs/sha256/{hash}"))
    }
}

fn list(file: &File) -> io::Result<BTreeMap<PathBuf, (u64, u64)>> {
    let (mut entries, mut links) = (BTreeMap::new(), Vec::new());
    for entry in tar::Archive::new(file).entries_with_seek()?.take(MAX_ENTRIES) {
        let entry = entry?;
        let path = normalize(&entry.path()?);
        // Docker stores a layer that appears twice as a link.
        match entry.link_name()? {
            Some(target) => links.push((normalize(&path.with_file_name(&*target)), path)),
            None => _ = entries.insert(path, (entry.raw_file_position(), entry.size())),
        }
    }
    for (target, path) in links {
        entries.extend(entries.get(&target).map(|place| (path, *place)));
    }
    Ok(entries)
}

fn normalize(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for step in path.components() {
        match step {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => _ = plain.pop(),
            _ => {}
        }
    }
    plain
}

impl Source for Archive {
    fn manifest(&self) -> Result<Manifest, ImageError> {
        if let Ok(index) = self.entry("index.json") {
            return Manifest::follow(read_document(index)?, &Arch::default(), |_, hash| {
                read_document(self.blob(hash)?)
            });
        }
        let images: Vec<DockerManifest> =
            serde_json::from_slice(&read_document(self.entry("manifest.json")?)?)?;
        let [image] = &images[..] else { return Err(SEVERAL_IMAGES) };
        let config: ImageConfiguration =
            serde_json::from_slice(&read_document(self.entry(&image.config)?)?)?;
        let layer = |(at, path): (usize, &String)| {
            let digest =
                serde_json::from_value(config.rootfs().diff_ids().get(at).cloned().into())?;
            Ok(Layer {
                sha256: hash(&digest)?,
                bytes: self.entry(path)?.limit(),
                legacy_path: Some(path.clone()),
            })
        };
        Manifest::new(
            image.layers.iter().enumerate().map(layer).collect::<Result<_, ImageError>>()?,
            &config,
            &Arch::default(),
        )
    }

    fn open(&self, layer: &Layer) -> Result<Box<dyn Read + '_>, ImageError> {
        Ok(Box::new(
            layer
                .legacy_path
                .as_ref()
                .map_or_else(|| self.blob(&layer.sha256), |path| self.entry(path))?,
        ))
    }
}
