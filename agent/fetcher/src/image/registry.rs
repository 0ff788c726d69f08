//! Reads from a registry, by the OCI distribution specification and Docker's token authentication.

mod endpoint;
mod login;

pub use login::Login;

use super::{
    error::ImageError,
    manifest::{Document, Layer, Manifest, Source, check_document, read_document},
    resume::Resuming,
};
use crate::Fetch;
use endpoint::{Endpoint, header_of};
use headroom_proto::images::{Reference, is_sha256};
use headroom_server::store::sha256;
use oci_spec::image::Arch;
use std::{
    io::{self, Read},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use ureq::{
    Body,
    http::{Method, Response, StatusCode},
};

pub struct Registry {
    reference: Reference,
    own: Endpoint,
    /// It gets no login.
    mirror: Option<Endpoint>,
    has_mirror_failed: AtomicBool,
}

impl Registry {
    pub fn new(reference: &str, login: Option<Login>, fetch: &Fetch) -> Result<Self, ImageError> {
        let reference: Reference = reference.parse()?;
        let endpoint =
            |origin: &str, login| Endpoint::new(origin, &reference.repository, login, fetch);
        let mirror = fetch.registry_mirror.as_ref().filter(|_| reference.is_at_docker_hub());
        Ok(Self {
            own: endpoint(&reference.origin, login),
            mirror: mirror.map(|origin| endpoint(origin.trim_end_matches('/'), None)),
            has_mirror_failed: AtomicBool::new(false),
            reference,
        })
    }

    /// Asks for the hash of the image. Docker Hub does not count a HEAD request as a pull.
    pub fn resolve(&self) -> Result<String, ImageError> {
        let pinned = self.reference.sha256.as_ref();
        let name =
            pinned.map_or_else(|| self.reference.tag.clone(), |hash| format!("sha256:{hash}"));
        let path = format!("manifests/{name}");
        match self.call(&Method::HEAD, &path, 0) {
            Ok(answer) => {
                let named = header_of(&answer, "docker-content-digest").strip_prefix("sha256:");
                if let Some(hash) = pinned.map(String::as_str).or(named).filter(|it| is_sha256(it))
                {
                    return Ok(hash.to_owned());
                }
            }
            // Some registries refuse the method, and only an answer to GET has a reason.
            Err(ImageError::Status { status: 400..=499 | 501, .. }) => {}
            Err(error) => return Err(error),
        }
        let manifest = self.read_small(&path)?;
        pinned.cloned().map_or_else(|| Ok(sha256(&*manifest)?), Ok)
    }

    /// That of the reference, or else what its tag means now.
    pub(super) fn top_hash(&self) -> Result<String, ImageError> {
        self.reference.sha256.clone().map_or_else(|| self.resolve(), Ok)
    }

    pub(super) fn document(&self, kind: Document, hash: &str) -> Result<Vec<u8>, ImageError> {
        let folder = match kind {
            Document::Manifest => "manifests",
            Document::Config => "blobs",
        };
        let document = self.read_small(&format!("{folder}/sha256:{hash}"))?;
        check_document(hash, &document).map(|()| document)
    }

    fn read_small(&self, path: &str) -> Result<Vec<u8>, ImageError> {
        read_document(Resuming::open(None, |offset| self.read_from(path, offset))?)
    }

    fn read_from(&self, path: &str, offset: u64) -> Result<impl Read + use<>, ImageError> {
        let answer = self.call(&Method::GET, path, offset)?;
        // A server need not support ranges.
        let skipped = if answer.status() == StatusCode::PARTIAL_CONTENT { 0 } else { offset };
        let mut body = answer.into_body().into_reader();
        let skip = io::copy(&mut body.by_ref().take(skipped), &mut io::sink());
        skip.map(|_| body).map_err(|error| ImageError::Interrupted(error.to_string()))
    }

    fn call(&self, method: &Method, path: &str, offset: u64) -> Result<Response<Body>, ImageError> {
        if let Some(mirror) = self.mirror.as_ref().filter(|_| !self.has_mirror_failed.load(Relaxed))
        {
            match mirror.call(method, path, offset) {
                Ok(answer) => return Ok(answer),
                Err(_) => self.has_mirror_failed.store(true, Relaxed),
            }
        }
        self.own.call(method, path, offset)
    }
}

impl Source for Registry {
    fn manifest(&self) -> Result<Manifest, ImageError> {
        let top = self.document(Document::Manifest, &self.top_hash()?)?;
        Manifest::follow(top, &Arch::default(), |kind, hash| self.document(kind, hash))
    }

    fn open(&self, layer: &Layer) -> Result<Box<dyn Read + '_>, ImageError> {
        let path = format!("blobs/sha256:{}", layer.sha256);
        let open = move |offset| self.read_from(&path, offset);
        Ok(Box::new(Resuming::open(Some(layer.bytes), open)?))
    }
}
