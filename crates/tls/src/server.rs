//! The server's side: the cluster's key for our own programs, an ordinary certificate for others.

use crate::{
    Authority, Fingerprint, MEMBERS, OwnCertificate, TOOLS,
    authority::{Certified, LIFETIME},
    provider,
};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime},
    server::{
        Acceptor, AlwaysResolvesServerRawPublicKeys,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};
use std::{
    collections::BTreeMap,
    fmt, io,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

/// The first byte of a connection that begins with TLS. No method of HTTP begins so.
const HANDSHAKE: u8 = 0x16;
/// Names for which certificates are remembered. One more empties the list.
const MAX_NAMES: usize = 64;

/// Whether a connection that begins with this byte speaks TLS.
#[must_use]
pub const fn is_tls(first: u8) -> bool {
    first == HANDSHAKE
}

/// Accepts encrypted connections. Clones share everything.
#[derive(Clone)]
pub struct Server {
    members: Arc<ServerConfig>,
    tools: Arc<Tools>,
}

struct Tools {
    authority: Authority,
    own: Option<OwnCertificate>,
    on_fault: fn(&dyn fmt::Display),
    /// By name, and when each was made.
    made: Mutex<BTreeMap<String, (SystemTime, Arc<ServerConfig>)>>,
    /// The newest certificate of `own`.
    brought: Mutex<Option<(Certified, Arc<ServerConfig>)>>,
}

impl Server {
    /// `own` is shown to tools in place of the authority's certificates. `on_fault` hears why a changed
    /// one is not used.
    ///
    /// # Errors
    /// The key can't sign.
    pub fn new(
        authority: Authority,
        own: Option<OwnCertificate>,
        on_fault: fn(&dyn fmt::Display),
    ) -> Result<Self, Error> {
        let algorithms = provider().signature_verification_algorithms;
        let prover = AlwaysResolvesServerRawPublicKeys::new(authority.cluster().prover()?);
        let mut members = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(AnyKey(algorithms)))
            .with_cert_resolver(Arc::new(prover));
        speak_http(&mut members);
        // Members come together after a failover, to an allocator that knows no session of theirs. So
        // a ticket for the next connection would only cost time in this one.
        members.send_tls13_tickets = 0;
        let (made, brought) = (Mutex::default(), Mutex::default());
        let tools = Arc::new(Tools { authority, own, on_fault, made, brought });
        Ok(Self { members: Arc::new(members), tools })
    }

    /// Encrypts a connection to `address`. Returns the client's key, if it is one of our programs: the
    /// caller decides what the key may do.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn accept<S>(
        &self,
        stream: S,
        address: IpAddr,
    ) -> io::Result<(TlsStream<S>, Option<Fingerprint>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let asked = start.client_hello().server_name().map(str::to_owned);
        if asked.as_deref() == Some(MEMBERS) {
            let stream = start.into_stream(Arc::clone(&self.members)).await?;
            let keys = stream.get_ref().1.peer_certificates();
            let key = keys.and_then(|keys| keys.first()).map(|key| Fingerprint::of(key));
            return Ok((stream, key));
        }
        let name = asked.unwrap_or_else(|| address.to_canonical().to_string());
        let config = self.tools.config(&name, SystemTime::now()).map_err(io::Error::other)?;
        Ok((start.into_stream(config).await?, None))
    }

    /// The authority of the certificates for tools.
    #[must_use]
    pub fn authority(&self) -> &Authority {
        &self.tools.authority
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Server({:?})", self.tools.authority.cluster())
    }
}

impl Tools {
    fn config(&self, name: &str, now: SystemTime) -> Result<Arc<ServerConfig>, Error> {
        if name != TOOLS
            && let Some(own) = &self.own
        {
            return self.brought(own);
        }
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((since, config)) = made.get(name)
            && now.duration_since(*since).is_ok_and(|age| age < LIFETIME / 3)
        {
            return Ok(Arc::clone(config));
        }
        let config = ordinary(Arc::new(self.authority.certify(name, now)?))?;
        if made.len() >= MAX_NAMES {
            made.clear();
        }
        made.insert(name.to_owned(), (now, Arc::clone(&config)));
        Ok(config)
    }

    fn brought(&self, own: &OwnCertificate) -> Result<Arc<ServerConfig>, Error> {
        let newest = own.newest(|error| (self.on_fault)(error));
        let mut brought = self.brought.lock().unwrap_or_else(PoisonError::into_inner);
        match &*brought {
            Some((known, config)) if Arc::ptr_eq(known, &newest) => Ok(Arc::clone(config)),
            _ => {
                let config = ordinary(Arc::clone(&newest))?;
                *brought = Some((newest, Arc::clone(&config)));
                Ok(config)
            }
        }
    }
}

fn ordinary(certified: Arc<CertifiedKey>) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    speak_http(&mut config);
    Ok(Arc::new(config))
}

fn speak_http(config: &mut ServerConfig) {
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
}

/// Lets every client prove its key.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("members speak TLS 1.3".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        public_key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let public_key = SubjectPublicKeyInfoDer::from(public_key.as_ref());
        verify_tls13_signature_with_raw_key(message, &public_key, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, Trust};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    async fn meet(server: &Server, trust: &Trust) -> io::Result<Option<Fingerprint>> {
        let (near, far) = duplex(1 << 16);
        let address = "127.0.0.1".parse().expect("an address");
        let served = async {
            let (mut stream, key) = server.accept(far, address).await?;
            stream.write_all(b"hello").await?;
            stream.flush().await?;
            Ok::<_, io::Error>(key)
        };
        let called = async {
            let mut stream = trust.connect(near).await?;
            let mut said = [0; 5];
            stream.read_exact(&mut said).await?;
            Ok::<_, io::Error>(said)
        };
        let (served, called) = tokio::join!(served, called);
        assert_eq!(&called?, b"hello");
        served
    }

    #[tokio::test]
    async fn both_ends_prove_their_keys_and_no_date_counts() {
        let (cluster, member) = (Key::new().expect("a key"), Key::new().expect("a key"));
        let authority = Authority::new(cluster.clone()).expect("an authority");
        let server = Server::new(authority, None, |_| {}).expect("a server");
        let trust = Trust::new(cluster.fingerprint(), member.clone()).expect("trust");
        let key = meet(&server, &trust).await.expect("a connection");
        assert_eq!(key, Some(member.fingerprint()));
        let other = Trust::new(member.fingerprint(), member).expect("trust");
        assert!(meet(&server, &other).await.is_err(), "it has proved another key");
    }
}
