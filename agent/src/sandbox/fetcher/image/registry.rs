//! Reads from a registry, by the OCI distribution specification and Docker's token authentication.

use super::{
    error::ImageError,
    manifest::{Document, Layer, Manifest, Source, check_hash, read_document},
};
use crate::{
    sandbox::fetcher::{Fetch, Proxies, download::new_agent},
    sys::mutex::lock,
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_proto::images::{Reference, is_sha256};
use headroom_server::store::sha256;
use serde::{Deserialize, Serialize};
use std::{
    io::{ErrorKind, Read},
    sync::Mutex,
    thread::sleep,
    time::Duration,
};
use ureq::{
    Agent, Body, RequestBuilder, ResponseExt as _,
    config::RedirectAuthHeaders,
    http::{Method, Response, header},
    tls::RootCerts,
};

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";
/// The pauses before a request is repeated to a registry that is overloaded.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Login {
    Password { user: String, password: String },
    RefreshToken(String),
}

pub(crate) struct Registry {
    reference: Reference,
    login: Option<Login>,
    agent: Agent,
    proxies: Proxies,
    /// The header's value, once the registry has asked for one.
    authorization: Mutex<Option<String>>,
}

impl Registry {
    pub(crate) fn new(
        reference: &str,
        login: Option<Login>,
        fetch: &Fetch,
    ) -> Result<Self, ImageError> {
        Ok(Self {
            reference: reference.parse()?,
            login,
            agent: new_agent(fetch.stall(), RootCerts::PlatformVerifier),
            proxies: fetch.proxies.clone(),
            authorization: Mutex::default(),
        })
    }

    /// The hash that the tag has now. Docker Hub does not count a HEAD request as a pull.
    pub(crate) fn resolve(&self) -> Result<String, ImageError> {
        let path = format!("manifests/{}", self.reference.tag);
        let answer = self.call(&Method::HEAD, &path)?;
        match text_of(&answer, "docker-content-digest").strip_prefix("sha256:") {
            Some(hash) if is_sha256(hash) => Ok(hash.to_owned()),
            _ => Ok(sha256(&*read_document(self.get(&path)?)?)?),
        }
    }

    fn get(&self, path: &str) -> Result<impl Read + use<>, ImageError> {
        Ok(self.call(&Method::GET, path)?.into_body().into_reader())
    }

    fn call(&self, method: &Method, path: &str) -> Result<Response<Body>, ImageError> {
        let url = format!("{}/v2/{}/{path}", self.reference.origin, self.reference.repository);
        let (mut pauses, mut may_authenticate) = (RETRY_PAUSES.into_iter(), true);
        loop {
            let request =
                if method == Method::HEAD { self.agent.head(&url) } else { self.agent.get(&url) };
            let authorization = lock(&self.authorization).clone();
            let request =
                self.prepare(request, &url, authorization)?.header(header::ACCEPT, MANIFEST_TYPES);
            let answer = request.call().map_err(|error| self.unreachable(&error))?;
            match answer.status().as_u16() {
                200 => return Ok(answer),
                // A token may also have expired since the last request. The target of a redirect gets no login.
                401 if std::mem::take(&mut may_authenticate) && *answer.get_uri() == *url => {
                    let authorization = self.authenticate(text_of(&answer, "www-authenticate"))?;
                    *lock(&self.authorization) = Some(authorization);
                }
                status @ (429 | 502..=504) => {
                    sleep(pauses.next().ok_or_else(|| self.refusal(status))?)
                }
                status => return Err(self.refusal(status)),
            }
        }
    }

    fn prepare<B>(
        &self,
        request: RequestBuilder<B>,
        url: &str,
        authorization: Option<String>,
    ) -> Result<RequestBuilder<B>, ImageError> {
        let proxy = self.proxies.find(url).map_err(|error| self.unreachable(&error))?;
        let request = request
            .config()
            .proxy(proxy)
            .redirect_auth_headers(RedirectAuthHeaders::SameHost)
            .build();
        Ok(authorization
            .into_iter()
            .fold(request, |request, value| request.header(header::AUTHORIZATION, value)))
    }

