//! Connections to allocators that prove the cluster's key.

use crate::{Fingerprint, Key, MEMBERS, provider};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        AlwaysResolvesClientRawPublicKeys, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    version::TLS13,
};
use std::{fmt, io, sync::Arc};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// Whom a program trusts, and how it proves itself. Clones share it.
#[derive(Clone)]
pub struct Trust {
    cluster: Fingerprint,
    key: Key,
    config: Arc<ClientConfig>,
}

impl Trust {
    /// Trusts only who proves the key of `cluster`, and proves `key` to it.
    ///
    /// # Errors
    /// The key can't sign.
    pub fn new(cluster: Fingerprint, key: Key) -> Result<Self, Error> {
        let algorithms = provider().signature_verification_algorithms;
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Pinned { cluster, algorithms }))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                key.prover()?,
            )));
        // Allocators send no tickets.
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { cluster, key, config: Arc::new(config) })
    }

    /// The cluster's key.
    #[must_use]
    pub const fn cluster(&self) -> Fingerprint {
        self.cluster
    }

    /// The own key.
    #[must_use]
    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// Encrypts a connection, once the other end has proved the cluster's key.
    ///
    /// # Errors
    /// It can't.
    pub async fn connect<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(MEMBERS).map_err(io::Error::other)?;
        let connected = TlsConnector::from(Arc::clone(&self.config)).connect(name, stream).await;
        connected.map_err(|error| match is_other_key(&error) {
            true => io::Error::new(io::ErrorKind::InvalidData, OtherKey),
            false => error,
        })
    }
}

/// Somebody else answers there, or the cluster's key was replaced.
#[derive(Debug, thiserror::Error)]
#[error("it proves another key")]
struct OtherKey;

fn is_other_key(error: &io::Error) -> bool {
    let refusal = Error::from(CertificateError::ApplicationVerificationFailure);
    error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) == Some(&refusal)
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trust({} as {})", self.cluster, self.key.fingerprint())
    }
}

/// Accepts one public key, whatever the date and the name.
#[derive(Debug)]
struct Pinned {
    cluster: Fingerprint,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        public_key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if Fingerprint::of(public_key) == self.cluster {
            return Ok(ServerCertVerified::assertion());
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        public_key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let public_key = SubjectPublicKeyInfoDer::from(public_key.as_ref());
        verify_tls13_signature_with_raw_key(message, &public_key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("members speak TLS 1.3".to_owned()))
    }
}
