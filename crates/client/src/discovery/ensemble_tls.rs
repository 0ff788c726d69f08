//! How connections to an ensemble are secured, as the URL says after `?`:
//! `zks://USER:PASSWORD@HOST:2281/PATH?ca=FILE&cert=FILE&key=FILE&auth=sasl`.

use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use std::{collections::BTreeMap, fs};
use zookeeper_client::{Client, Connector, Error, SaslOptions};

const FORM: &str = "write zks://HOST:2281,HOST:2281/PATH?ca=FILE, and &cert=FILE&key=FILE if the ensemble asks for a certificate";
const NOT_BUILT: &str =
    "zks:// needs the feature `zookeeper-tls`: build without --no-default-features";

/// What the URL says beside members, path and credentials.
#[derive(PartialEq, Eq)]
pub(crate) struct Security {
    /// None: connections are not encrypted.
    tls: Option<Tls>,
    /// Credentials are for SASL (DIGEST-MD5), not for ZooKeeper's own scheme.
    pub(crate) has_sasl: bool,
}

/// Certificates and a key, as PEM texts.
#[derive(PartialEq, Eq)]
struct Tls {
    /// The authority that has signed the members' certificates.
    ca: String,
    /// The own certificate and its key.
    identity: Option<(String, String)>,
}

impl Security {
    /// Reads the options, and the files that they name.
    pub(crate) fn read(query: &str, is_encrypted: bool) -> Result<Self, String> {
        let (mut has_sasl, mut files) = (false, BTreeMap::new());
        for option in query.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("auth", "sasl")) => has_sasl = true,
                Some((name @ ("ca" | "cert" | "key"), path)) if is_encrypted => {
                    let text = fs::read_to_string(path);
                    files.insert(name, text.map_err(|error| format!("{path}: {error}"))?);
                }
                _ => return Err(format!("{option:?} is not an option; {FORM}")),
            }
        }
        let tls = is_encrypted.then(|| Tls::of(files)).transpose()?;
        Ok(Self { tls, has_sasl })
    }

    pub(crate) const fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// For a connection beside those of the client. None: connections are not encrypted.
    pub(crate) fn config(&self) -> Option<ClientConfig> {
        self.tls.as_ref().and_then(Tls::config)
    }

    /// Opens a session. `credentials`: `user:password`.
    pub(crate) async fn connect(
        &self,
        mut connector: Connector,
        members: &str,
        credentials: Option<&str>,
    ) -> Result<Client, Error> {
        if let Some(credentials) = credentials {
            connector = match credentials.split_once(':').filter(|_| self.has_sasl) {
                Some((user, password)) => connector
                    .with_sasl(SaslOptions::digest_md5(user.to_owned(), password.to_owned())),
                None => connector.with_auth("digest", credentials.as_bytes()),
            };
        }
        match &self.tls {
            #[cfg(feature = "zookeeper-tls")]
            Some(tls) => connector.with_tls(tls.options()?).secure_connect(members).await,
            #[cfg(not(feature = "zookeeper-tls"))]
            Some(_) => Err(Error::BadArguments(&NOT_BUILT)),
            None => connector.connect(members).await,
        }
    }
}

impl Tls {
    fn of(mut files: BTreeMap<&str, String>) -> Result<Self, String> {
        let missing = || format!("the certificate of the members' authority is missing; {FORM}");
        let ca = files.remove("ca").ok_or_else(missing)?;
        let identity = match (files.remove("cert"), files.remove("key")) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            _ => return Err(format!("a certificate needs its key; {FORM}")),
        };
        let tls = Self { ca, identity };
        #[cfg(feature = "zookeeper-tls")]
        let _ = tls.options().map_err(|error| error.to_string())?;
        cfg!(feature = "zookeeper-tls").then_some(tls).ok_or_else(|| NOT_BUILT.to_owned())
    }

    /// None: [`Self::options`] refuses the same texts.
    fn config(&self) -> Option<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.ca));
        let config = ClientConfig::builder().with_root_certificates(roots);
        let Some((cert, key)) = &self.identity else { return Some(config.with_no_client_auth()) };
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?;
        config.with_client_auth_cert(certificates(cert).collect(), key).ok()
    }

    #[cfg(feature = "zookeeper-tls")]
    fn options(&self) -> Result<zookeeper_client::TlsOptions, Error> {
        // The client's library brings a second provider, so rustls would not choose one by itself.
        // An error means that one is installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let options = zookeeper_client::TlsOptions::new().with_pem_ca(&self.ca)?;
        match &self.identity {
            Some((cert, key)) => options.with_pem_identity(cert, key),
            None => Ok(options),
        }
    }
}

fn certificates(pem: &str) -> impl Iterator<Item = CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).filter_map(Result::ok)
}
