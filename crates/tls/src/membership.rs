//! What a member keeps: its key, whose cluster it belongs to, and where that is.

use crate::{Fingerprint, Key, KeyError, Trust, key::replace_private};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use thiserror::Error;

/// The files, in a directory of the member's choice.
const FILE: &str = "membership.json";
const KEY: &str = "member.key";
/// Format 1 has the same fields. A higher one is refused.
const FORMAT: u32 = 2;

/// Whose member somebody is. The file holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    format: u32,
    /// The allocators' addresses, as a person would give them.
    pub allocators: String,
    /// The cluster's key.
    pub cluster: Fingerprint,
    /// The person's name; empty: a node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

/// A membership can't be used.
#[derive(Debug, Error)]
pub enum MembershipError {
    /// The key can't be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The file can't be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is no membership.
    #[error(
        "{} is damaged ({problem}); join again with a new `headroom invite` to replace it", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        problem: String,
    },
    /// A later release wrote it.
    #[error("{} was written by a later release; use that one", .0.display())]
    Newer(PathBuf),
    /// The key can't prove itself.
    #[error("the key in {} can't be used: {source}", path.display())]
    Useless {
        /// The directory.
        path: PathBuf,
        /// Why.
        source: rustls::Error,
    },
}

impl Membership {
    /// A membership of the cluster with this key.
    #[must_use]
    pub const fn new(allocators: String, cluster: Fingerprint, name: String) -> Self {
        Self { format: FORMAT, allocators, cluster, name }
    }

    /// Reads the membership of a directory. `None`: there is none.
    ///
    /// # Errors
    /// It can't be read.
    pub fn load(directory: &Path) -> Result<Option<Self>, MembershipError> {
        let path = directory.join(FILE);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(MembershipError::File { path, source }),
        };
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }
        if serde_json::from_slice(&text).is_ok_and(|Format { format }| format > FORMAT) {
            return Err(MembershipError::Newer(path));
        }
        let damaged = |error: serde_json::Error| MembershipError::Damaged {
            path: path.clone(),
            problem: error.to_string(),
        };
        serde_json::from_slice(&text).map(Some).map_err(damaged)
    }

    /// Stores it in a directory, in place of a former one.
    ///
    /// # Errors
    /// It can't be written.
    pub fn save(&self, directory: &Path) -> Result<(), MembershipError> {
        let path = directory.join(FILE);
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other);
        let written = text.and_then(|text| replace_private(&path, &text));
        written.map_err(|source| MembershipError::File { path, source })
    }

    /// Ends the membership of a directory. The key stays, for the next one.
    ///
    /// # Errors
    /// The file can't be removed.
    pub fn forget(directory: &Path) -> Result<(), MembershipError> {
        let path = directory.join(FILE);
        match fs::remove_file(&path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(MembershipError::File { path, source })
            }
            _ => Ok(()),
        }
    }

    /// The member's own key, which is made at the first use.
    ///
    /// # Errors
    /// It can't be read or written.
    pub fn key(directory: &Path) -> Result<Key, KeyError> {
        Key::load_or_make(&directory.join(KEY))
    }

    /// The member's own key. `None`: its file is missing.
    ///
    /// # Errors
    /// It can't be read.
    pub fn stored_key(directory: &Path) -> Result<Option<Key>, KeyError> {
        Key::load(&directory.join(KEY))
    }

    /// Replaces the member's key.
    ///
    /// # Errors
    /// It can't be written.
    pub fn replace_key(directory: &Path, key: &Key) -> Result<(), KeyError> {
        key.save(&directory.join(KEY))
    }

    /// Whom this member trusts, and how it proves itself.
    ///
    /// # Errors
    /// The key can't be used.
    pub fn trust(&self, directory: &Path) -> Result<Trust, MembershipError> {
        let trust = Trust::new(self.cluster, Self::key(directory)?);
        trust.map_err(|source| MembershipError::Useless { path: directory.to_owned(), source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Authority, OwnCertificate, Server};
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use tokio::io::duplex;

    /// No certificate and no clock counts between members and allocators.
    #[tokio::test]
    async fn a_member_gets_in_after_years_and_past_an_outdated_certificate() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        let own = KeyPair::generate().expect("a key");
        let mut outdated = CertificateParams::new(vec!["node1".to_owned()]).expect("a name");
        outdated.not_before = date_time_ymd(1990, 1, 1);
        outdated.not_after = date_time_ymd(1991, 1, 1);
        let outdated = outdated.self_signed(&own).expect("a certificate").pem();
        let [certificate, key] = ["own.pem", "own.key"].map(|name| directory.join(name));
        fs::write(&certificate, outdated).expect("written");
        fs::write(&key, own.serialize_pem()).expect("written");
        let certificate = OwnCertificate::load(&certificate, &key).expect("a certificate");

        let cluster = Key::new().expect("a key");
        let authority = Authority::new(cluster.clone()).expect("an authority");
        let server = Server::new(authority, Some(certificate), |_| {}).expect("a server");
        let joined = Membership::new("node1".to_owned(), cluster.fingerprint(), String::new());
        joined.save(directory).expect("saved");
        let stored = Membership::load(directory).expect("no fault").expect("a membership");
        let trust = stored.trust(directory).expect("trust");
        let (near, far) = duplex(1 << 16);
        let address = [127, 0, 0, 1].into();
        let (called, served) = tokio::join!(trust.connect(near), server.accept(far, address));
        called.expect("a connection");
        assert_eq!(served.expect("a connection").1, Some(trust.key().fingerprint()));
    }

    #[test]
    fn a_membership_comes_back_and_a_damaged_one_says_what_to_do() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        assert!(Membership::load(directory).expect("no fault").is_none());
        let cluster = Fingerprint::of(b"a key");
        let membership = Membership::new("10.0.0.1:5050".to_owned(), cluster, String::new());
        membership.save(directory).expect("saved");
        assert_eq!(Membership::load(directory).expect("no fault"), Some(membership.clone()));
        let trust = membership.trust(directory).expect("trust");
        assert_eq!(
            trust.key().fingerprint(),
            Membership::key(directory).expect("a key").fingerprint()
        );
        fs::write(directory.join(FILE), "{").expect("written");
        let fault = Membership::load(directory).expect_err("a fault").to_string();
        assert!(fault.contains("headroom invite"), "{fault}");
        fs::write(directory.join(FILE), r#"{"format":9}"#).expect("written");
        assert!(matches!(Membership::load(directory), Err(MembershipError::Newer(_))));
        Membership::forget(directory).expect("forgotten");
        assert!(Membership::load(directory).expect("no fault").is_none());
    }
}
