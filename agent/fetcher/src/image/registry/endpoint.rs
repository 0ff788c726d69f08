//! Makes single requests to one server of a repository: with its login, redirects and retries.

use super::login::{Login, bearer_parameter};
use crate::{
    Fetch, Proxies,
    download::new_agent,
    image::{error::ImageError, manifest::read_document, resume::RETRY_PAUSES},
};
use headroom_linux::mutex::lock;
use serde_json::Value;
use std::{
    io::ErrorKind,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::sleep,
    time::Duration,
};
use ureq::{
    Agent, Body, RequestBuilder,
    http::{Method, Response, Uri, header},
    tls::RootCerts,
};

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";
const MAX_REDIRECTS: usize = 10;
/// A registry that asks for a longer pause is not asked again.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(5);
const MAX_REASON_CHARS: usize = 200;

pub(super) struct Endpoint {
    origin: String,
    repository: String,
    login: Option<Login>,
    agent: Agent,
    proxies: Proxies,
    /// The header's value, once the registry has asked for one.
    authorization: Mutex<Option<String>>,
    /// Until then, a failed connection means that this node has no route, and another one should try soon.
    has_answered: AtomicBool,
}

impl Endpoint {
    pub(super) fn new(origin: &str, repository: &str, login: Option<Login>, fetch: &Fetch) -> Self {
        Self {
            origin: origin.to_owned(),
            repository: repository.to_owned(),
            login,
            agent: new_agent(fetch.stall(), RootCerts::PlatformVerifier),
            proxies: fetch.proxies.clone(),
            authorization: Mutex::default(),
            has_answered: AtomicBool::new(false),
        }
    }

    /// `path`: below the repository. With an `offset`, the answer may have only the rest from there.
    pub(super) fn call(
        &self,
        method: &Method,
        path: &str,
        offset: u64,
    ) -> Result<Response<Body>, ImageError> {
        let url = format!("{}/v2/{}/{path}", self.origin, self.repository);
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let error = match self.call_once(method, &url, offset) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let least = match &error {
                ImageError::Unreachable { .. } if self.has_answered.load(Relaxed) => Duration::ZERO,
                ImageError::Status { status: 500 | 502..=504, .. } => Duration::ZERO,
                ImageError::RateLimited { retry_after, .. } => retry_after.unwrap_or_default(),
                _ => return Err(error),
            };
            match pauses.next().filter(|_| least <= MAX_RETRY_AFTER) {
                Some(pause) => sleep(pause.max(least)),
                None => return Err(error),
            }
        }
    }

    fn call_once(
        &self,
        method: &Method,
        first: &str,
        offset: u64,
    ) -> Result<Response<Body>, ImageError> {
        let mut url = first.to_owned();
        let mut may_authenticate = true;
        for _ in 0..=MAX_REDIRECTS {
            // A signed URL is refused if a token comes along, also on another port of the same host.
            let is_own = origin_of(&url) == origin_of(first);
            let authorization = if is_own { lock(&self.authorization).clone() } else { None };
            let request =
                if method == Method::HEAD { self.agent.head(&url) } else { self.agent.get(&url) };
            let mut request =
                self.prepare(request, &url, authorization)?.config().max_redirects(0).build();
            if offset > 0 {
                request = request.header(header::RANGE, format!("bytes={offset}-"));
            }
            let answer = request.header(header::ACCEPT, MANIFEST_TYPES).call();
            let answer = answer.map_err(|error| unreachable(&url, &error))?;
            self.has_answered.store(true, Relaxed);
            match answer.status().as_u16() {
                200 | 206 => return Ok(answer),
                301..=303 | 307 | 308 => url = resolve(&url, header_of(&answer, "location")),
                // A token may also have expired since the last request.
                401 if is_own && std::mem::take(&mut may_authenticate) => {
                    let authorization = self.authenticate(answer)?;
                    *lock(&self.authorization) = Some(authorization);
                }
                _ => return Err(self.refusal(answer)),
            }
        }
        Err(ImageError::Unsupported("the registry redirects more than 10 times; ask its operator"))
    }

    fn prepare<B>(
        &self,
        request: RequestBuilder<B>,
        url: &str,
        authorization: Option<String>,
    ) -> Result<RequestBuilder<B>, ImageError> {
        let proxy = self.proxies.find(url).map_err(|error| unreachable(url, &error))?;
        let request = request.config().proxy(proxy).build();
        Ok(match authorization {
            Some(value) => request.header(header::AUTHORIZATION, value),
            None => request,
        })
    }

    /// The value of `Authorization` that meets the challenges of an answer.
    fn authenticate(&self, refused: Response<Body>) -> Result<String, ImageError> {
        let basic = self.login.as_ref().and_then(Login::basic);
        let challenges = refused.headers().get_all(header::WWW_AUTHENTICATE).iter();
        let challenge = challenges.filter_map(|it| it.to_str().ok()).collect::<Vec<_>>().join(", ");
        let Some(realm) = bearer_parameter(&challenge, "realm") else {
            return basic.ok_or_else(|| self.refusal(refused));
        };
        if self.login.is_some() && self.origin.starts_with("https:") && !realm.starts_with("https:")
        {
            return Err(ImageError::InsecureRealm(realm.to_owned()));
        }
        let scope = format!("repository:{}:pull", self.repository);
        let service = bearer_parameter(&challenge, "service").map(|service| ("service", service));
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
        let answer = answer.map_err(|error| unreachable(realm, &error))?;
        if answer.status() != 200 {
            return Err(self.refusal(answer));
        }
        let body: Value =
            serde_json::from_slice(&read_document(answer.into_body().into_reader())?)?;
        let token = body["token"].as_str().or(body["access_token"].as_str());
        token.map(|token| format!("Bearer {token}")).ok_or_else(|| self.refusal(refused))
    }

    fn refusal(&self, answer: Response<Body>) -> ImageError {
        let status = answer.status().as_u16();
        let retry_after = header_of(&answer, "retry-after").parse().ok().map(Duration::from_secs);
        // Docker Hub's is `COUNT;w=SECONDS`.
        let limit = header_of(&answer, "ratelimit-limit").split_once(";w=");
        let limit = limit.and_then(|(count, seconds)| count.parse().ok().zip(seconds.parse().ok()));
        let reason = reason_in(answer);
        match status {
            401 | 403 if self.login.is_some() => ImageError::LoginRefused { status, reason },
            401 | 403 => ImageError::NeedsLogin { status, reason },
            404 => ImageError::NotFound,
            429 => ImageError::RateLimited { limit, retry_after },
            _ => ImageError::Status { status, reason },
        }
    }
}

