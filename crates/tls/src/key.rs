//! Private keys, and the files that hold them.

use crate::Fingerprint;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PublicKeyData as _};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer},
    sign::CertifiedKey,
};
use std::{
    fmt,
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use thiserror::Error;

/// What stands before the seed in a private key for Ed25519 (RFC 8410, section 7).
const ED25519_DOCUMENT: [u8; 16] =
    [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// A private key (ECDSA on P-256, which all TLS libraries know). Clones share it.
#[derive(Clone)]
pub struct Key(pub(crate) Arc<KeyPair>);

/// A key can't be used.
#[derive(Debug, Error)]
pub enum KeyError {
    /// Nothing can be encrypted.
    #[error("the system gives no random numbers")]
    NoRandomNumbers,
    /// The file can't be read or written.
    #[error("the key {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// It holds no such key.
    #[error("{} holds no private key (PEM, ECDSA P-256): {problem}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Why.
        problem: String,
    },
    /// The text is no key.
    #[error("this is no private key (PEM, ECDSA P-256): {0}")]
    Text(String),
    /// The system has no random numbers.
    #[error("cannot create a key: {0}")]
    New(String),
}

impl Key {
    /// A new key.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn new() -> Result<Self, KeyError> {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256);
        Ok(Self(Arc::new(pair.map_err(|error| KeyError::New(error.to_string()))?)))
    }

    /// The key that a secret stands for. So a program that has only a token can prove it without telling
    /// it.
    ///
    /// # Errors
    /// Never, unless a library changes.
    pub fn of_secret(secret: &str) -> Result<Self, KeyError> {
        let Fingerprint(seed) = Fingerprint::of(format!("headroom key {secret}").as_bytes());
        let document = [&ED25519_DOCUMENT[..], &seed].concat();
        let document = PrivatePkcs8KeyDer::from(document);
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&document, &PKCS_ED25519);
        Ok(Self(Arc::new(pair.map_err(|error| KeyError::New(error.to_string()))?)))
    }

    /// Reads the form of [`Key::pem`].
    ///
    /// # Errors
    /// It is no such key.
    pub fn from_pem(pem: &str) -> Result<Self, KeyError> {
        let pair = KeyPair::from_pem_and_sign_algo(pem, &PKCS_ECDSA_P256_SHA256);
        Ok(Self(Arc::new(pair.map_err(|error| KeyError::Text(error.to_string()))?)))
    }

    /// The key as text. Whoever has it is whoever the key proves.
    #[must_use]
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Reads the key of a file. `None`: there is no file.
    ///
    /// # Errors
    /// The file can't be read, or holds no key.
    pub fn load(path: &Path) -> Result<Option<Self>, KeyError> {
        let pem = match fs::read_to_string(path) {
            Ok(pem) => pem,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(KeyError::File { path: path.to_owned(), source }),
        };
        let damaged = |error: KeyError| KeyError::Damaged {
            path: path.to_owned(),
            problem: error.to_string(),
        };
        Self::from_pem(&pem).map(Some).map_err(damaged)
    }

    /// The key of a file, which is made if there is none.
    ///
    /// # Errors
    /// As [`Key::load`] and [`Key::save`].
    pub fn load_or_make(path: &Path) -> Result<Self, KeyError> {
        if let Some(key) = Self::load(path)? {
            return Ok(key);
        }
        let key = Self::new()?;
        key.save(path)?;
        Ok(key)
    }

    /// Writes the key to a file that only its owner reads. A crash leaves the former file or this one.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn save(&self, path: &Path) -> Result<(), KeyError> {
        let failed = |source| KeyError::File { path: path.to_owned(), source };
        replace_private(path, self.pem().as_bytes()).map_err(failed)
    }

    /// The SHA-256 of the public key.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.0.subject_public_key_info())
    }

    /// The raw public key, and the means to prove it.
    pub(crate) fn prover(&self) -> Result<Arc<CertifiedKey>, rustls::Error> {
        let public = CertificateDer::from(self.0.subject_public_key_info());
        Ok(Arc::new(CertifiedKey::new(vec![public], self.signer()?)))
    }

    pub(crate) fn signer(&self) -> Result<Arc<dyn rustls::sign::SigningKey>, rustls::Error> {
        let private = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(self.0.serialize_der()));
        rustls::crypto::ring::sign::any_supported_type(&private)
    }
}

/// Writes a file that only its owner reads, and puts it in the place of the former one. It follows no
/// symbolic link there, and a crash leaves the former file or this one.
///
/// # Errors
/// The file can't be written.
pub fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let new = PathBuf::from(name);
    // A file that is left over may have other permissions.
    let _ = fs::remove_file(&new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&new, path)).inspect_err(|_| _ = fs::remove_file(&new))?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    fs::File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.fingerprint())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_key_is_made_once_and_only_its_owner_reads_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("cluster.key");
        assert!(Key::load(&path).expect("no fault").is_none());
        let made = Key::load_or_make(&path).expect("a key");
        let again = Key::load_or_make(&path).expect("the same key");
        assert_eq!(made.fingerprint(), again.fingerprint());
        let mode = fs::metadata(&path).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(!format!("{made:?}").contains("PRIVATE"));
        let [one, same, other] =
            ["a", "a", "b"].map(|secret| Key::of_secret(secret).expect("a key"));
        assert_eq!(one.fingerprint(), same.fingerprint());
        assert_ne!(one.fingerprint(), other.fingerprint());
        fs::write(&path, "no key").expect("written");
        let fault = Key::load_or_make(&path).expect_err("a fault").to_string();
        assert!(fault.contains("cluster.key"), "{fault}");
    }
}