    /// The value of `Authorization` that answers a challenge.
    fn authenticate(&self, challenge: &str) -> Result<String, ImageError> {
        let basic = match &self.login {
            Some(Login::Password { user, password }) => {
                Some(format!("Basic {}", BASE64.encode(format!("{user}:{password}"))))
            }
            _ => None,
        };
        let Some(realm) = bearer_parameter(challenge, "realm") else {
            return basic.ok_or_else(|| self.refusal(401));
        };
        if self.login.is_some()
            && self.reference.origin.starts_with("https:")
            && !realm.starts_with("https:")
        {
            return Err(ImageError::InsecureRealm(realm.to_owned()));
        }
        let scope = format!("repository:{}:pull", self.reference.repository);
        let service = bearer_parameter(challenge, "service").map(|service| ("service", service));
        let fields = service.into_iter().chain([("scope", &*scope)]);
        let answer = match &self.login {
            Some(Login::RefreshToken(token)) => {
                let grant = [
                    ("grant_type", "refresh_token"),
                    ("client_id", "headroom"),
                    ("refresh_token", token),
                ];
                self.prepare(self.agent.post(realm), realm, None)?.send_form(fields.chain(grant))
            }
            _ => self.prepare(self.agent.get(realm), realm, basic)?.query_pairs(fields).call(),
        };
        let answer = answer.map_err(|error| self.unreachable(&error))?;
        if answer.status() != 200 {
            return Err(self.refusal(answer.status().as_u16()));
        }
        let body: serde_json::Value =
            serde_json::from_slice(&read_document(answer.into_body().into_reader())?)?;
        let token = body["token"].as_str().or(body["access_token"].as_str());
        token.map(|token| format!("Bearer {token}")).ok_or_else(|| self.refusal(401))
    }

    const fn refusal(&self, status: u16) -> ImageError {
        match status {
            401 | 403 if self.login.is_some() => ImageError::LoginRefused(status),
            401 | 403 => ImageError::NeedsLogin(status),
            404 => ImageError::NotFound,
            429 => ImageError::RateLimited,
            _ => ImageError::Status(status),
        }
    }

    fn unreachable(&self, error: &ureq::Error) -> ImageError {
        let (origin, problem) = (self.reference.origin.clone(), error.to_string());
        match error {
            ureq::Error::Rustls(_) | ureq::Error::Tls(_) => ImageError::Tls { origin, problem },
            ureq::Error::Io(error) if error.kind() == ErrorKind::InvalidData => {
                ImageError::Tls { origin, problem }
            }
            _ => ImageError::Unreachable { origin, problem },
        }
    }
}

impl Source for Registry {
    fn manifest(&self) -> Result<Manifest, ImageError> {
        let get = |kind, hash: &str| match kind {
            Document::Manifest => read_document(self.get(&format!("manifests/sha256:{hash}"))?),
            Document::Config => read_document(self.get(&format!("blobs/sha256:{hash}"))?),
        };
        let hash = self.reference.sha256.clone().map_or_else(|| self.resolve(), Ok)?;
        let top = get(Document::Manifest, &hash)?;
        check_hash(&hash, sha256(&*top)?)?;
        Manifest::follow(top, get)
    }

    fn open(&self, layer: &Layer) -> Result<Box<dyn Read + '_>, ImageError> {
        Ok(Box::new(self.get(&format!("blobs/sha256:{}", layer.sha256))?))
    }
}

fn text_of<'a>(answer: &'a Response<Body>, header: &str) -> &'a str {
    answer.headers().get(header).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A value in `Bearer realm="https://auth.example",service=registry`.
fn bearer_parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    let (_, mut rest) =
        challenge.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))?;
    loop {
        let (key, after) = rest.trim_start_matches([',', ' ']).split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_once(',').unwrap_or((after, "")),
        };
        if key.eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_may_have_commas_in_quotes_and_values_without() {
        let challenge =
            r#"bearer scope="repository:a:pull,realm=b", service=files,Realm="https://a/?b=c""#;
        assert_eq!(bearer_parameter(challenge, "realm"), Some("https://a/?b=c"));
        assert_eq!(bearer_parameter(challenge, "service"), Some("files"));
        assert_eq!(bearer_parameter(r#"Basic realm="a""#, "realm"), None);
    }
}
