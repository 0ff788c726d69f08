//! Connections to masters, plain or encrypted. Encrypted ones prove a certificate for the master's name
//! or address.

use std::{
    env,
    error::Error,
    io,
    path::PathBuf,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use hyper::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection, HttpConnector},
    rt::TokioIo,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tower::Service;

/// The file that `headroom ca` prints. Whoever names it wants encryption.
const HEADROOM_CA: &str = "HEADROOM_CA";
/// As users of Mesos' own library have it.
const MESOS_CA: &str = "LIBPROCESS_SSL_CA_FILE";
const MESOS_ENABLED: &str = "LIBPROCESS_SSL_ENABLED";

fn file(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Whether masters without a scheme are asked encrypted.
pub(crate) fn is_default() -> bool {
    let is_enabled = env::var(MESOS_ENABLED).is_ok_and(|value| value == "true" || value == "1");
    is_enabled || file(HEADROOM_CA).is_some()
}

/// Trusts the certificates of the named file alone, or else those of the system.
fn config() -> Result<ClientConfig, Box<dyn Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    match file(HEADROOM_CA).or_else(|| file(MESOS_CA)) {
        Some(path) => {
            let of_file = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
            let found = CertificateDer::pem_file_iter(&path).map_err(|error| of_file(&error))?;
            for certificate in found {
                let added = roots.add(certificate.map_err(|error| of_file(&error))?);
                added.map_err(|error| of_file(&error))?;
            }
            if roots.is_empty() {
                return Err(of_file(&"it has no certificate").into());
            }
        }
        None => {
            // Those that can't be read don't count.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[derive(Clone)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    /// Unless all masters are asked unencrypted.
    tls: Option<TlsConnector>,
}

impl Connector {
    pub(crate) fn new(mut tcp: HttpConnector, encrypts: bool) -> io::Result<Self> {
        tcp.enforce_http(false);
        let config = encrypts.then(config).transpose().map_err(io::Error::other)?;
        Ok(Self { tcp, tls: config.map(|config| Arc::new(config).into()) })
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let (tls, connecting) = (self.tls.clone(), self.tcp.call(to.clone()));
        Box::pin(async move {
            let stream = connecting.await?.into_inner();
            if to.scheme_str() != Some("https") {
                return Ok(TokioIo::new(Socket(Box::new(stream))));
            }
            let tls = tls.ok_or("an unencrypted master redirects to an encrypted one")?;
            let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned())?;
            Ok(TokioIo::new(Socket(Box::new(tls.connect(name, stream).await?))))
        })
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection to a master.
pub(crate) struct Socket(Box<dyn Stream>);

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