/// The registry's own message in brackets, after a space. Empty: it has none.
fn reason_in(answer: Response<Body>) -> String {
    let is_text = header_of(&answer, "content-type").starts_with("text/plain");
    let body = read_document(answer.into_body().into_reader()).unwrap_or_default();
    let json: Value = serde_json::from_slice(&body).unwrap_or_default();
    let text = if is_text { str::from_utf8(&body).ok() } else { None };
    match json["errors"][0]["message"].as_str().or(text).map(str::trim) {
        None | Some("") => String::new(),
        Some(reason) => format!(" ({reason:.MAX_REASON_CHARS$})"),
    }
}

fn unreachable(url: &str, error: &ureq::Error) -> ImageError {
    let origin = origin_of(url);
    let problem = error.to_string();
    let kind = if let ureq::Error::Io(error) = error { Some(error.kind()) } else { None };
    let is_tls = matches!(error, ureq::Error::Rustls(_) | ureq::Error::Tls(_));
    match kind {
        _ if problem.contains("CaUsedAsEndEntity") => ImageError::AuthorityAsServer { origin },
        Some(ErrorKind::PermissionDenied) => ImageError::Filtered { origin },
        _ if is_tls || kind == Some(ErrorKind::InvalidData) => ImageError::Tls { origin, problem },
        _ => ImageError::Unreachable { origin, problem },
    }
}

pub(super) fn header_of<'a>(answer: &'a Response<Body>, name: &str) -> &'a str {
    answer.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Scheme, host, and the port unless it is the default.
fn origin_of(url: &str) -> String {
    let uri: Uri = url.parse().unwrap_or_default();
    let scheme = uri.scheme_str().unwrap_or_default();
    let host = uri.host().unwrap_or_default().to_ascii_lowercase();
    match (scheme, uri.port_u16()) {
        (_, None) | ("https", Some(443)) | ("http", Some(80)) => format!("{scheme}://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
    }
}

/// Where a redirect leads (RFC 3986, 5.2).
fn resolve(base: &str, location: &str) -> String {
    let base = base.split('?').next().unwrap_or(base);
    let before = |separator| base.rsplit_once(separator).map_or(base, |(start, _)| start);
    if location.starts_with("http://") || location.starts_with("https://") {
        location.to_owned()
    } else if location.starts_with("//") {
        format!("{}:{location}", base.split(':').next().unwrap_or_default())
    } else if location.starts_with('/') {
        origin_of(base) + location
    } else {
        format!("{}/{location}", before('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_may_be_relative() {
        for (location, expected) in [
            ("http://b/c", "http://b/c"),
            ("//b/c", "https://b/c"),
            ("/c?d=/e", "https://a:5000/c?d=/e"),
            ("c", "https://a:5000/v2/c"),
        ] {
            assert_eq!(resolve("https://a:5000/v2/x?y=/z", location), expected);
        }
        assert_eq!(origin_of("https://A:443/x"), origin_of("https://a/y"));
    }
}
