//! Reads an image from the cluster's store, and copies one there from its registry.
//!
//! This process parses what strangers have written, so it has no connection to the allocator. It sends each request to
//! a relay, with one end of a new stream. That has the replies as lines of JSON, and the file's bytes.

use super::{
    error::ImageError,
    in_parallel,
    layer::{self, Progress},
    manifest::{Document, Layer, Manifest, Source, read_document},
    registry::Registry,
    resume::Resuming,
};
use headroom_linux::{mutex::lock, unix_socket::send_with_descriptor};
use oci_spec::image::Arch;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    sync::Mutex,
};

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Get { sha256: String },
    Put { sha256: String, bytes: u64 },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The file's bytes follow, in the direction of the request.
    Ready,
    Absent,
    Stored,
    /// The request has to be repeated, because the relay needs the bytes once more.
    Again,
    Failed(String),
}

/// An S3 server may fail once, and then the allocator takes the file.
const MAX_PUTS: usize = 3;

/// One owner's files.
pub struct Store {
    /// A socket that keeps messages apart.
    pub relay: OwnedFd,
}

fn failed(error: impl Display) -> ImageError {
    ImageError::Store(error.to_string())
}

fn reply_on(stream: &mut BufReader<UnixStream>) -> Result<Reply, ImageError> {
    let mut line = String::new();
    stream.read_line(&mut line).map_err(failed)?;
    match serde_json::from_str(&line) {
        Ok(Reply::Failed(problem)) => Err(failed(problem)),
        Ok(reply) => Ok(reply),
        Err(_) => Err(failed("the node's connection to it has broken")),
    }
}

impl Store {
    fn send(&self, request: &Request) -> Result<(Reply, BufReader<UnixStream>), ImageError> {
        let (ours, its) = UnixStream::pair()?;
        send_with_descriptor(&self.relay, &serde_json::to_vec(request)?, its).map_err(failed)?;
        let mut stream = BufReader::new(ours);
        Ok((reply_on(&mut stream)?, stream))
    }

    /// `None`: it does not have the file.
    fn get(&self, hash: &str) -> Result<Option<impl Read + use<>>, ImageError> {
        let (reply, stream) = self.send(&Request::Get { sha256: hash.to_owned() })?;
        Ok(matches!(reply, Reply::Ready).then_some(stream))
    }

    fn read_from(&self, hash: &str, offset: u64) -> Result<impl Read + use<>, ImageError> {
        let mut file = self.get(hash)?.ok_or_else(|| failed("it has lost a part of the image"))?;
        io::copy(&mut file.by_ref().take(offset), &mut io::sink())?;
        Ok(file)
    }

    /// Calls `write` unless it has the file. Returns whether it did. The inner error of `write` is the stream's.
    fn put(
        &self,
        hash: &str,
        bytes: u64,
        write: impl Fn(&mut dyn Write) -> Result<io::Result<()>, ImageError>,
    ) -> Result<bool, ImageError> {
        for _ in 0..MAX_PUTS {
            let (reply, mut stream) =
                self.send(&Request::Put { sha256: hash.to_owned(), bytes })?;
            if matches!(reply, Reply::Stored) {
                return Ok(false);
            }
            // The next reply says why the relay has stopped reading.
            let _ = write(stream.get_mut())?;
            stream.get_ref().shutdown(Shutdown::Write)?;
            if matches!(reply_on(&mut stream)?, Reply::Stored) {
                return Ok(true);
            }
        }
        Err(failed("it does not take a layer"))
    }

    /// Copies what the store lacks of an image. Returns the hashes of all its files.
    pub fn copy(
        &self,
        registry: &Registry,
        architectures: &[String],
        progress: &Progress,
    ) -> Result<BTreeSet<String>, ImageError> {
        // Manifests come first. They keep the layers in the store, and registries count their downloads.
        let documents = Mutex::new(BTreeSet::new());
        let get = |kind, hash: &str| {
            lock(&documents).insert(hash.to_owned());
            if let Some(stored) = self.get(hash)? {
                return read_document(stored);
            }
            let document = registry.document(kind, hash)?;
            self.put(hash, document.len() as u64, |to| Ok(to.write_all(&document)))?;
            Ok(document)
        };
        let top = get(Document::Manifest, &registry.top_hash()?)?;
        let mut layers = BTreeMap::new();
        for architecture in architectures {
            match Manifest::follow(top.clone(), &Arch::from(architecture.as_str()), get) {
                Ok(manifest) => {
                    layers.extend(manifest.layers.into_iter().map(|it| (it.sha256.clone(), it)))
                }
                // A node of that kind finds this by itself, in the manifest.
                Err(ImageError::Platform { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        progress.begin_copy(layers.values().map(|it| it.bytes).fold(0, u64::saturating_add));
        in_parallel(layers.values().collect(), progress, |layer| {
            let write =
                |to: &mut dyn Write| layer::copy(registry.open(layer)?, layer, to, progress);
            if !self.put(&layer.sha256, layer.bytes, write)? {
                progress.advance(layer.bytes);
            }
            Ok(())
        })?;
        Ok(lock(&documents).iter().cloned().chain(layers.into_keys()).collect())
    }
}

/// An image of which the store has everything.
pub struct StoredImage {
    pub store: Store,
    pub sha256: String,
}

impl Source for StoredImage {
    fn manifest(&self) -> Result<Manifest, ImageError> {
        let get = |hash: &str| read_document(self.store.read_from(hash, 0)?);
        Manifest::follow(get(&self.sha256)?, &Arch::default(), |_, hash| get(hash))
    }

    fn open(&self, layer: &Layer) -> Result<Box<dyn Read + '_>, ImageError> {
        let hash = layer.sha256.clone();
        let open = move |offset| self.store.read_from(&hash, offset);
        Ok(Box::new(Resuming::open(Some(layer.bytes), open)?))
    }
}
