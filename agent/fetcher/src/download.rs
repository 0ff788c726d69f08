//! From the source to a file: over HTTP, or from another file of this node.

use super::{FetchError, Proxies, Uri, budget::Budget};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use std::{fs::File, io, path::Path, sync::Arc, time::Duration};
use ureq::{
    Agent, Body,
    http::{Response, header},
    tls::{Certificate, RootCerts, TlsConfig},
};

/// The most redirects of one request.
const MAX_REDIRECTS: u32 = 10;
const NOT_MODIFIED: u16 = 304;

/// What a server says of one version of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Version {
    pub(super) etag: Option<String>,
    pub(super) last_modified: Option<String>,
    pub(super) length: Option<u64>,
}

/// What comes of asking for a newer version.
pub(super) enum Answer {
    /// There is none.
    Unchanged,
    /// The file itself, still to be read.
    New(Version, Box<Response<Body>>),
}

/// Asks servers.
pub(super) struct Client {
    agent: Agent,
    stall: Duration,
    proxies: Proxies,
}

impl Client {
    /// `stall`: how long a server may send nothing.
    pub(super) fn new(stall: Duration, proxies: Proxies) -> Self {
        // The node's own certificates: a cluster's servers are often its owner's.
        Self { agent: new_agent(stall, RootCerts::PlatformVerifier), stall, proxies }
    }

    /// Fetches a file to `target`, which is at `to`.
    pub(super) fn fetch(
        &self,
        uri: &Uri,
        to: &Path,
        target: &File,
        budget: &mut Budget,
    ) -> Result<(), FetchError> {
        if let Some(path) = uri.local()? {
            return uri.copy(path, &uri.open(path)?, to, target, budget);
        }
        match self.ask(uri, None)? {
            Answer::New(version, response) => receive(uri, &version, *response, to, target, budget),
            Answer::Unchanged => {
                Err(FetchError::Status { uri: uri.to_string(), status: NOT_MODIFIED })
            }
        }
    }

    /// Asks for a file, if it is another than the one that is known.
    pub(super) fn ask(&self, uri: &Uri, known: Option<&Version>) -> Result<Answer, FetchError> {
        let (mut address, credentials) = uri.split_credentials();
        let mut agent = self.agent.clone();
        if let Some(pem) = &uri.certificate {
            let trusted = Certificate::from_pem(pem.as_bytes());
            let trusted = vec![trusted.map_err(|error| broken(uri, &error))?];
            agent = new_agent(self.stall, RootCerts::Specific(Arc::new(trusted)));
            address = address.replacen("http://", "https://", 1);
        }
        let proxy = self.proxies.find(&address).map_err(|error| broken(uri, &error))?;
        let mut request = agent.get(&address).config().proxy(proxy).build();
        if let Some(credentials) = credentials {
            let basic = format!("Basic {}", BASE64.encode(credentials));
            request = request.header(header::AUTHORIZATION, basic);
        }
        if let Some(etag) = known.and_then(|known| known.etag.as_deref()) {
            request = request.header(header::IF_NONE_MATCH, etag);
        } else if let Some(date) = known.and_then(|known| known.last_modified.as_deref()) {
            request = request.header(header::IF_MODIFIED_SINCE, date);
        }
        let response = request.call().map_err(|error| broken(uri, &error))?;
        let status = response.status().as_u16();
        if status == NOT_MODIFIED && known.is_some() {
            return Ok(Answer::Unchanged);
        }
        if status != 200 {
            return Err(FetchError::Status { uri: uri.to_string(), status });
        }
        let text = |name| response.headers().get(name)?.to_str().ok().map(str::to_owned);
        let version = Version {
            etag: text(header::ETAG),
            last_modified: text(header::LAST_MODIFIED),
            length: response.body().content_length(),
        };
        // A server that names no versions: the length must do, as in Mesos.
        let is_same = version.length.is_some() && known == Some(&version);
        if is_same { Ok(Answer::Unchanged) } else { Ok(Answer::New(version, Box::new(response))) }
    }
}

pub(super) fn new_agent(stall: Duration, trusted: RootCerts) -> Agent {
    let config = Agent::config_builder()
        .tls_config(TlsConfig::builder().root_certs(trusted).build())
        .http_status_as_error(false)
        .max_redirects(MAX_REDIRECTS)
        .timeout_connect(Some(stall))
        .timeout_recv_response(Some(stall))
        .timeout_per_read(Some(stall))
        .user_agent(concat!("headroom-fetcher/", env!("CARGO_PKG_VERSION")))
        .build();
    config.new_agent()
}

/// Writes an answer's body to `target`, which is at `to`, and sees that it is whole.
pub(super) fn receive(
    uri: &Uri,
    version: &Version,
    response: Response<Body>,
    to: &Path,
    target: &File,
    budget: &mut Budget,
) -> Result<(), FetchError> {
    let body = response.into_body().into_reader();
    let read = |error: io::Error| broken(uri, &error);
    let received = budget.copy(uri, body, target, read, |error| uri.write(to, error))?;
    match version.length {
        Some(length) if length != received => {
            let problem = format!("the connection closed after {received} of {length} bytes");
            Err(FetchError::Network { uri: uri.to_string(), problem })
        }
        _ => Ok(()),
    }
}

fn broken(uri: &Uri, fault: &dyn std::error::Error) -> FetchError {
    FetchError::Network { uri: uri.to_string(), problem: fault.to_string() }
}
