//! A certificate that the operator brings, for tools that trust another authority. It is read again
//! when its file changes.

use rustls::{
    crypto::ring::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};
use thiserror::Error;

/// A certificate can't be used.
#[derive(Debug, Error)]
pub enum CertificateError {
    /// A file can't be read.
    #[error("cannot read {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// It holds nothing of the kind.
    #[error("{} holds no {what} in PEM form: {problem}", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// What it should hold.
        what: &'static str,
        /// Why.
        problem: String,
    },
    /// The certificate is another key's.
    #[error(
        "the key in {} does not fit the certificate in {}: {problem}",
        key.display(), certificate.display()
    )]
    Apart {
        /// The certificate's file.
        certificate: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// Why.
        problem: String,
    },
}

/// The certificate of two files. Clones share it.
#[derive(Clone, Debug)]
pub struct OwnCertificate(Arc<Files>);

#[derive(Debug)]
struct Files {
    certificate: PathBuf,
    key: PathBuf,
    loaded: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    certified: Arc<CertifiedKey>,
    /// When the files were changed.
    changed: [Option<SystemTime>; 2],
}

impl OwnCertificate {
    /// Reads a certificate, with those of its authorities behind it, and its key.
    ///
    /// # Errors
    /// They can't be read, or don't fit.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, CertificateError> {
        let changed = [changed(certificate), changed(key)];
        let certified = Arc::new(read(certificate, key)?);
        let loaded = Mutex::new(Loaded { certified, changed });
        let (certificate, key) = (certificate.to_owned(), key.to_owned());
        Ok(Self(Arc::new(Files { certificate, key, loaded })))
    }

    /// The newest one. While the files are changed one after the other, or wrong, it is the former one,
    /// and `fault` hears why, once.
    pub(crate) fn newest(&self, fault: impl FnOnce(&CertificateError)) -> Arc<CertifiedKey> {
        let Files { certificate, key, loaded } = &*self.0;
        let mut loaded = loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = [changed(certificate), changed(key)];
        if changed != loaded.changed {
            loaded.changed = changed;
            match read(certificate, key) {
                Ok(certified) => loaded.certified = Arc::new(certified),
                Err(error) => fault(&error),
            }
        }
        Arc::clone(&loaded.certified)
    }
}

fn changed(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|file| file.modified()).ok()
}

fn read(certificate: &Path, key: &Path) -> Result<CertifiedKey, CertificateError> {
    let text = |path: &Path| {
        fs::read(path).map_err(|source| CertificateError::File { path: path.to_owned(), source })
    };
    let foreign = |path: &Path, what| {
        let path = path.to_owned();
        move |problem: String| CertificateError::Foreign { path, what, problem }
    };
    let (chain, private) = (text(certificate)?, text(key)?);
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&chain).collect();
    let chain = chain.map_err(|error| foreign(certificate, "certificate")(error.to_string()))?;
    if chain.is_empty() {
        return Err(foreign(certificate, "certificate")("there is none".to_owned()));
    }
    let private = PrivateKeyDer::from_pem_slice(&private)
        .map_err(|error| foreign(key, "private key")(error.to_string()))?;
    let signer = any_supported_type(&private)
        .map_err(|error| foreign(key, "private key that TLS knows")(error.to_string()))?;
    let certified = CertifiedKey::new(chain, signer);
    let apart = |error: rustls::Error| CertificateError::Apart {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        problem: error.to_string(),
    };
    certified.keys_match().map_err(apart)?;
    Ok(certified)
}
